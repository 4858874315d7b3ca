package main

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/copycmd"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// tensSource is a source that reads ten records at a time, starting at the claim's position.
type tensSource struct{ connectors.Source }

func newTensSource(bounds *copycmd.Bounds) connectors.Source {
	build := bounds.WrapSource(func(any, connectors.Site) (connectors.Source, error) { return tensSource{}, nil })
	source, _ := build(nil, connectors.Site{Spec: &route.Spec{}})
	return source
}

func (tensSource) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	n, _ := claim.Record.Position.Number()
	return &tensReader{at: n, spec: claim.Spec}, nil
}

type tensReader struct {
	connectors.Reader
	at   int64
	spec *route.Spec
}

func (r *tensReader) Read(context.Context) (*message.Batch, error) {
	b := &message.Batch{From: message.Position{Sort: message.SortKey(r.at)}, Positions: r}
	for range 10 {
		b.Append([]byte("x"), r.at, r.at+1)
		r.at++
	}

	b.Read, b.End = 10, message.Position{Sort: message.SortKey(r.at)}
	return b, nil
}

func (*tensReader) After(m *message.Message) message.Position {
	return message.Position{Sort: message.SortKey(m.Next)}
}

func (*tensReader) Settle(context.Context, message.Position) error { return nil }

// After a failure, the next run reads the records again that were not durable. They must
// count only once towards the limit.
func TestALimitIsNotUsedUpByRecordsThatAreReadAgain(t *testing.T) {
	t.Parallel()
	b := copycmd.NewBounds(42, 0, true)
	s := newTensSource(b)
	open := func(at int64) connectors.Reader {
		t.Helper()
		claim := connectors.Claim{Budget: message.NewBudget(1), Partition: connectors.Partition{ID: "p"}, Spec: &route.Spec{}}
		if at > 0 {
			claim.Record.Position = message.Position{Sort: message.SortKey(at)}
		}

		r, err := s.Open(t.Context(), claim)
		if err != nil {
			t.Fatal(err)
		}

		return r
	}
	read := func(r connectors.Reader) (n int, end string) {
		t.Helper()
		for {
			batch, err := r.Read(t.Context())
			if errors.Is(err, connectors.ErrEndOfInput) {
				return n, end
			}

			if err != nil {
				t.Fatal(err)
			}

			n += batch.Len()
			end = batch.End.Sort
		}
	}
	r := open(0)
	if n, end := read(r); n != 42 || end != message.SortKey(42) {
		t.Fatalf("%d records up to %s", n, end)
	}

	// 17 records are durable, but the source knows of only 13 when the run fails.
	if err := r.Settle(t.Context(), message.Position{Sort: message.SortKey(13)}); err != nil {
		t.Fatal(err)
	}

	if n, end := read(open(17)); n != 25 || end != message.SortKey(42) {
		t.Errorf("%d records up to %s", n, end)
	}

	if n, _ := read(open(42)); n != 0 {
		t.Errorf("%d records more", n)
	}
}

// A reader that dropped records at the limit must not continue when another partition
// frees part of the limit. It would skip the dropped records.
func TestAReaderThatWasCutByTheLimitDoesNotGoOnBehindTheCut(t *testing.T) {
	t.Parallel()
	s := newTensSource(copycmd.NewBounds(15, 0, true))
	open := func(partition string) connectors.Reader {
		t.Helper()
		r, err := s.Open(t.Context(), connectors.Claim{Budget: message.NewBudget(1), Partition: connectors.Partition{ID: partition}, Spec: &route.Spec{}})
		if err != nil {
			t.Fatal(err)
		}

		return r
	}
	other, cut := open("other"), open("cut")
	for i, r := range []connectors.Reader{other, cut} {
		if b, err := r.Read(t.Context()); err != nil || b.Len() != []int{10, 5}[i] {
			t.Fatal(b, err)
		}
	}

	open("other") // its run failed
	if b, err := cut.Read(t.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Errorf("went on at record %d, and the records from 5 on are missing (%v)", b.Msg(0).Ordinal, err)
	}
}
