// Package splittest reads the partitions of a snapshot that is split, for the tests of its sources.
// Each row has a number in its column n.
package splittest

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Split returns the partitions of a source.
func Split(t *testing.T, source connectors.Source) []connectors.Partition {
	t.Helper()
	splitter, ok := connectors.As[connectors.Splitter](source)
	if !ok {
		t.Fatal("the source is not a Splitter")
	}

	partitions, err := splitter.Split(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	return partitions
}

// Run reads at most limit rows after a position, and may stop inside a batch. The error is
// connectors.ErrEndOfInput if there are no more rows.
func Run(t *testing.T, source connectors.Source, partition connectors.Partition, from message.Position, limit int) (numbers []int64, end message.Position, err error) {
	reader, err := source.Open(t.Context(), connectors.Claim{
		Partition: partition, Record: checkpoint.Record{Position: from}, Budget: message.NewBudget(message.DefaultBudget),
		Spec: &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 16 << 20}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return nil, from, err
	}
	defer reader.Close()

	for end = from; len(numbers) < limit; {
		batch, err := reader.Read(t.Context())
		if err != nil {
			return numbers, end, err
		}

		taken := min(batch.Len(), limit-len(numbers))
		for i := range taken {
			numbers = append(numbers, gjson.GetBytes(batch.Payload(i), "n").Int())
		}

		if end = batch.End; taken < batch.Len() {
			end = batch.PositionAfter(taken - 1)
		}

		batch.Release()
	}

	return numbers, end, nil
}

// ExpectOnce reads all partitions in runs that are interrupted, and expects the numbers 1 to rows, each once.
// Each partition must have at least half of an even part.
func ExpectOnce(t *testing.T, source connectors.Source, partitions []connectors.Partition, rows int) {
	t.Helper()
	const runRows = 2777

	var all []int64
	for _, partition := range partitions {
		before := len(all)
		var position message.Position
		var numbers []int64
		var err error
		for err == nil && len(all) <= rows {
			numbers, position, err = Run(t, source, partition, position, runRows)
			all = append(all, numbers...)
		}

		if err != nil && !errors.Is(err, connectors.ErrEndOfInput) {
			t.Fatalf("%s: %v", partition.ID, err)
		}

		if size := len(all) - before; size < rows/len(partitions)/2 {
			t.Errorf("%s has only %d of %d rows", partition.ID, size, rows)
		}
	}

	slices.Sort(all)
	read := len(all)
	if all = slices.Compact(all); read != rows || len(all) != rows || all[0] != 1 || all[rows-1] != int64(rows) {
		t.Errorf("read %d rows with %d different numbers, want 1 to %d", read, len(all), rows)
	}
}

// ExpectRefusal expects that no partition reads a row, but stops with a permanent error that has the words.
func ExpectRefusal(t *testing.T, source connectors.Source, partitions []connectors.Partition, words string) {
	t.Helper()
	for _, partition := range partitions {
		_, _, err := Run(t, source, partition, message.Position{}, 1)
		if err == nil || connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), words) {
			t.Errorf("%s: %v, want a permanent error with %q", partition.ID, err, words)
		}
	}
}

// ExpectOwnPositions expects that a partition accepts only its own positions, and that whole, a source
// without partitions, doesn't run it.
func ExpectOwnPositions(t *testing.T, source, whole connectors.Source, partitions []connectors.Partition) {
	t.Helper()
	identity, err := source.Identify(t.Context(), partitions[0], "")
	if err != nil {
		t.Fatal(err)
	}

	if _, err := source.Identify(t.Context(), partitions[0], identity); err != nil {
		t.Errorf("its own position: %v", err)
	}

	if _, err := source.Identify(t.Context(), partitions[1], identity); !errors.Is(err, checkpoint.ErrForeign) || !strings.Contains(err.Error(), "another range") {
		t.Errorf("the position of another range: %v", err)
	}

	if _, _, err := Run(t, whole, partitions[0], message.Position{}, 1); err == nil || !strings.Contains(err.Error(), "earlier version") {
		t.Errorf("a range in a route without partitions: %v", err)
	}
}
