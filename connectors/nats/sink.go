package nats

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type sink struct{ client }

// Check implements connectors.Sink. The first run creates a missing stream.
func (s *sink) Check(ctx context.Context) error {
	if s.config.NoJetStream {
		_, err := s.connect()
		return err
	}

	_, _, err := s.findStream(ctx)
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
	var limits *limitWatch
	if !s.config.NoJetStream {
		stream, err := s.ensureStream(ctx, claim.Log)
		if err != nil {
			return nil, err
		}

		limits = newLimitWatch(stream, claim.Log)
	}

	conn, err := s.connect()
	if err != nil {
		return nil, err
	}

	w := &writer{config: s.config, conn: conn, gate: claim.Gate, repeatKeys: claim.RepeatKeys(), limits: limits}
	if !s.config.NoJetStream {
		if w.publisher, err = newPublisher(conn); err != nil {
			return nil, conn.wrapError("publish to "+s.config.Subject, err)
		}
	}

	w.life = wait.LifetimeWithin(conn.ended)
	if s.config.RequestReply {
		return &requester{w}, nil
	}

	return w, nil
}

// ensureStream creates the stream if it does not exist, and checks that it takes our
// messages and remembers their ids for long enough.
func (s *sink) ensureStream(ctx context.Context, log *slog.Logger) (jetstream.Stream, error) {
	conn, stream, err := s.findStream(ctx)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		stream, err = s.createStream(ctx, conn)
	}

	if err != nil {
		return nil, err
	}

	name, err := conn.js.StreamNameBySubject(ctx, s.config.Subject)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, conn.wrapError("find the stream of "+s.config.Subject, err)
	}

	operation := "publish " + s.config.Subject + " to " + s.describeStream()
	if name != stream.CachedInfo().Config.Name {
		return nil, s.wrapError(operation, errSubjectNotTaken)
	}

	config := stream.CachedInfo().Config
	if s.config.Deduplicate && config.Duplicates < s.config.DuplicateWindow {
		return nil, s.wrapError(operation, errShortWindow)
	}

	if config.Replicas < 3 {
		log.Warn("nats: a server that loses power can lose messages that it acknowledged (use 3 replicas, or sync_interval: always)",
			"stream", name, "replicas", config.Replicas, "storage", config.Storage)
	}

	return stream, nil
}

func (s *sink) createStream(ctx context.Context, conn *connection) (jetstream.Stream, error) {
	name := s.config.Stream
	if name == "" {
		name, _, _ = strings.Cut(s.config.Subject, ".")
	}

	subjects := []string{name + ".>"}
	if !strings.HasPrefix(s.config.Subject, name+".") {
		subjects = append(subjects, s.config.Subject)
	}

	stream, err := conn.js.CreateStream(ctx, jetstream.StreamConfig{
		Name:       name,
		Subjects:   subjects,
		MaxMsgs:    s.config.StreamMaxMessages,
		MaxBytes:   int64(s.config.StreamMaxBytes),
		Duplicates: s.config.DuplicateWindow,
	})
	if err != nil {
		return nil, conn.wrapError("create stream "+name, err)
	}

	return stream, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	config     *Config
	conn       *connection
	gate       func() error
	repeatKeys connectors.RepeatKeys
	publisher  *publisher  // nil for core NATS
	limits     *limitWatch // likewise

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
	if w.publisher != nil {
		hook.At("keyed.before-send")
		for k, result := range w.publisher.publish(ctx, j-i, func(k int) *nats.Msg { return w.newMessage(batch, i+k) }) {
			if result.err != nil {
				failed.Add(i+k, w.wrapError(result.err))
			}
		}

		hook.At("keyed.answered")
		if failed.Rows == nil {
			w.limits.noteWritten(ctx, j-i, batch.Bytes())
		}
	} else {
		for m := i; m < j; m++ {
			if err := w.conn.PublishMsg(w.newMessage(batch, m)); err != nil {
				failed.Add(m, w.wrapError(err))
			}
		}

		if err := w.flush(ctx); err != nil {
			return w.wrapError(err)
		}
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

	// A refusal arrives before the answer to the flush, but its handler may run later.
	if err := w.conn.LastError(); errors.Is(err, nats.ErrPermissionViolation) {
		return err
	}

	return nil
}

func (w *writer) wrapError(err error) error {
	return w.conn.wrapError("publish to "+w.config.Subject, err)
}

func (w *writer) newMessage(batch *message.Batch, m int) *nats.Msg {
	var header nats.Header
	if batch.MetaLen(m) > 0 || w.config.Deduplicate || w.config.RequestReply {
		header = newHeader(batch, m)
	}

	if w.config.Deduplicate || w.config.RequestReply {
		header[jetstream.MsgIDHeader] = []string{w.repeatKeys.Of(batch, m)}
	}

	return &nats.Msg{Subject: w.config.Subject, Header: header, Data: batch.Payload(m)}
}

// newHeader returns the metadata of a message.
func newHeader(batch *message.Batch, m int) nats.Header {
	header := nats.Header{}
	for pair := range batch.MetaLen(m) {
		name, value := batch.MetaAt(m, pair)
		if string(name) == route.MessageIDKey {
			value = route.IDText(new([32]byte), value)
		}

		// A "Nats-…" header is an instruction to the server, such as to delete older messages. One that came
		// with the message was meant for another stream.
		if !bytes.HasPrefix(name, []byte("Nats-")) && !bytes.HasPrefix(name, []byte(route.SourcePrefix)) {
			header[string(name)] = append(header[string(name)], string(value))
		}
	}

	return header
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	if w.publisher != nil {
		_ = w.publisher.subscription.Unsubscribe()
	}

	return nil
}
