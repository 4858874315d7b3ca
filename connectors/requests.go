package connectors

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
)

// SendRequests is the Write of a system that gets one request for each message. It calls send for
// messages [i, j), with up to limit in flight, and collects the answers in replies, which may be nil.
// A *RowsError names the messages that failed. After a lost connection, it starts no more requests.
func SendRequests(i, j, limit int, replies *message.Batch, send func(n int, replies *message.Batch) error) error {
	if j == i+1 {
		err := send(i, replies)
		if err == nil || endsWrite(err) {
			return err
		}

		return &RowsError{Rows: []RowError{{Index: i, Err: err}}}
	}

	var senders panics.WaitGroup
	var next atomic.Int64
	next.Store(int64(i))
	var mu sync.Mutex // guards what follows, and replies
	var failed RowsError
	var lost, closed error
	for range min(j-i, limit) {
		senders.Go(func() {
			own := message.NewBatch()
			for {
				n := int(next.Add(1)) - 1
				if n >= j {
					return
				}

				mu.Lock()
				err := lost
				mu.Unlock()
				own.Clear()
				if err == nil {
					err = send(n, own)
				}

				mu.Lock()
				switch {
				case endsWrite(err):
					lost, closed = err, err
				case err != nil:
					failed.Add(n, err)
					if Classify(err) == ClassConnection {
						lost = err
					}
				case replies != nil && own.Len() > 0:
					replies.AppendFrom(own, 0)
				}

				mu.Unlock()
			}
		})
	}

	senders.Wait()
	if closed != nil {
		return closed
	}

	return failed.AsError()
}

// endsWrite reports whether the run has to stop. That isn't the fault of a message.
func endsWrite(err error) bool {
	return errors.Is(err, ErrGateClosed) || errors.Is(err, context.Canceled)
}
