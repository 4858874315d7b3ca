package dbtest

import (
	"context"
	"maps"
	"strconv"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Source is a database in memory with a log. A position is the number of a commit. The Storage of a table
// must change with each alteration, and its part before a slash with each rewrite.
type Source struct {
	isSurveyed bool

	mu     sync.Mutex
	states []State
	log    [][]db.Event
	// slots has the earliest position that each can still read from.
	slots map[string]int
	// grown is closed by the next commit.
	grown chan struct{}
}

// NewSource returns an empty database. With isSurveyed, its log has only changes of rows, like PostgreSQL's log.
func NewSource(isSurveyed bool) *Source {
	return &Source{isSurveyed: isSurveyed, states: []State{{}}, slots: map[string]int{}, grown: make(chan struct{})}
}

// Commit adds a transaction, and the state that it leads to.
func (s *Source) Commit(events []db.Event, result State) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var logged []db.Event
	for _, event := range events {
		if !s.isSurveyed {
			logged = append(logged, event)
		} else if event.Kind == db.EventChange {
			event.Table = &db.Table{ID: event.Table.ID, Logged: event.Table}
			logged = append(logged, event)
		}
	}

	s.log = append(s.log, append(logged, db.Event{Kind: db.EventCommit, Position: []byte(strconv.Itoa(len(s.states)))}))
	s.states = append(s.states, maps.Clone(result))
	close(s.grown)
	s.grown = make(chan struct{})
}

// States returns the state at each position.
func (s *Source) States() []State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.states
}

// Client returns the database as one process sees it.
func (s *Source) Client(link Link) db.Source {
	if s.isSurveyed {
		return surveyor{sourceClient{s, link}}
	}

	return sourceClient{s, link}
}

type sourceClient struct {
	*Source
	link Link
}

func (c sourceClient) call(ctx context.Context, serve func(now int)) error {
	return c.link.call(ctx, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()

		serve(len(c.log))
		return nil
	})
}

func numberOf[T ~string](text T) int {
	number, _ := strconv.Atoi(string(text))
	return number
}

func (sourceClient) Identify(context.Context) (identity, defaultSchema string, err error) {
	return "memory", "", nil
}

func (sourceClient) Check(context.Context, string, []*db.Table) ([]db.Problem, error) {
	return nil, nil
}

func (sourceClient) Capture(context.Context, string, []*db.Table) error { return nil }
func (sourceClient) HasReached(position, goal db.Position) bool {
	return numberOf(position) >= numberOf(goal)
}
func (sourceClient) Close() error { return nil }

func (c sourceClient) Rewritten(before, after *db.Table) string {
	if file, _, _ := strings.Cut(before.Storage, "/"); c.isSurveyed && !strings.HasPrefix(after.Storage, file+"/") {
		return "it was rewritten"
	}

	return ""
}

func (c sourceClient) Tables(ctx context.Context) (tables []*db.Table, err error) {
	err = c.call(ctx, func(now int) { tables = snapshot{state: c.states[now]}.Tables() })
	return tables, err
}

func (c sourceClient) Start(ctx context.Context, slot string) (start db.Position, err error) {
	err = c.call(ctx, func(now int) { c.slots[slot], start = now, db.Position(strconv.Itoa(now)) })
	return start, err
}

func (c sourceClient) Release(ctx context.Context, slot string) error {
	return c.call(ctx, func(int) { delete(c.slots, slot) })
}

func (c sourceClient) Now(ctx context.Context) (end db.Position, err error) {
	err = c.call(ctx, func(now int) { end = db.Position(strconv.Itoa(now)) })
	return end, err
}

func (c sourceClient) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	first, exists := 0, false
	if err := c.call(ctx, func(int) { first, exists = c.slots[slot] }); err != nil {
		return nil, err
	}

	if !exists || numberOf(from) < first {
		return nil, fault.ErrGap
	}

	return &stream{sourceClient: c, slot: slot, position: numberOf(from)}, nil
}
