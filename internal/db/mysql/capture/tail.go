package capture

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// tailLinger is how long a Tail keeps its session after the last call.
const tailLinger = time.Minute

// Tail knows the last transaction of a server. A copy asks for it after each read, and MarkOf would make the
// server scan a file each time. So a Tail reads the log as it grows. It is safe for concurrent use.
type Tail struct {
	mu      sync.Mutex
	session *tailSession
}

type tailSession struct {
	cancel context.CancelFunc
	expiry *time.Timer
	done   chan struct{}

	mu      sync.Mutex
	history binlog.History
	last    binlog.Mark
	err     error
}

// Latest returns a mark that covers all rows that have been read from the server, and the mark known.
// It fails once if the session was lost, since those rows may then be from another history.
func (t *Tail) Latest(ctx context.Context, server *Server, known binlog.Mark) (binlog.Mark, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.session == nil || !t.session.expiry.Stop() {
		if err := t.open(ctx, server, known); err != nil {
			return known, err
		}
	}

	latest, err := t.session.awaitPresent(ctx, server)
	if err != nil {
		t.closeSession()
		return known, server.report.WrapError("read the binary log", err)
	}

	t.session.expiry = time.AfterFunc(tailLinger, t.session.cancel)
	if latest.IsZero() {
		return known, nil
	}

	return latest, nil
}

func (t *Tail) open(ctx context.Context, server *Server, known binlog.Mark) (err error) {
	t.closeSession()
	if err := server.CheckMark(ctx, known); err != nil {
		return err
	}

	session := &tailSession{done: make(chan struct{})}
	if session.history, err = server.Present(ctx); err != nil {
		return err
	}

	if session.last, err = server.MarkOf(ctx, session.history); err != nil {
		return err
	}

	log, err := server.OpenSideLog(ctx, session.history)
	if err != nil {
		return err
	}

	ctx, session.cancel = context.WithCancel(context.WithoutCancel(ctx))
	t.session = session
	go session.read(ctx, log)

	return nil
}

// Close ends the session. A later call of Latest opens another one.
func (t *Tail) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closeSession()
}

func (t *Tail) closeSession() {
	if t.session != nil {
		t.session.cancel()
		<-t.session.done
		t.session = nil
	}
}

func (s *tailSession) read(ctx context.Context, log *Log) {
	defer close(s.done)
	defer log.Close()
	defer panics.Recover(func(bug error) {
		s.mu.Lock()
		defer s.mu.Unlock()

		s.err = bug
	})

	for s.err == nil {
		mark, err := log.nextMark(ctx)

		s.mu.Lock()
		if s.err = err; err == nil {
			s.history.Add(mark.GTID)
			s.last = mark
		}

		s.mu.Unlock()
	}
}

func (s *tailSession) awaitPresent(ctx context.Context, server *Server) (binlog.Mark, error) {
	present, err := server.Present(ctx)
	for ; err == nil; err = wait.Sleep(ctx, 2*time.Millisecond) {
		s.mu.Lock()
		last, isReached, failure := s.last, s.history.Contains(present), s.err
		s.mu.Unlock()

		if isReached || failure != nil {
			return last, failure
		}
	}

	return binlog.Mark{}, err
}
