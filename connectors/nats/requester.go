package nats

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
)

// concurrentRequests is how many messages of a batch wait for their answers at once.
const concurrentRequests = 20

// requester is a connectors.ReplyWriter and a connectors.ConcurrentWriter. Each message is a
// request.
type requester struct {
	*writer
	encoding sync.Mutex // guards the encoder
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (*requester) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *requester) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// WriteReply implements connectors.ReplyWriter. replies may be nil.
func (w *requester) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	return connectors.SendRequests(i, j, concurrentRequests, replies, func(n int, replies *message.Batch) error {
		if err := w.gate(); err != nil {
			return err
		}

		w.encoding.Lock()
		msg, err := w.encode(batch, n)
		w.encoding.Unlock()
		if err != nil {
			return w.conn.client.wrapError("request", err)
		}

		answer, err := w.request(ctx, msg)
		if err != nil {
			return w.conn.wrapError("request to "+msg.Subject, err)
		}

		if replies != nil {
			record := batch.Msg(n)
			replies.Append(answer.Data, record.Ordinal, record.Next)
			addMetadata(replies, answer.Header)
		}

		return nil
	})
}

// request returns the answer to a message. The library drops one that comes too late.
func (w *requester) request(ctx context.Context, msg *nats.Msg) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, w.config.RequestTimeout, errNoAnswer)
	defer cancel()
	defer context.AfterFunc(w.life, cancel)()

	answer, err := w.conn.RequestMsgWithContext(ctx, msg)
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return nil, errNoService
	case err != nil && ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, err
	}

	// This looks like the confirmation of a stream.
	if bytes.HasPrefix(answer.Data, []byte(`{"stream":`)) {
		if _, err := w.conn.js.StreamNameBySubject(ctx, msg.Subject); err == nil {
			return nil, errStreamAnswers
		}
	}

	return answer, serviceError(answer.Header)
}

// serviceError returns the error that a service has sent instead of an answer. Its codes are
// those of HTTP.
func serviceError(header nats.Header) error {
	text, code := header.Get(micro.ErrorHeader), header.Get(micro.ErrorCodeHeader)
	if text == "" && code == "" {
		return nil
	}

	err := fault.WithStatus(fmt.Errorf("the service refused it: %s %s", code, text), code)
	switch status, _ := strconv.Atoi(code); {
	case status == 401, status == 408, status == 429, status >= 502 && status <= 504, status == 507:
		pause := throttle.AskedPause(status, http.Header(header))
		return connectors.Unavailable(throttle.MarkStatus(err, status, pause), pause)
	case status >= 500:
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err}
	}

	return &connectors.Error{Class: connectors.ClassData, Err: err}
}
