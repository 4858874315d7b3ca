//go:build servers

package zeromq_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}

// patience is generous, because the machine is busy.
const patience = 30 * time.Second

// peer is a socket of libzmq in a process of its own.
type peer struct {
	*testing.T
	cmd     *exec.Cmd
	input   *json.Encoder
	arrived chan []string
	kill    func()
}

// newPeer starts a socket, for example "PUSH", "connect", address. A SUB socket gets its topic, too.
func newPeer(t *testing.T, args ...string) *peer {
	t.Helper()
	python := harness.PythonProgram(t, "pyzmq-27.3.0", "python", "pyzmq==27.3.0")
	p := &peer{T: t, cmd: exec.Command(python, append([]string{"testdata/peer.py"}, args...)...), arrived: make(chan []string, 1<<16)}
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}

	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	p.input = json.NewEncoder(stdin)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for lines := json.NewDecoder(stdout); ; {
			var frames []string
			if lines.Decode(&frames) != nil {
				return
			}

			select {
			case p.arrived <- frames:
			case <-t.Context().Done():
				return
			}
		}
	}()
	p.kill = func() {
		_ = p.cmd.Process.Kill()
		<-ended
		_ = p.cmd.Wait()
	}
	t.Cleanup(p.kill)
	p.want("ready")
	return p
}

// send sends a message. Without frames, the peer returns an empty message after all that has arrived.
func (p *peer) send(frames ...string) {
	p.Helper()
	if err := p.input.Encode(append([]string{}, frames...)); err != nil {
		p.Fatal(err)
	}
}

func (p *peer) next() []string {
	p.Helper()
	select {
	case frames := <-p.arrived:
		return frames
	case <-time.After(patience):
		p.Fatalf("%v: nothing arrives", p.cmd.Args)
		return nil
	}
}

func (p *peer) want(frames ...string) {
	p.Helper()
	if got := p.next(); !slices.Equal(got, frames) {
		p.Errorf("%v: got %q, want %q", p.cmd.Args, got, frames)
	}
}

// freeURL is an address that nobody listens on.
func freeURL(t *testing.T) string { return fmt.Sprintf("tcp://127.0.0.1:%d", harness.FreePort(t)) }

func decode(t *testing.T, input, output string) *route.Spec {
	t.Helper()
	spec, err := route.DecodeRoute("feed", fmt.Sprintf("input: {%s}\noutput: {%s}\n", input, output), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

func newSource(t *testing.T, keys string, args ...any) connectors.Source {
	t.Helper()
	spec := decode(t, "zeromq: {"+fmt.Sprintf(keys, args...)+"}", `"null": {}`)
	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

func newSink(t *testing.T, keys string, args ...any) connectors.Sink {
	t.Helper()
	spec := decode(t, "static: x", "zeromq: {"+fmt.Sprintf(keys, args...)+"}")
	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

// newClaim is the first run of a partition.
func newClaim(t *testing.T) connectors.Claim {
	carryover := new(connectors.Carryover)
	t.Cleanup(func() { _ = carryover.Close() })
	return connectors.Claim{
		Route: "feed", RouteUID: "uid", Series: "1", Leg: connectors.LegOut, Partition: connectors.Partition{ID: "n1"}, Epoch: 1,
		Spec: &route.Spec{Name: "feed", BatchSize: 100, MaxRecordBytes: 1 << 20}, Budget: message.NewBudget(message.DefaultBudget),
		Gate: func() error { return nil }, Carryover: carryover, Log: slog.New(slog.DiscardHandler),
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
	}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func openReader(t *testing.T, source connectors.Source, claim connectors.Claim) connectors.Reader {
	t.Helper()
	reader, err := source.Open(testContext(t), claim)
	if err != nil {
		t.Fatal(err)
	}

	return reader
}

// read returns n messages, each with its metadata.
func read(t *testing.T, reader connectors.Reader, n int) (out []string) {
	t.Helper()
	for len(out) < n {
		batch, err := reader.Read(testContext(t))
		if err != nil {
			t.Fatalf("after %q: %v", out, err)
		}

		for i := range batch.Len() {
			text := string(batch.Payload(i))
			for pair := range batch.MetaLen(i) {
				key, value := batch.MetaAt(i, pair)
				text += fmt.Sprintf(" %s=%s", key, value)
			}

			out = append(out, text)
		}

		batch.Release()
	}

	return out
}

func openWriter(t *testing.T, sink connectors.Sink) connectors.PlainWriter {
	t.Helper()
	return openWriterFor(t, sink, newClaim(t))
}

func openWriterFor(t *testing.T, sink connectors.Sink, claim connectors.Claim) connectors.PlainWriter {
	t.Helper()
	prepared, err := sink.Prepare(testContext(t), claim.Partition)
	if err != nil {
		t.Fatal(err)
	}

	writer, err := prepared.Open(testContext(t), claim)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.PlainWriter)
}

func newBatch(payloads ...string) *message.Batch {
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
		batch.AddText("kind", "order")
		batch.AddText("mqb.src.place", "elsewhere")
		batch.AddText("mqb.id", fmt.Sprint("id", i))
	}

	return batch
}

func write(t *testing.T, writer connectors.PlainWriter, payloads ...string) {
	t.Helper()
	if err := writer.Write(testContext(t), newBatch(payloads...), 0, len(payloads)); err != nil {
		t.Fatal(err)
	}
}

// ask sends requests, and returns the answers in the order of the payloads.
func ask(t *testing.T, writer connectors.PlainWriter, payloads ...string) ([]string, error) {
	t.Helper()
	replies := message.NewBatch()
	err := writer.(connectors.ReplyWriter).WriteReply(testContext(t), newBatch(payloads...), 0, len(payloads), replies)
	answers := make([]string, len(payloads))
	for i := range replies.Len() {
		answers[replies.Msg(i).Ordinal] = string(replies.Payload(i))
	}

	return answers, err
}

func wantError(t *testing.T, err error, class connectors.Class, says string) {
	t.Helper()
	if err == nil || connectors.Classify(err) != class && !strings.Contains(err.Error(), "refused:") || !strings.Contains(err.Error(), says) {
		t.Errorf("%s: %v; want %s, %q", connectors.Classify(err), err, class, says)
	}
}
