package grpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// concurrentCalls is how many messages of a batch are in flight at once.
const concurrentCalls = 64

type sink struct{ *client }

// Check implements connectors.Sink.
func (s *sink) Check(ctx context.Context) error {
	prepared, err := s.Prepare(ctx, connectors.Partition{})
	if err != nil {
		return err
	}

	return prepared.Close()
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	if err := s.connect(ctx); err != nil {
		return nil, err
	}

	if !s.config.callsMethod() {
		return connectors.OpenFunc(s.openPublisher), nil
	}

	method, err := s.method(ctx)
	if err != nil {
		return nil, err
	}

	if method.IsStreamingServer() {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: %s streams its responses, so it can't be an output", s.spec.Name, method.path), "use it as an input")
	}

	return connectors.OpenFunc(func(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
		w := s.newWriter(claim)
		if method.IsStreamingClient() {
			return &streamWriter{w, method}, nil
		}

		return &callWriter{w, method}, nil
	}), nil
}

// Close implements connectors.Sink.
func (s *sink) Close() error { return s.conn.Close() }

func (s *sink) openPublisher(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	return &publisher{writer: s.newWriter(claim), identity: claim.Identity()}, nil
}

func (s *sink) newWriter(claim connectors.Claim) *writer {
	s.config.TLS.WarnInsecure(claim.Log, "grpc")
	return &writer{client: s.client, claim: claim, life: wait.NewLifetime()}
}

// writer is what all writers share.
type writer struct {
	*client
	claim connectors.Claim
	life  wait.Lifetime
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// begin returns the context of a call. It ends with the writer.
func (w *writer) begin(ctx context.Context, timeout time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := limited(w.withHeader(ctx), timeout, cause)
	stop := context.AfterFunc(w.life, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// checkSize refuses a message that is larger than the configuration allows.
func (w *writer) checkSize(encoded []byte) error {
	if limit := int(w.config.MaxEncoding); limit > 0 && len(encoded) > limit {
		return w.dataError(fmt.Errorf("message of %d bytes is larger than max_encoding_message_size %d", len(encoded), limit))
	}

	return nil
}

func (w *writer) dataError(err error) error {
	return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("route %s: grpc: %w", w.spec.Name, err)}
}

// callWriter is a connectors.ReplyWriter and a connectors.ConcurrentWriter. It calls a unary method
// for each message.
type callWriter struct {
	*writer
	method *method
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (*callWriter) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *callWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// WriteReply implements connectors.ReplyWriter. replies may be nil.
func (w *callWriter) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	return connectors.SendRequests(i, j, concurrentCalls, replies, func(n int, replies *message.Batch) error {
		return w.call(ctx, batch, n, replies)
	})
}

func (w *callWriter) call(ctx context.Context, batch *message.Batch, i int, replies *message.Batch) error {
	request, err := w.method.encode(w.method.Input(), batch.Payload(i))
	if err != nil {
		return w.dataError(err)
	}

	if err := w.checkSize(request); err != nil {
		return err
	}

	if err := w.claim.Gate(); err != nil {
		return err
	}

	ctx, end := w.begin(ctx, w.config.requestTimeout(), errNoAnswer)
	defer end()
	var response []byte
	if err := w.conn.Invoke(ctx, w.method.path, request, &response); err != nil {
		return w.callError(ctx, w.method.path, err)
	}

	return w.addReply(replies, batch.Msg(i), w.method, response)
}

// addReply adds the response to a message to replies, which may be nil.
func (w *writer) addReply(replies *message.Batch, record *message.Message, method *method, response []byte) error {
	if replies == nil {
		return nil
	}

	text, err := method.decode(method.Output(), response)
	if err != nil {
		return w.dataError(err)
	}

	replies.Append(text, record.Ordinal, record.Next)
	return nil
}

// streamWriter is a connectors.ReplyWriter. It sends each batch as one call of a client-streaming
// method. Only the response says that the service has the messages, so they fail together.
type streamWriter struct {
	*writer
	method *method
}

// Write implements connectors.PlainWriter.
func (w *streamWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// WriteReply implements connectors.ReplyWriter. replies may be nil. The response becomes the answer
// to the first message.
func (w *streamWriter) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	var refused connectors.RowsError
	var requests [][]byte
	var sent []int
	for n := i; n < j; n++ {
		request, err := w.method.encode(w.method.Input(), batch.Payload(n))
		if err != nil {
			err = w.dataError(err)
		} else {
			err = w.checkSize(request)
		}

		if err != nil {
			refused.Add(n, err)
			continue
		}

		requests, sent = append(requests, request), append(sent, n)
	}

	if len(sent) > 0 {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		response, err := w.stream(ctx, requests)
		if err == nil {
			err = w.addReply(replies, batch.Msg(sent[0]), w.method, response)
		}

		for _, n := range sent {
			if err != nil {
				refused.Add(n, err)
			}
		}
	}

	return refused.AsError()
}

// stream sends requests in one call and returns its response.
func (w *streamWriter) stream(ctx context.Context, requests [][]byte) (response []byte, err error) {
	ctx, end := w.begin(ctx, w.config.requestTimeout(), errNoAnswer)
	defer end()
	call, err := w.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, w.method.path)
	if err != nil {
		return nil, w.callError(ctx, w.method.path, err)
	}

	for _, request := range requests {
		if err := call.SendMsg(request); err != nil {
			if errors.Is(err, io.EOF) {
				break // RecvMsg returns why
			}

			return nil, w.callError(ctx, w.method.path, err)
		}
	}

	_ = call.CloseSend()
	if err := call.RecvMsg(&response); err != nil {
		return nil, w.callError(ctx, w.method.path, err)
	}

	return response, nil
}

// publisher is a connectors.ReplyWriter and a connectors.ConcurrentWriter of the Bridge protocol.
type publisher struct {
	*writer
	identity message.Identity
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (*publisher) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *publisher) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// published is a message that has no answer yet.
type published struct {
	index int
	id    string
}

// WriteReply implements connectors.ReplyWriter. replies may be nil. The messages are one stream, so
// that they keep their order.
func (w *publisher) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	topic := cmp.Or(w.config.Topic, defaultTopic)

	var failed connectors.RowsError
	waiting, encoded := make([]published, 0, j-i), make([][]byte, 0, j-i)
	for n := i; n < j; n++ {
		id := formatID(route.MessageID(batch, n, w.identity))
		data := appendMessage(make([]byte, 0, len(batch.Payload(n))+256), batch, n, id, topic)
		if err := w.checkSize(data); err != nil {
			failed.Add(n, err)
			continue
		}

		waiting, encoded = append(waiting, published{n, id}), append(encoded, data)
	}

	if len(waiting) > 0 {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		w.publish(ctx, batch, waiting, encoded, replies, &failed)
	}

	return failed.AsError()
}

