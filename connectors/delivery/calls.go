package delivery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
)

// CallQueue is a Caller whose messages are all requests. Its methods are safe for concurrent use,
// except Receive and Close.
type CallQueue[Tag any] interface {
	Caller[Tag]
	// Refuse says that a message was refused. It is called before the message is acknowledged.
	Refuse(tag Tag, err error)
	// Return asks the caller to send the message again. It is called instead of Acknowledge.
	Return(tag Tag)
}

// concurrentCalls is how many requests a run processes at once.
const concurrentCalls = 100

// CallReader is a connectors.CallServer of a queue.
type CallReader[Tag any] struct {
	*AnswerReader[Tag]
	calls   CallQueue[Tag]
	timeout time.Duration
}

// NewCallReader returns a reader that owns the queue. timeout is the longest time for a request that
// is served directly.
func NewCallReader[Tag any](claim connectors.Claim, queue CallQueue[Tag], timeout time.Duration) (*CallReader[Tag], error) {
	reader, err := NewAnswerReader(claim, queue)
	if err != nil {
		return nil, err
	}

	// A caller learns that its message is too large, and the route continues.
	reader.claim.Reject = func(_ context.Context, bad connectors.BadRecord) error {
		queue.Refuse(reader.head.Tag, bad.Err)
		return nil
	}
	return &CallReader[Tag]{reader, queue, timeout}, nil
}

// Refuse implements connectors.CallReader.
func (r *CallReader[Tag]) Refuse(ordinal int64, err error) { r.calls.Refuse(r.tagOf(ordinal), err) }

// directCall is a request that is served directly, with its answer.
type directCall struct{ request, replies *message.Batch }

var directCalls = sync.Pool{New: func() any { return &directCall{message.NewBatch(), message.NewBatch()} }}

// Serve implements connectors.CallServer.
func (r *CallReader[Tag]) Serve(ctx context.Context, handle connectors.CallHandler) error {
	r.reading.Lock()
	defer r.reading.Unlock()
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	endRun := panics.Supervisor(ctx)
	var calls errgroup.Group
	calls.SetLimit(concurrentCalls)
	defer func() { _ = calls.Wait() }()
	for r.next < r.end {
		received, err := r.calls.Receive(ctx, true)
		if err != nil {
			return err
		}

		if received == nil {
			continue
		}

		tag := received.Tag
		if size := received.Size(); size > r.claim.Spec.MaxRecordBytes {
			r.calls.Refuse(tag, r.tooLarge(size))
			_ = r.calls.Acknowledge(ctx, []Tag{tag})
			continue
		}

		call := directCalls.Get().(*directCall)
		received.AddTo(call.request, r.next)
		r.next++
		calls.Go(func() error {
			defer panics.Recover(endRun)

			r.serveCall(ctx, tag, call, handle)
			return nil
		})
	}

	return errNumbersUsed
}

// serveCall finishes even if the run is ending.
func (r *CallReader[Tag]) serveCall(ctx context.Context, tag Tag, call *directCall, handle connectors.CallHandler) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.timeout)
	defer cancel()
	err := handle(ctx, call.request, call.replies)
	refused, isRefusal := errors.AsType[*connectors.RowsError](err)
	switch {
	case isRefusal:
		r.calls.Refuse(tag, refused.Rows[0].Err)
	case err != nil:
		r.claim.Log.Warn("request failed, its sender should send it again", "error", err)
		r.calls.Return(tag)
		return
	case call.replies.Len() > 0:
		r.calls.Answer(tag, call.replies, 0)
	}

	_ = r.calls.Acknowledge(ctx, []Tag{tag}) // a caller that has gone doesn't matter
	if cap(call.request.Arena) <= batchBytes && cap(call.replies.Arena) <= batchBytes {
		call.request.Clear()
		call.replies.Clear()
		directCalls.Put(call)
	}
}

// Close implements connectors.Reader. Callers without an answer should try again.
func (r *CallReader[Tag]) Close() error {
	r.life.End()
	r.reading.Lock()
	if r.head != nil {
		r.calls.Return(r.head.Tag)
	}

	r.reading.Unlock()
	r.mu.Lock()
	for _, tag := range r.pending {
		r.calls.Return(tag)
	}

	r.pending = nil
	r.mu.Unlock()
	return r.AnswerReader.Close()
}

func (r *Reader[Tag]) tooLarge(size int64) error {
	return fmt.Errorf("message of %d bytes is larger than max_record_bytes %d", size, r.claim.Spec.MaxRecordBytes)
}
