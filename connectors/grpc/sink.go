package grpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// concurrentCalls is how many messages of a batch are in flight at once.
const concurrentCalls = 64

type sink struct {
	*client
	requests *batches.Requests
}

func newSink(c *Config, site connectors.Site) (connectors.Sink, error) {
	client, err := newClient(c, site.Spec)
	if err != nil {
		return nil, err
	}

	limit := concurrentCalls
	if !c.callsMethod() {
		limit = 1 // the Bridge protocol keeps the order of all messages
	}

	return &sink{client, batches.NewRequests(site, limit, (*message.Batch).Key)}, nil
}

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
			return newStreamWriter(w, method), nil
		}

		return &callWriter{w, method}, nil
	}), nil
}

// Close implements connectors.Sink.
func (s *sink) Close() error { return s.conn.Close() }

func (s *sink) openPublisher(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	topic, err := s.config.compileTopic()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: %w", s.spec.Name, err), "")
	}

	return &publisher{writer: s.newWriter(claim), identity: claim.Identity(), topic: topic}, nil
}

func (s *sink) newWriter(claim connectors.Claim) *writer {
	s.config.TLS.WarnInsecure(claim.Log, "grpc")
	return &writer{client: s.client, requests: s.requests.ForRun(claim), claim: claim, life: wait.NewLifetime()}
}

// writer is what all writers share.
type writer struct {
	*client
	requests *batches.Requests
	claim    connectors.Claim
	life     wait.Lifetime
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
	return w.requests.Write(batch, i, j, replies, func(n int, replies *message.Batch) error {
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

	ctx, end := w.begin(ctx, w.config.callTimeout(), errNoAnswer)
	defer end()
	var response []byte
	if err := w.conn.Invoke(ctx, w.method.path, request, &response); err != nil {
		return w.writeError(ctx, w.method.path, err)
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
// method. Only the response says that the service has the messages, so a failed call is split.
type streamWriter struct {
	*writer
	splitter batches.Splitter
	method   *method
}

func newStreamWriter(w *writer, method *method) *streamWriter {
	s := &streamWriter{writer: w, method: method}
	if batches.IsRefusalHarmless(w.claim) {
		s.splitter.IsHealthy = func(context.Context) bool { return true }
	}

	return s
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

	err := w.splitter.Write(ctx, 0, len(sent), func(ctx context.Context, from, to int) error {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		response, err := w.stream(ctx, requests[from:to])
		if to == from+1 && connectors.Classify(err) == connectors.ClassRetryable {
			response, err = w.stream(ctx, requests[from:to]) // one such failure is too little to refuse a record
		}

		if err != nil {
			return err
		}

		// An answer that can't be read is no reason to send the messages again.
		if err := w.addReply(replies, batch.Msg(sent[from]), w.method, response); err != nil {
			refused.Add(sent[from], err)
		}

		return nil
	})

	rows, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		return cmp.Or(err, refused.AsError())
	}

	for _, row := range rows.Rows {
		refused.Add(sent[row.Index], row.Err)
	}

	return refused.AsError()
}

// stream sends requests in one call and returns its response.
func (w *streamWriter) stream(ctx context.Context, requests [][]byte) (response []byte, err error) {
	ctx, end := w.begin(ctx, w.config.callTimeout(), errNoAnswer)
	defer end()
	call, err := w.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, w.method.path)
	if err != nil {
		return nil, w.writeError(ctx, w.method.path, err)
	}

	for _, request := range requests {
		if err := call.SendMsg(request); err != nil {
			if errors.Is(err, io.EOF) {
				break // RecvMsg returns why
			}

			return nil, w.writeError(ctx, w.method.path, err)
		}
	}

	_ = call.CloseSend()
	if err := call.RecvMsg(&response); err != nil {
		return nil, w.writeError(ctx, w.method.path, err)
	}

	return response, nil
}