// publish sends messages, and adds those that were not acknowledged to failed.
func (w *publisher) publish(ctx context.Context, batch *message.Batch, waiting []published, encoded [][]byte, replies *message.Batch, failed *connectors.RowsError) {
	ctx, end := w.begin(ctx, w.config.OverallTimeout, errSlowBatch)
	defer end()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	first := newDeadline(w.config.requestTimeout(), func() { cancel(errNoAnswer) })
	defer first.stop()
	call, err := w.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, publishBatchPath)
	if err == nil {
		// The server answers while it still receives.
		go func() {
			for _, data := range encoded {
				if call.SendMsg(data) != nil {
					return // RecvMsg returns why
				}
			}

			_ = call.CloseSend()
		}()
	}

	for err == nil && len(waiting) > 0 {
		var data []byte
		if err = call.RecvMsg(&data); err != nil {
			break
		}

		first.stop()
		var response publishResponse
		if response, err = decodeResponse(data); err != nil {
			break
		}

		// Other servers may answer in another order.
		at := max(0, slices.IndexFunc(waiting, func(p published) bool { return p.id == response.id }))
		n := waiting[at].index
		waiting = slices.Delete(waiting, at, at+1)
		if err := w.responseError(response); err != nil {
			failed.Add(n, err)
		} else if response.reply != nil && replies != nil {
			record := batch.Msg(n)
			replies.Append(response.reply.payload, record.Ordinal, record.Next)
			for _, pair := range response.reply.metadata {
				replies.AddMeta(pair.Name, []byte(pair.Value))
			}
		}
	}

	if errors.Is(err, io.EOF) {
		err = errors.New("the server ended the call without an acknowledgement")
	}

	for _, p := range waiting {
		failed.Add(p.index, w.callError(ctx, publishBatchPath, err))
	}
}

// responseError returns why a message was not acknowledged, or nil. mq-bridge gives the same status
// to a message that it refuses and to one that it can't write now, so both are sent again.
func (w *publisher) responseError(r publishResponse) error {
	reason := r.err
	if r.status != statusAck {
		reason = r.reason
	}

	if reason == "" && r.status == statusAck {
		return nil
	}

	class := connectors.ClassRetryable
	if r.isRefused {
		class = connectors.ClassData
	}

	return &connectors.Error{Class: class, Err: fmt.Errorf("route %s: grpc: %s did not take the message: %s", w.spec.Name, w.target.Host, reason)}
}
