package memory

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

type sink struct {
	topic *topic
	// answerTimeout is how long to wait for the answers of the reading route, or 0.
	answerTimeout time.Duration
}

func (s *sink) Prepare(context.Context, connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), nil
}

func (s *sink) Check(context.Context) error { return nil }

func (s *sink) Close() error {
	s.topic.close()
	return nil
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	w := &writer{topic: s.topic, gate: claim.Gate, rows: make([][]int, len(s.topic.logs)), life: wait.NewLifetime()}
	if s.answerTimeout > 0 {
		return &requester{writer: w, timeout: s.answerTimeout}, nil
	}

	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	topic *topic
	gate  func() error
	rows  [][]int // row indexes for each log, reused by each Write

	life wait.Lifetime
}

// Write returns when all messages are in the topic. It waits while the topic is full.
// Messages without a key stay together and in order.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.append(ctx, batch, i, j, nil)
}

// append writes messages [i, j). requests has the request of each message, or is nil.
func (w *writer) append(ctx context.Context, batch *message.Batch, i, j int, requests []*request) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	for l := range w.rows {
		w.rows[l] = w.rows[l][:0]
	}

	turn := w.topic.nextTurn.Add(1)
	for m := i; m < j; m++ {
		l := w.topic.chooseLog(batch, m, turn)
		w.rows[l] = append(w.rows[l], m)
	}

	if w.topic.broadcasts {
		for subscriber := range w.topic.subscribers.Range {
			if _, err := subscriber.(*log).append(ctx, batch, w.rows[0], nil, w.gate); err != nil {
				return err
			}
		}

		return nil
	}

	for l, rows := range w.rows {
		var own []*request
		if requests != nil {
			for _, row := range rows {
				own = append(own, requests[row-i])
			}
		}

		if _, err := w.topic.logs[l].append(ctx, batch, rows, own, w.gate); err != nil {
			return err
		}
	}

	return nil
}

func (w *writer) Close() error { return w.life.Close() }

// request is a message whose sender waits for an answer. Only the message refers to it, so
// an abandoned request leaves nothing behind.
type request struct {
	once  sync.Once
	done  chan struct{}
	reply *message.Batch // nil if the message was done without an answer
}

// finish ends a request with message i of replies, or without an answer. The first call
// counts. r may be nil.
func (r *request) finish(replies *message.Batch, i int) {
	if r == nil {
		return
	}

	r.once.Do(func() {
		if replies != nil {
			r.reply = message.NewBatch()
			r.reply.AppendFrom(replies, i)
		}

		close(r.done)
	})
}

// requester is a connectors.ReplyWriter, which gets the answers of the route that reads the
// topic.
type requester struct {
	*writer
	timeout time.Duration
}

// WriteReply implements connectors.ReplyWriter.
func (w *requester) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	requests := make([]*request, j-i)
	for k := range requests {
		requests[k] = &request{done: make(chan struct{})}
	}

	if err := w.append(ctx, batch, i, j, requests); err != nil {
		return err
	}

	for k, r := range requests {
		select {
		case <-r.done:
		case <-ctx.Done():
			return &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("no answer from memory topic %s within %v", w.topic.name, w.timeout),
				Hint: "a route that reads the topic must answer, for example with output: {response: {}}"}
		case <-w.life.Done():
			return w.life.Err()
		}

		if r.reply != nil {
			replies.AppendFrom(r.reply, 0)
			replies.Msg(replies.Len() - 1).Ordinal = batch.Msg(i + k).Ordinal
		}
	}

	return nil
}
