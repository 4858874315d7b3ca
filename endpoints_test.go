package mqb_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// pages is a Reader that returns one prepared result in each call.
type pages []func() ([]mqb.Record, error)

func (p *pages) Read(context.Context) ([]mqb.Record, error) {
	if len(*p) == 0 {
		return nil, io.EOF
	}

	next := (*p)[0]
	*p = (*p)[1:]
	return next()
}

func (*pages) Close() error { return nil }

func page(err error, records ...mqb.Record) func() ([]mqb.Record, error) {
	return func() ([]mqb.Record, error) { return records, err }
}

func record(text string) mqb.Record { return mqb.Record{Payload: []byte(text), Position: []byte(text)} }

func pagedInput(byPosition map[string]pages) mqb.Plugin {
	return mqb.Input("pages", func(_ context.Context, _ *struct{}, after []byte) (mqb.Reader, error) {
		reader, ok := byPosition[string(after)]
		if !ok {
			return nil, mqb.Stop(fmt.Errorf("opened after %q", after))
		}

		return &reader, nil
	})
}

func TestAnInputResumesAfterTheLastRecordBeforeAnError(t *testing.T) {
	t.Parallel()
	rich := mqb.Record{Payload: []byte("d"), Key: []byte("k"), Metadata: map[string]string{"y": "2", "x": "1"}, Position: []byte("d")}
	broken := mqb.Record{Payload: []byte("e"), Position: []byte("e"), Err: errors.New("torn")}

	var out collector
	node := startNode(t, t.TempDir(), out.plugin(), pagedInput(map[string]pages{
		"":  {page(nil), page(fmt.Errorf("read: %w", io.EOF), record("a"), record("b"), record("c"))},
		"c": {page(nil, rich, broken, record("too-long")), page(io.EOF, record("f"))},
	}))

	must(t, finish(t, node, "input: pages, batch_size: 2, max_record_bytes: 4, "+withDLQ))
	expect(t, "output", out.text("out"), "a b c d#k,x=1,y=2 f")
	expect(t, "dlq", out.text("dead"), "e too-long")
}

func TestARecordWithoutAPositionStopsTheInput(t *testing.T) {
	t.Parallel()
	var out collector
	node := startNode(t, t.TempDir(), out.plugin(), pagedInput(map[string]pages{"": {page(nil, record("a"), mqb.Record{Payload: []byte("b")})}}))

	expectError(t, finish(t, node, "input: pages, output: collect"), "pages record 2", "Position has 0 bytes")
	expect(t, "output", out.text("out"), "a")
}

func TestAnOutputThatFailsNowAndThenGetsEachMessageOnce(t *testing.T) {
	t.Parallel()
	writes := 0
	out := collector{fail: func(payload string) error {
		if writes++; writes%3 == 0 {
			return errors.New("connection lost")
		}

		if payload == "bad" {
			return mqb.BadRecord(errors.New("no good"))
		}

		return nil
	}}

	must(t, finish(t, startNode(t, t.TempDir(), out.plugin()), "input: {words: {list: [a, b, c, d, e, f, bad]}}, "+withDLQ))
	expect(t, "output", out.text("out"), "a b c d e f")
	expect(t, "dlq", out.text("dead"), "bad")
}

// waitingReader blocks until its context ends, and notes the order of its calls.
type waitingReader struct {
	reading chan struct{}
	calls   []string
}

func (r *waitingReader) Read(ctx context.Context) ([]mqb.Record, error) {
	close(r.reading)
	<-ctx.Done()
	r.calls = append(r.calls, "read")
	return nil, ctx.Err()
}

func (r *waitingReader) Close() error {
	r.calls = append(r.calls, "close")
	return nil
}

// openRun opens the plugins of a route without a node.
func openRun(t *testing.T, text string, plugins ...mqb.Plugin) (*connectors.Registry, connectors.Claim, connectors.Reader) {
	t.Helper()
	registry, err := mqb.Registry(plugins...)
	must(t, err)
	spec, err := route.DecodeRoute("r", text, registry)
	must(t, err)
	source, err := registry.Source(spec, connectors.Env{})
	must(t, err)

	claim := connectors.Claim{Spec: spec, Budget: message.NewBudget(message.DefaultBudget), Gate: func() error { return nil }}
	reader, err := source.Open(t.Context(), claim)
	must(t, err)
	return registry, claim, reader
}

func TestCloseWaitsForTheCallThatItInterrupts(t *testing.T) {
	t.Parallel()
	plugin := &waitingReader{reading: make(chan struct{})}
	_, _, reader := openRun(t, "input: wait", mqb.Input("wait", func(context.Context, *struct{}, []byte) (mqb.Reader, error) { return plugin, nil }))

	ended := make(chan error)
	go func() {
		_, err := reader.Read(t.Context())
		ended <- err
	}()
	<-plugin.reading
	must(t, reader.Close())

	expectError(t, <-ended, "canceled")
	must(t, reader.Close())
	expect(t, "calls", strings.Join(plugin.calls, " "), "read close")
}

// endlessReader returns the same page again and again.
type endlessReader []mqb.Record

func (r endlessReader) Read(context.Context) ([]mqb.Record, error) { return r, nil }
func (endlessReader) Close() error                                 { return nil }

type discardWriter struct{}

func (discardWriter) Write(context.Context, mqb.Message) error { return nil }
func (discardWriter) Flush(context.Context) error              { return nil }
func (discardWriter) Close() error                             { return nil }

func TestPluginsAllocateNothingPerMessage(t *testing.T) {
	const size = 1000
	var records endlessReader
	for n := range size {
		records = append(records, mqb.Record{Payload: []byte("payload"), Metadata: map[string]string{"a": "b"}, Position: []byte(strconv.Itoa(n))})
	}

	registry, claim, reader := openRun(t, "{input: in, handler: h, output: out}",
		mqb.Input("in", func(context.Context, *struct{}, []byte) (mqb.Reader, error) { return records, nil }),
		mqb.Output("out", func(context.Context, *struct{}) (mqb.Writer, error) { return discardWriter{}, nil }),
		handler(func(_ context.Context, m mqb.Message) error {
			m.SetPayload(m.Metadata("a"))
			m.SetMetadata("c", m.Payload())
			return nil
		}))
	stages, err := registry.Stages(claim.Spec, claim.Spec.Input.Middlewares, nil, connectors.Env{})
	must(t, err)
	handle, err := stages[0].Open(t.Context(), claim)
	must(t, err)
	sink, err := registry.Sink(claim.Spec, claim.Spec.Outputs()[0], connectors.Env{})
	must(t, err)
	writer, err := connectors.OpenPlain[connectors.PlainWriter](t.Context(), sink, claim, "", "")
	must(t, err)

	allocations := testing.AllocsPerRun(10, func() {
		batch, err := reader.Read(t.Context())
		if err != nil || batch.Len() != size {
			t.Fatal(err, batch)
		}

		must(t, handle.Process(t.Context(), batch))
		must(t, writer.Write(t.Context(), batch, 0, size))
		batch.Release()
	})
	if allocations > size/10 {
		t.Errorf("%v allocations for %d messages", allocations, size)
	}
}
