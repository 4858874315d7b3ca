package dbtest

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// stream reads the log of a Source. It never waits within a transaction: its reader then holds a mutex, which
// would stop the clock of a simulation.
type stream struct {
	sourceClient
	slot string
	// position is after the open transaction, of which rest is left.
	position int
	rest     []db.Event
}

func (s *stream) Next(ctx context.Context) (*db.Event, error) {
	for len(s.rest) == 0 {
		var grown chan struct{}
		err := s.call(ctx, func(now int) {
			if grown = s.grown; s.position < now {
				s.rest, s.position = s.log[s.position], s.position+1
			}
		})
		if err == nil && len(s.rest) == 0 {
			err = wait.For(ctx, grown)
		}

		if err != nil {
			return nil, err
		}
	}

	event := &s.rest[0]
	s.rest = s.rest[1:]
	return event, nil
}

func (s *stream) IsIn(view db.View) bool { return s.position <= numberOf(view) }

func (s *stream) Confirm(position db.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if first, exists := s.slots[s.slot]; exists {
		s.slots[s.slot] = max(first, numberOf(position))
	}
}

func (s *stream) Stamp(ctx context.Context) (stamp string, err error) {
	tables, err := s.Tables(ctx)
	for _, table := range tables {
		stamp += table.Storage + " "
	}

	return stamp, err
}

type surveyor struct{ sourceClient }

func (s surveyor) Trace(base *db.Table) db.Trace { return &trace{s, base} }

func (surveyor) Restore(stored *db.Table) *db.Table {
	restored := *stored
	restored.Spell = func(dst []byte, _ int, value []byte) []byte { return append(dst, value...) }
	return &restored
}

// trace doubts only rewrites, since this log has the numbers of the columns.
type trace struct {
	source db.Source
	latest *db.Table
}

func (t *trace) Advance(_ context.Context, present *db.Table) (isAltered bool, doubt string, err error) {
	was := t.latest
	t.latest = present
	return was.Storage != present.Storage, t.source.Rewritten(was, present), nil
}

func (*trace) Names(logged *db.Table) []string {
	return lists.Map(logged.Logged.(*db.Table).Columns, func(column db.Column) string { return column.Name })
}

func (*trace) Match(logged *db.Table) (numbers []int, doubt string) {
	return lists.Map(logged.Logged.(*db.Table).Columns, func(column db.Column) int { return column.Number }), ""
}

func (*trace) Check(db.Row) (doubt string) { return "" }
func (*trace) Settle() (doubt string)      { return "" }
