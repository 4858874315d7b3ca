// Package runs opens the readers and writers of a connector in tests, run after run of one partition,
// as a node does.
package runs

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// timeout limits each step of a test.
const timeout = 20 * time.Second

// Decode decodes a route with this input and output, such as "static: x".
func Decode(t testing.TB, input, output string) *route.Spec {
	t.Helper()
	spec, err := route.DecodeRoute("orders", "input: {"+input+"}\noutput: {"+output+"}\n", builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

// Source returns a source that is closed after the test.
func Source(t testing.TB, input string) connectors.Source {
	t.Helper()
	spec := Decode(t, input, `"null": {}`)
	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

// Sink returns a sink that is closed after the test.
func Sink(t testing.TB, output string) connectors.Sink {
	t.Helper()
	spec := Decode(t, "static: x", output)
	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

// Partition has what lasts longer than one run.
type Partition struct {
	testing.TB
	Claim connectors.Claim
	Log   Log
}

// NewPartition returns a partition of the route "orders".
func NewPartition(t testing.TB) *Partition {
	p := &Partition{TB: t}
	p.Claim = connectors.Claim{
		Route: "orders", RouteUID: "uid", Series: "1", Leg: connectors.LegOut, Partition: connectors.Partition{ID: "p"},
		Spec: &route.Spec{Name: "orders", BatchSize: 100, MaxRecordBytes: 1 << 20}, Budget: message.NewBudget(message.DefaultBudget),
		Gate: func() error { return nil }, Carryover: new(connectors.Carryover), Log: slog.New(slog.NewTextHandler(&p.Log, nil)),
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
	}
	t.Cleanup(func() { _ = p.Claim.Carryover.Close() })
	return p
}

// Timeout returns a context for one step.
func (p *Partition) Timeout() context.Context {
	ctx, cancel := context.WithTimeout(p.Context(), timeout)
	p.Cleanup(cancel)
	return ctx
}

// Open starts the next run.
func (p *Partition) Open(source connectors.Source) connectors.Reader {
	p.Helper()
	p.Claim.Epoch++
	reader, err := source.Open(p.Timeout(), p.Claim)
	if err != nil {
		p.Fatal(err)
	}

	return reader
}

// Read reads n messages, or until an error, and settles the first ones.
func (p *Partition) Read(reader connectors.Reader, n, settled int) (payloads []string, err error) {
	p.Helper()
	for len(payloads) < n {
		batch, err := reader.Read(p.Timeout())
		if err != nil {
			return payloads, err
		}

		for i := range batch.Len() {
			payloads = append(payloads, string(batch.Payload(i)))
			if len(payloads) == settled {
				if err := reader.Settle(p.Timeout(), batch.PositionAfter(i)); err != nil {
					return payloads, err
				}
			}
		}

		batch.Release()
	}

	return payloads, nil
}

// DrainSlowly fails unless a reader with exit_on_empty gets all n messages, although its output stalls
// at first. The queue must have more messages than it delivers without an acknowledgement.
func (p *Partition) DrainSlowly(reader connectors.Reader, n int) {
	p.Helper()
	read := 0
	var end message.Position
	next := func(ctx context.Context) error {
		batch, err := reader.Read(ctx)
		if err == nil {
			read, end = read+batch.Len(), batch.End
			batch.Release()
		}

		return err
	}

	err := next(p.Timeout())
	stalled, cancel := context.WithTimeout(p.Context(), 2*time.Second)
	defer cancel()
	for err == nil {
		err = next(stalled)
	}

	if stalled.Err() == nil {
		p.Fatalf("while the output stalls, after %d of %d messages: %v", read, n, err)
	}

	for err = nil; err == nil; {
		if err = reader.Settle(p.Timeout(), end); err == nil {
			err = next(p.Timeout())
		}
	}

	if !errors.Is(err, connectors.ErrEndOfInput) || read != n {
		p.Errorf("after %d of %d messages: %v", read, n, err)
	}
}

// WantNoFinish fails if a reader says that a silent server has its acknowledgements.
func (p *Partition) WantNoFinish(reader connectors.Reader) {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), 200*time.Millisecond)
	defer cancel()
	if connectors.Finish(ctx, reader) == nil {
		p.Error("the reader has finished, although its server is silent")
	}
}

// WantNoEnd fails if a reader with exit_on_empty mistakes a silent server for an empty one.
func (p *Partition) WantNoEnd(reader connectors.Reader) {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), 2*time.Second)
	defer cancel()
	if _, err := reader.Read(ctx); err == nil || errors.Is(err, connectors.ErrEndOfInput) {
		p.Errorf("a silent server: %v", err)
	}
}

// Writer opens the writer of a run. It is closed after the test.
func (p *Partition) Writer(sink connectors.Sink) connectors.PlainWriter {
	p.Helper()
	prepared, err := sink.Prepare(p.Timeout(), p.Claim.Partition)
	if err != nil {
		p.Fatal(err)
	}

	writer, err := prepared.Open(p.Timeout(), p.Claim)
	if err != nil {
		p.Fatal(err)
	}

	p.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.PlainWriter)
}

// Write writes messages in a run of their own.
func (p *Partition) Write(sink connectors.Sink, payloads ...string) error {
	p.Helper()
	writer := p.Writer(sink)
	defer writer.Close()
	return writer.Write(p.Timeout(), Batch(payloads...), 0, len(payloads))
}

// Batch returns messages with the ordinals 0, 1, ….
func Batch(payloads ...string) *message.Batch {
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
	}

	return batch
}

// WantRetry fails unless the error is retryable and has the expected text. Passwords in tests are
// hunter2, and no error may show them.
func WantRetry(t testing.TB, err error, says ...string) {
	t.Helper()
	class := connectors.Classify(err)
	if err == nil || class != connectors.ClassConnection && class != connectors.ClassRetryable {
		t.Fatalf("%s: %v", class, err)
	}

	for _, s := range says {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("%q does not say %q", err, s)
		}
	}

	if strings.Contains(err.Error(), "hunter2") {
		t.Errorf("%q has the password", err)
	}
}

// Log is a log that several goroutines write.
type Log struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
