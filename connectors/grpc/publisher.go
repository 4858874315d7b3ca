package grpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// publisher is a connectors.ReplyWriter and a connectors.ConcurrentWriter of the Bridge protocol.
type publisher struct {
	*writer
	identity message.Identity
	topic    *destination.Template
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (*publisher) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *publisher) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// published is a message of a write.
type published struct {
	record  *message.Message
	id      string
	encoded []byte
	// isDone means that err is the result of this message. Otherwise it is that of its whole call.
	isDone bool
	err    error
}

// WriteReply implements connectors.ReplyWriter. replies may be nil. The messages are one stream, so
// that they keep their order.
func (w *publisher) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	all, waiting := make([]published, j-i), make([]*published, 0, j-i)
	var topic []byte
	for k := range all {
		p := &all[k]
		p.record, p.id = batch.Msg(i+k), formatID(route.MessageID(batch, i+k, w.identity))
		if topic, p.err = w.topic.Append(topic[:0], batch, i+k, w.identity); p.err == nil {
			p.encoded = appendMessage(make([]byte, 0, len(batch.Payload(i+k))+256), batch, i+k, p.id, string(topic))
			p.err = w.checkSize(p.encoded)
		}

		if p.isDone = p.err != nil; !p.isDone {
			waiting = append(waiting, p)
		}
	}

	if len(waiting) > 0 {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		w.publish(ctx, waiting, replies)
	}

	return w.requests.Write(batch, i, j, replies, func(m int, replies *message.Batch) error {
		// One message may have ended the whole call. Calls of their own show which one.
		p := &all[m-i]
		if !p.isDone && len(waiting) > 1 && connectors.Classify(p.err) != connectors.ClassConnection {
			if err := w.claim.Gate(); err != nil {
				return err
			}

			w.publish(ctx, []*published{p}, replies)
		}

		return p.err
	})
}

// publish sends messages in one call, and sets their results.
func (w *publisher) publish(ctx context.Context, messages []*published, replies *message.Batch) {
	ctx, end := w.begin(ctx, w.config.OverallTimeout, errSlowBatch)
	defer end()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := newDeadline(w.config.callTimeout(), func() { cancel(errNoAnswer) })
	defer silence.stop()

	call, err := w.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, publishBatchPath)
	if err == nil {
		// The server answers while it still receives.
		go func() {
			defer panics.Recover(panics.Supervisor(ctx))

			for _, p := range messages {
				if call.SendMsg(p.encoded) != nil {
					return // RecvMsg returns why
				}
			}

			_ = call.CloseSend()
		}()

		err = w.receiveResponses(call, silence, slices.Clone(messages), replies)
	}

	if err == nil {
		return
	}

	err = w.writeError(ctx, publishBatchPath, err)
	for _, p := range messages {
		if !p.isDone {
			p.err = err
		}
	}
}

// receiveResponses returns when all messages are done. A response names its message, because other servers
// may answer in another order. One that doesn't belongs to the oldest message.
func (w *publisher) receiveResponses(call grpc.ClientStream, silence *deadline, waiting []*published, replies *message.Batch) error {
	var guessed []*published
	for len(waiting) > 0 {
		var data []byte
		if err := call.RecvMsg(&data); errors.Is(err, io.EOF) {
			return errors.New("the server ended the call without an acknowledgement")
		} else if err != nil {
			return err
		}

		silence.start()
		response, err := decodeResponse(data)
		if err != nil {
			return err
		}

		if len(response.id) == 32 {
			if id, err := uuid.Parse(response.id); err == nil {
				response.id = formatID(id)
			}
		}

		at := slices.IndexFunc(waiting, func(p *published) bool { return p.id == response.id })
		if at < 0 && response.id != "" && response.reply == nil { // a reply may have an id of its own
			for _, p := range guessed {
				p.isDone = false
			}

			return fmt.Errorf("the server acknowledged the message %.64q, which doesn't wait for that", response.id)
		}

		if at < 0 {
			at, guessed = 0, append(guessed, waiting[0])
		}

		p := waiting[at]
		waiting = slices.Delete(waiting, at, at+1)
		if p.isDone, p.err = true, w.responseError(response); p.err == nil && response.reply != nil && replies != nil {
			replies.Append(response.reply.payload, p.record.Ordinal, p.record.Next)
			for _, pair := range response.reply.metadata {
				replies.AddMeta(pair.Name, []byte(pair.Value))
			}
		}
	}

	return nil
}

// responseError returns why a message was not acknowledged, or nil. mq-bridge gives the same status
// to a message that it refuses and to one that it can't write now.
func (w *publisher) responseError(r publishResponse) error {
	if r.status == statusAck {
		return nil
	}

	err := fmt.Errorf("route %s: grpc: %s did not take the message: %s", w.spec.Name, w.target.Host, r.reason)
	switch {
	case r.isRefused:
		return &connectors.Error{Class: connectors.ClassData, Err: err}
	case r.status == statusNack:
		return batches.Doubtful(&connectors.Error{Class: connectors.ClassRetryable, Err: err})
	}

	return connectors.Unavailable(err, 0)
}
