package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

type sink struct {
	client
	templates
	limit      *destination.Limit
	overtakers overtakers
}

func newSink(config *Config, site connectors.Site) (connectors.Sink, error) {
	compiled, errs := config.compileTemplates()
	if errs != nil {
		return nil, errors.Join(errs...)
	}

	return &sink{client: client{config: config, spec: site.Spec}, templates: compiled, limit: destination.NewLimit(config.MaxDestinations)}, nil
}

// Check implements connectors.Sink. The first run creates a missing stream.
func (s *sink) Check(ctx context.Context) error {
	if s.config.NoJetStream {
		_, err := s.connect()
		return err
	}

	_, _, err := s.findStreamOf(ctx, s.subjectPattern())
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}

	return err
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, "nats")
	conn, err := s.connect()
	if err != nil {
		return nil, err
	}

	w := &writer{encoder: s.newEncoder(claim), conn: conn, gate: claim.Gate, life: wait.LifetimeWithin(conn.ended)}
	switch {
	case s.config.RequestReply:
		return &requester{writer: w}, nil
	case s.config.NoJetStream:
		return w, nil
	}

	stream, err := s.openStreamWriter(ctx, claim, w)
	if err != nil {
		w.life.End()
		return nil, err
	}

	return stream, nil
}

// writer is the connectors.PlainWriter of core NATS, and the base of the others.
type writer struct {
	*encoder
	conn *connection
	gate func() error
	life wait.Lifetime
}

// Write publishes messages [i, j) of the batch and waits until the server has them all.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.gate(); err != nil {
		return err
	}

	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	var failed connectors.RowsError
	for m := i; m < j; m++ {
		msg, err := w.encode(batch, m)
		if err != nil {
			failed.Add(m, w.conn.client.wrapError("publish", err))
		} else if err := w.conn.PublishMsg(msg); err != nil {
			failed.Add(m, w.conn.wrapError("publish to "+msg.Subject, err))
		}
	}

	if err := w.flush(ctx); err != nil {
		return w.conn.wrapError("publish to "+w.config.Subject, err)
	}

	return failed.Result(j - i)
}

// flush waits until the server has read everything.
func (w *writer) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if err := w.conn.FlushWithContext(ctx); err != nil {
		return err
	}

	// A refusal arrives before the answer to the flush, but its handler may run later. The next run must
	// not get this connection, which keeps its last error.
	if err := w.conn.LastError(); errors.Is(err, nats.ErrPermissionViolation) {
		w.conn.Close()
		return err
	}

	return nil
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	return nil
}
