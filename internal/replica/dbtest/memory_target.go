package dbtest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
)

// ErrEnded is the error of a session that another term has ended.
var ErrEnded = errors.New("the session was ended")

// Target is a database in memory with atomic commits. It has no locks and no indexes, and converts no values.
type Target struct {
	AltersInTransaction bool
	// KeepsSessions leaves it to the comparison of terms to stop an earlier owner.
	KeepsSessions bool

	mu       sync.Mutex
	term     uint64
	items    items
	tables   State
	sessions []*session
}

// Client returns the database as one process sees it. onWrite gets each state that this process shows to readers.
func (t *Target) Client(link Link, onWrite func(State)) db.Target {
	return targetClient{t, link, onWrite}
}

type targetClient struct {
	server  *Target
	link    Link
	onWrite func(State)
}

func (c targetClient) call(ctx context.Context, serve func() error) error {
	return c.link.call(ctx, func() error {
		c.server.mu.Lock()
		defer c.server.mu.Unlock()
		return serve()
	})
}

func (c targetClient) Traits() db.Traits {
	return db.Traits{System: sourceSystem, IsAtomic: true, AltersInTransaction: c.server.AltersInTransaction}
}

func (targetClient) Check(context.Context, []db.Placement) ([]db.Problem, error) { return nil, nil }
func (targetClient) Close() error                                                { return nil }

func (c targetClient) Connect(ctx context.Context, term uint64) (db.Session, error) {
	opened := &session{targetClient: c, term: term}
	return opened, c.call(ctx, func() error {
		c.server.sessions = append(c.server.sessions, opened)
		return nil
	})
}

func (c targetClient) EndSessions(ctx context.Context, term uint64) error {
	return c.call(ctx, func() error {
		for _, other := range c.server.sessions {
			other.isEnded = other.isEnded || !c.server.KeepsSessions && other.term > 0 && other.term <= term
		}

		return nil
	})
}

// session keeps the steps of its transaction, and runs them again on the committed tables for each call.
type session struct {
	targetClient
	term    uint64
	isEnded bool
	steps   []step
}

type step func(tables State) error

func (s *session) call(ctx context.Context, serve func() error) error {
	return s.targetClient.call(ctx, func() error {
		if s.isEnded {
			return ErrEnded
		}

		return serve()
	})
}

func (s *session) replay(steps ...step) (State, error) {
	tables := State{}
	maps.Copy(tables, s.server.tables)
	for _, step := range steps {
		if err := step(tables); err != nil {
			return nil, err
		}
	}

	return tables, nil
}

func (s *session) publish(steps ...step) error {
	tables, err := s.replay(steps...)
	if err == nil {
		s.server.tables = tables
		s.onWrite(tables)
	}

	return err
}

func (s *session) read(ctx context.Context, name db.Name) (content Content, err error) {
	err = s.call(ctx, func() error {
		tables, err := s.replay(s.steps...)
		content = tables[name.Table]
		return err
	})

	return content, err
}

func (s *session) write(ctx context.Context, next step) error {
	return s.call(ctx, func() error {
		_, err := s.replay(append(s.steps, next)...)
		if err == nil {
			s.steps = append(s.steps, next)
		}

		return err
	})
}

// define is write for a change of a definition.
func (s *session) define(ctx context.Context, next step) error {
	if s.server.AltersInTransaction {
		return s.write(ctx, next)
	}

	return s.call(ctx, func() error { return s.publish(next) })
}

func (s *session) State(ctx context.Context, names ...string) (term uint64, found items, err error) {
	err = s.call(ctx, func() error {
		term, found = s.server.term, maps.Clone(s.server.items)
		return nil
	})

	maps.DeleteFunc(found, func(name string, _ []byte) bool { return len(names) > 0 && !slices.Contains(names, name) })
	return term, found, err
}

func (s *session) Commit(ctx context.Context, update db.Update) error {
	return s.call(ctx, func() error {
		if (update.Term > 0 || update.IsClaim) && update.Term != s.server.term {
			return checkpoint.ErrFenced
		}

		if err := s.publish(s.steps...); err != nil {
			return err
		}

		if s.steps = nil; update.IsClaim {
			s.server.term++
		}

		if s.server.items == nil {
			s.server.items = items{}
		}

		maps.Copy(s.server.items, update.Items)
		maps.DeleteFunc(s.server.items, func(_ string, value []byte) bool { return value == nil })
		return nil
	})
}

func (s *session) Rollback(ctx context.Context) error {
	s.steps = nil
	return s.call(ctx, func() error { return nil })
}
