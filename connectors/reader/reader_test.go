package reader_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/reader"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/runs"
)

// pull asks for one record after the other until it has those that we want.
func pull(p *runs.Partition, writer connectors.Writer, want ...string) {
	p.Helper()
	var got []string
	for ctx := p.Timeout(); len(got) < len(want); {
		replies := message.NewBatch()
		if err := errors.Join(ctx.Err(), writer.(connectors.ReplyWriter).WriteReply(ctx, runs.Batch("next"), 0, 1, replies)); err != nil {
			p.Fatalf("after %q: %v", got, err)
		}

		if replies.Len() > 0 {
			got = append(got, string(replies.Payload(0)))
		}
	}

	if !slices.Equal(got, want) {
		p.Errorf("got %q, want %q", got, want)
	}
}

func commit(p *runs.Partition, writer connectors.Writer) {
	p.Helper()
	state, err := writer.(connectors.StatefulWriter).State(p.Timeout())
	if err != nil {
		p.Fatal(err)
	}

	p.Claim.Record.SinkState = state
	writer.(connectors.CommitObserver).Committed(p.Timeout())
}

//tier:all
func TestTheNextRunResumesAfterTheLastCommittedRecord(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "queue")
	if err := os.WriteFile(path, []byte("a\nb\nc\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	topic := "memory: {topic: " + path + ", enable_nack: true}"
	if err := runs.NewPartition(t).Write(runs.Sink(t, topic), "a", "b", "c"); err != nil {
		t.Fatal(err)
	}

	for _, input := range []string{topic, "file: {format: raw, path: " + path + "}"} {
		p, sink := runs.NewPartition(t), runs.Sink(t, "reader: {"+input+"}")
		first := p.Writer(sink)
		pull(p, first, "a")
		commit(p, first)
		pull(p, first, "b")
		_ = first.Close()
		pull(p, p.Writer(sink), "b", "c")
	}
}

//tier:all
func TestAReaderOwnsOnlyTheStateOfItsInput(t *testing.T) {
	t.Parallel()
	p, own := runs.NewPartition(t), runs.Sink(t, "reader: {file: {path: a}}")
	commit(p, p.Writer(own))
	for _, sink := range []connectors.Sink{own, runs.Sink(t, "reader: {file: {path: b}}")} {
		if owns := sink.(connectors.StateOwner).OwnsState(p.Claim.Partition, p.Claim.Record.SinkState); owns != (sink == own) {
			t.Errorf("OwnsState = %v", owns)
		}
	}
}

// flakyQueue delivers one message and loses its connection. Later connections deliver nothing.
type flakyQueue struct {
	connectors.Source
	opened, settled int
}

func (*flakyQueue) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "q"}}, nil
}

func (*flakyQueue) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (q *flakyQueue) Open(context.Context, connectors.Claim) (connectors.Reader, error) {
	q.opened++
	return &connection{queue: q, isFirst: q.opened == 1}, nil
}

type connection struct {
	queue              *flakyQueue
	isFirst, delivered bool
}

func (c *connection) Read(ctx context.Context) (*message.Batch, error) {
	if !c.isFirst {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	if c.delivered {
		return nil, errors.New("connection lost")
	}

	c.delivered = true
	return runs.Batch("a"), nil
}

func (c *connection) Settle(context.Context, message.Position) error { c.queue.settled++; return nil }
func (*connection) Lag() int64                                       { return 0 }
func (*connection) Close() error                                     { return nil }

// Hazard: each connection numbers its messages from the start, so an old position acknowledges
// messages that were only read ahead.
//
//tier:all
func TestANewConnectionAcknowledgesNothingThatNoCallerGot(t *testing.T) {
	t.Parallel()
	queue := &flakyQueue{}
	registry := connectors.NewRegistry([]connectors.Type{reader.Type(), {
		EndpointType: route.EndpointType{Name: "memory"},
		NewSource:    func(any, connectors.Site) (connectors.Source, error) { return queue, nil },
	}}, nil)
	spec := runs.Decode(t, "static: x", "reader: {memory: {topic: q, enable_nack: true}}")
	sink, err := registry.Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	p := runs.NewPartition(t)
	writer := p.Writer(sink)
	pull(p, writer, "a")
	for ctx := p.Timeout(); queue.opened < 2 && ctx.Err() == nil; {
		_ = writer.Write(ctx, runs.Batch("next"), 0, 1)
	}

	if commit(p, writer); queue.opened != 2 || queue.settled > 0 {
		t.Errorf("%d connections, %d acknowledgements", queue.opened, queue.settled)
	}
}
