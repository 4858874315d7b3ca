// Package redis connects to a Redis server, to a Redis Cluster, or to the primary that Sentinels name.
package redis

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/security/access"
)

// ErrReplaced is why a session ends whose server has lost its role.
var ErrReplaced = errors.New("the server is no longer the primary")

// Link follows a deployment through failovers: it replaces a session whose server has lost its role.
// Safe for concurrent use.
type Link struct {
	options rueidis.ClientOption
	peers   *Peers
	rules   *access.Rules
	timeout time.Duration

	life    context.Context
	end     context.CancelFunc
	workers sync.WaitGroup

	mu     sync.Mutex
	latest *attempt
}

// attempt is one try to connect. All callers that arrive meanwhile share its result.
type attempt struct {
	done    chan struct{}
	session *Session
	err     error
}

// NewLink returns a link that connects at its first use. timeout bounds the wait for a connection and for
// an answer. The caller closes the link.
func NewLink(options rueidis.ClientOption, peers *Peers, rules *access.Rules, timeout time.Duration) *Link {
	life, end := context.WithCancel(context.Background())

	return &Link{options: options, peers: peers, rules: rules, timeout: timeout, life: life, end: end}
}

// Session returns the current session, and connects if there is none.
func (l *Link) Session(ctx context.Context) (*Session, error) {
	current := l.currentAttempt()
	if current == nil {
		return nil, context.Canceled
	}

	select {
	case <-current.done:
		return current.session, current.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// currentAttempt returns nil if the link is closed.
func (l *Link) currentAttempt() *attempt {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.life.Err() != nil {
		return nil
	}

	if l.latest != nil && !l.latest.isOver() {
		return l.latest
	}

	next := &attempt{done: make(chan struct{})}
	l.latest = next
	l.workers.Go(func() {
		next.err = panics.Guard(func() (err error) {
			next.session, err = l.connect()
			return err
		})()
		close(next.done)

		if next.err == nil {
			<-next.session.life.Done()
			next.session.Client.Close()
		}
	})

	return next
}

func (a *attempt) isOver() bool {
	select {
	case <-a.done:
		return a.err != nil || a.session.life.Err() != nil
	default:
		return false
	}
}

// Close ends the current session.
func (l *Link) Close() {
	l.mu.Lock()
	l.end()
	l.mu.Unlock()

	l.workers.Wait()
}

// Session is a client of the library. It reconnects and follows the redirections of a cluster by itself,
// and never repeats a write that may have happened. Once it is replaced, all its calls fail.
type Session struct {
	rueidis.Client
	// Notice explains what is unusual about the deployment, or is "".
	Notice string
	// FailsOver reports whether it is known that a replica may take the place of the server.
	FailsOver bool

	isSeed bool // it has only one node of a cluster, so it can't find the others if that one is lost
	life   context.Context
	end    context.CancelCauseFunc
}

func (l *Link) newSession(client rueidis.Client) *Session {
	life, end := context.WithCancelCause(l.life)

	return &Session{Client: client, life: life, end: end}
}

// Lifetime is done when the session has ended, for example with the cause ErrReplaced.
func (s *Session) Lifetime() context.Context { return s.life }

// IsCluster reports whether one pipeline with a transaction must stay within one hash slot.
func (s *Session) IsCluster() bool { return s.Mode() == rueidis.ClientModeCluster }

// Do implements rueidis.Client.
func (s *Session) Do(ctx context.Context, command rueidis.Completed) rueidis.RedisResult {
	result := s.Client.Do(ctx, command)
	s.checkRole(result.Error())

	return result
}

// DoMulti implements rueidis.Client.
func (s *Session) DoMulti(ctx context.Context, commands ...rueidis.Completed) []rueidis.RedisResult {
	results := s.Client.DoMulti(ctx, commands...)
	for i := range results {
		s.checkRole(results[i].Error())
	}

	return results
}

// checkRole ends the session if its server has become a replica. Such a server keeps its connections
// open, while the name in the URL already leads to the new primary.
func (s *Session) checkRole(err error) {
	if err == nil || s.IsCluster() {
		return
	}

	switch code := ErrorCode(err); {
	case code == "READONLY", code == "MASTERDOWN", code == "UNBLOCKED", code == "MOVED":
		s.end(ErrReplaced)
	case code != "" && strings.Contains(err.Error(), "-READONLY "): // from a script, before Redis 7
		s.end(ErrReplaced)
	case code == "NOGROUP": // An older connection may still see the group on the former primary.
		s.end(err)
	case s.isSeed && errors.As(err, new(*net.OpError)):
		s.end(err)
	}
}

// ErrorCode returns the first word of an error reply, such as OOM. It returns "" for all other errors.
func ErrorCode(err error) string {
	reply, ok := errors.AsType[*rueidis.RedisError](err)
	if !ok || reply.IsNil() {
		return ""
	}

	code, _, _ := strings.Cut(reply.Error(), " ")

	return code
}
