package mqb

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Writer writes the messages of one partition. Its methods are never called at the same time.
type Writer interface {
	// Write sends or buffers one message. [BadRecord] refuses only this message. After any other
	// error, mqb sends the message again, usually to a new Writer.
	Write(ctx context.Context, m Message) error
	// Flush returns when all messages that Write accepted are durable. It follows each batch.
	// After an error, mqb sends them again.
	Flush(ctx context.Context) error
	// Close releases the connection. It may discard what was not flushed.
	Close() error
}

// Output adds an output. open is called for each partition when it starts on a node, and again after
// an error. Calls of the Writer must return when their context ends.
//
// Messages since the last commit are written again after a crash, so routes are at-least-once. With
// [Idempotent], they can be effectively-once.
func Output[C any](name string, open func(ctx context.Context, config *C) (Writer, error), options ...Option) Plugin {
	if err := checkPlugin[C]("output", name, open == nil, options, Idempotent); err != nil {
		return Plugin{err: err}
	}

	capabilities := route.SinkCapabilities{
		Durable: true, Locality: route.Shared,
		Why: name + " writes a message again after a crash", Raise: "an output that stores Message.ID and declares mqb.Idempotent",
	}
	if slices.Contains(options, Idempotent) {
		capabilities.Repeat, capabilities.Why, capabilities.Raise = route.RepeatByKey, name+" recognizes the id of a message", ""
	}

	return Advanced(connectors.Type{
		EndpointType: route.EndpointType{Name: name, NewConfig: newConfig[C], Sink: func(any) route.SinkCapabilities { return capabilities }},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			return &outputSink{newPluginSite(name, site), func(ctx context.Context) (Writer, error) { return open(ctx, config.(*C)) }}, nil
		},
	})
}

// outputSink is the connectors.Sink of an Output.
type outputSink struct {
	*pluginSite
	open func(context.Context) (Writer, error)
}

func (s *outputSink) Prepare(context.Context, connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), nil
}

func (s *outputSink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	writer, err := s.open(s.enter(ctx, &claim))
	if err != nil {
		return nil, s.describe(ctx, err)
	}

	return &outputWriter{plugin: s.pluginSite, writer: writer, claim: claim, calls: newCallGuard(writer), view: messageView{identity: claim.Identity()}}, nil
}

// outputWriter is the connectors.PlainWriter of a Writer.
type outputWriter struct {
	plugin *pluginSite
	writer Writer
	claim  connectors.Claim
	calls  *callGuard
	view   messageView
}

func (w *outputWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, leave, err := w.calls.enter(w.plugin.enter(ctx, &w.claim))
	if err != nil {
		return err
	}
	defer leave()

	var refused connectors.RowsError
	for w.view.batch = batch; i < j; i++ {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		w.view.index = i
		err := w.writer.Write(ctx, Message{&w.view})
		if err == nil {
			continue
		}

		err = w.plugin.describe(ctx, err)
		if isBadRecord(err) {
			refused.Add(i, err)
			continue
		}

		if !isTemporary(err) {
			return err
		}

		// The earlier messages count as written, so that a service which fails now and then makes progress.
		for err = Retry(err); i < j; i++ {
			refused.Add(i, err)
		}
	}

	if err := w.flush(ctx); err != nil {
		return err
	}

	return refused.AsError()
}

func (w *outputWriter) flush(ctx context.Context) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	err := w.writer.Flush(ctx)
	if err == nil {
		return nil
	}

	if err = w.plugin.describe(ctx, fmt.Errorf("flush: %w", err)); isTemporary(err) {
		return Retry(err) // a lost connection never makes dead letters
	}

	return err
}

func (w *outputWriter) Close() error { return w.calls.close() }
