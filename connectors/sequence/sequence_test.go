//go:build servers

package sequence_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// Regression (mq-bridge's bug 34): a position was continued in another input.
func TestAPositionInOtherInputsIsRefused(t *testing.T) {
	t.Parallel()
	spec, err := route.DecodeRoute("r", "input: {sequence: {endpoints: [{static: a}, {static: b}]}}\noutput: {static: x}\n", builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	if _, err := source.Identify(t.Context(), connectors.Partition{}, "file,static"); !errors.Is(err, checkpoint.ErrForeign) {
		t.Errorf("got %v", err)
	}
}

// table is a table whose rows are read first, and its changes after them.
type table struct {
	t      *testing.T
	url    string
	source connectors.Source
	spec   *route.Spec
	record checkpoint.Record
	epoch  uint64
}

func newTable(t *testing.T) *table {
	t.Helper()
	url := harness.Postgres(t).NewDatabase(t)
	slot := fmt.Sprintf("sequence_%d", time.Now().UnixNano())
	harness.PostgresExec(t, url, "CREATE TABLE orders (id bigint PRIMARY KEY, version int DEFAULT 1)")
	spec, err := route.DecodeRoute("r", fmt.Sprintf(`input:
  sequence:
    endpoints:
      - sqlx: {url: %q, table: orders, cursor_column: id}
      - postgres_cdc: {url: %q, publication: p, create_publication: true, publication_tables: [orders], slot_name: %q}
output: {static: x}
batch_size: 10
`, url, url, slot), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1", Budget: message.NewBudget(message.DefaultBudget)})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = source.Close()
		harness.PostgresExec(t, url, "SELECT pg_drop_replication_slot('"+slot+"')")
	})
	return &table{t: t, url: url, source: source, spec: spec}
}

func (s *table) insert(from, to int) {
	s.t.Helper()
	harness.PostgresExec(s.t, s.url, fmt.Sprintf("INSERT INTO orders SELECT generate_series(%d, %d)", from, to))
}

// open starts a run at the stored position.
func (s *table) open() connectors.Reader {
	s.t.Helper()
	partitions, err := s.source.Partitions(s.t.Context())
	if err != nil || len(partitions) != 1 {
		s.t.Fatalf("%d partitions: %v", len(partitions), err)
	}

	if s.record.Source, err = s.source.Identify(s.t.Context(), partitions[0], s.record.Source); err != nil {
		s.t.Fatal(err)
	}

	s.epoch++
	reader, err := s.source.Open(s.t.Context(), connectors.Claim{
		Route: "r", RouteUID: "uid", Epoch: s.epoch, Partition: partitions[0], Record: s.record, Resumed: s.epoch > 1, Spec: s.spec,
		Budget: message.NewBudget(message.DefaultBudget), Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
		Dropped: new(connectors.DroppedFields),
	})
	if err != nil {
		s.t.Fatal(err)
	}

	return reader
}

// read reads until all ids up to last have come. It returns how often each one came, by the number
// of its record.
func (s *table) read(reader connectors.Reader, seen map[string]map[int64]bool, last int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for len(seen) < last {
		batch, err := reader.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			continue
		}

		if err != nil {
			s.t.Fatalf("%d of %d records: %v", len(seen), last, err)
		}

		for i := range batch.Len() {
			id := string(batch.Payload(i))
			if seen[id] == nil {
				seen[id] = map[int64]bool{}
			}

			seen[id][batch.Msg(i).Ordinal] = true
		}

		if s.record.Position.Compare(batch.End) > 0 {
			s.t.Errorf("position %q comes after %q", s.record.Position.Sort, batch.End.Sort)
		}

		s.record.Position = batch.End
		batch.Release()
	}
}

// Hazard: changes that happen while the table is read are in neither of the two inputs.
func TestNoChangeIsMissedBetweenATableAndItsChanges(t *testing.T) {
	t.Parallel()
	s := newTable(t)
	s.insert(1, 30)
	reader := s.open()
	seen := map[string]map[int64]bool{}
	s.read(reader, seen, 10)
	s.insert(31, 40)
	harness.PostgresExec(t, s.url, "UPDATE orders SET version = 2 WHERE id = 1") // it was read before
	s.read(reader, seen, 40)
	if err := reader.Settle(t.Context(), s.record.Position); err != nil {
		t.Error(err)
	}

	if err := reader.Close(); err != nil {
		t.Error(err)
	}

	// The next run continues with all changes since the first one began.
	s.insert(41, 50)
	reader = s.open()
	defer reader.Close()
	changes := map[string]map[int64]bool{}
	s.read(reader, changes, 21)
	if changes[`{"id":1,"version":2}`] == nil {
		t.Errorf("the update is missing: %v", changes)
	}

	for id := 31; id <= 50; id++ {
		if changes[fmt.Sprintf(`{"id":%d,"version":1}`, id)] == nil {
			t.Errorf("the insert of %d is missing", id)
		}
	}

	for payload, numbers := range changes {
		for number := range numbers {
			if seen[payload][number] {
				t.Errorf("%s has the record number %d again", payload, number)
			}
		}
	}
}
