package pool

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// server decides who gets the connections to one address.
type server struct {
	generation atomic.Uint64 // rises with Client.Reconnect

	mu      sync.Mutex
	clients map[*Client]bool // those that were used, and are not closed
	logins  map[any]loginUse
	// configured is the highest Max of the clients.
	configured int
	busy       int // leases
	inputs     int // the leases of inputs
	kept       int // those of them that Lease.Keep has allowed
	idle       []*entry
	waiters    []*waiter
	// replaced is when an idle connection last had to make room for another login.
	replaced time.Time
}

// replaceInterval is how often a busy server reconnects only to keep the order of its waiters. A login costs more
// than most transactions.
const replaceInterval = 100 * time.Millisecond

// loginUse counts the clients and the open connections of a login.
type loginUse struct{ clients, conns int }

// entry is an open connection.
type entry struct {
	conn       Conn
	login      any
	generation uint64 // of the server, before the connection was opened
	expires    time.Time
	last       *Client
	idleSince  time.Time
	timer      *time.Timer // runs while it is idle
}

// waiter is a call of Acquire. lease or err is set before done is closed.
type waiter struct {
	client *Client
	lease  *Lease
	err    error
	done   chan struct{}
}

func (s *server) countLogin(login any, clients, conns int) {
	use := s.logins[login]
	use.clients += clients
	use.conns += conns
	if s.logins[login] = use; use == (loginUse{}) {
		delete(s.logins, login)
	}
}

func (s *server) attach(c *Client) {
	c.isAttached, s.clients[c] = true, true
	s.countLogin(c.driver.Login, 1, 0)
	s.configure()
}

// detach returns the idle connections that nobody needs without the client.
func (s *server) detach(c *Client) (unused []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()

	c.isClosed = true
	if !c.isAttached {
		return nil
	}

	c.isAttached = false
	delete(s.clients, c)
	s.countLogin(c.driver.Login, -1, 0)
	s.configure()
	for i := len(s.idle) - 1; i >= 0; i-- {
		if s.logins[s.idle[i].login].clients == 0 || s.busy+len(s.idle) > s.bound() {
			unused = append(unused, s.takeIdle(i))
		}
	}

	s.dispatch()
	return unused
}

func (s *server) configure() {
	highest := 0
	for c := range s.clients {
		highest = max(highest, c.opt.Max)
		if c.opt.IsInput && c.opt.Max == 1 {
			highest = max(highest, 2) // one more for outputs
		}
	}

	s.configured = cmp.Or(highest, DefaultMax)
}

// inputBound is how many connections inputs may have. It exceeds those that are kept, even if the client with
// the highest Max has closed since.
func (s *server) inputBound() int { return max(s.configured-1, s.kept+1) }

// bound is how many connections may be open. It exceeds those of inputs in the same way.
func (s *server) bound() int {
	if s.kept > 0 {
		return max(s.configured, s.inputs+1, s.kept+2)
	}

	return max(s.configured, s.inputs+1)
}

// admits reports whether the client may have another connection now. The last one is for a client that has none.
// So a route whose table is locked doesn't stop the others, and a claim can end the session that has the lock.
func (s *server) admits(c *Client) bool {
	free := s.bound() - s.busy
	if c.opt.IsInput {
		free = min(free, s.inputBound()-s.inputs)
	}

	if free <= 0 || c.opt.Max != 0 && c.busy >= c.opt.Max {
		return false
	}

	return c.busy <= c.kept || free > s.reserved(c, free)
}

// reserved returns how many connections a client that has some must leave free: one for each other route that has
// none, up to a third of the bound. Two slow routes would otherwise stop a third.
func (s *server) reserved(c *Client, free int) int {
	most := max(s.bound()/3, 1)
	if free > most || free == 1 {
		return most
	}

	busy := map[string]int{}
	for other := range s.clients {
		busy[other.opt.Route] += other.busy
	}

	idle := 0
	for route, count := range busy {
		if count == 0 && route != "" && route != c.opt.Route {
			idle++
		}
	}

	return min(max(idle, 1), most)
}

// dispatch gives the free connections to waiters.
func (s *server) dispatch() {
	for s.busy < s.bound() {
		next := s.chooseWaiter()
		if next < 0 {
			return
		}

		w := s.waiters[next]
		s.waiters = slices.Delete(s.waiters, next, next+1)
		s.count(w.client, 1)
		w.lease = &Lease{client: w.client, entry: s.chooseIdle(w.client)}
		close(w.done)
	}
}

// chooseWaiter returns the index of the next waiter, or -1. Clients with the fewest connections come first, and among
// them the one that has waited longest. Within replaceInterval, one that can use an idle connection may pass it.
func (s *server) chooseWaiter() int {
	prefersIdle := time.Since(s.replaced) < replaceInterval
	next, lowest := -1, 0
	for i, w := range s.waiters {
		rank := 2 * (w.client.busy - w.client.kept)
		if next >= 0 && rank >= lowest || !s.admits(w.client) {
			continue
		}

		if prefersIdle && !slices.ContainsFunc(s.idle, func(e *entry) bool { return e.login == w.client.driver.Login }) {
			rank++
		}

		if next < 0 || rank < lowest {
			next, lowest = i, rank
		}
	}

	return next
}

func (s *server) count(c *Client, leases int) {
	s.busy += leases
	c.busy += leases
	if c.opt.IsInput {
		s.inputs += leases
	}
}

// chooseIdle returns a connection of the client's login, if possible the one that it had last. If there is no room
// for a new connection, it returns the one to replace.
func (s *server) chooseIdle(c *Client) *entry {
	best := -1
	for i, idle := range slices.Backward(s.idle) {
		if idle.login != c.driver.Login {
			continue
		}

		if idle.last == c {
			return s.takeIdle(i)
		}

		best = i
	}

	switch {
	case best >= 0:
		return s.takeIdle(best)
	case len(s.idle) == 0 || s.busy+len(s.idle) <= s.bound():
		return nil
	}

	s.replaced = time.Now()
	return s.takeIdle(0)
}

func (s *server) takeIdle(i int) *entry {
	taken := s.idle[i]
	taken.timer.Stop()
	s.idle = slices.Delete(s.idle, i, i+1)
	return taken
}

// reuse ends a lease and keeps its connection, unless that has to be closed.
func (s *server) reuse(l *Lease) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	e, now := l.entry, time.Now()
	if s.logins[e.login].clients == 0 || s.busy+len(s.idle) > s.bound() || !now.Before(e.expires) {
		return false
	}

	e.last, e.idleSince = l.client, now
	e.timer = time.AfterFunc(min(l.client.opt.MaxIdle, e.expires.Sub(now)), func() { s.expire(e) })
	s.idle = append(s.idle, e)
	s.endLocked(l)
	return true
}

// expire closes a connection that is still idle.
func (s *server) expire(e *entry) {
	s.mu.Lock()
	i := slices.Index(s.idle, e)
	if left := time.Until(e.expires); i >= 0 && left > 0 && s.logins[e.login].conns <= e.last.opt.Min {
		e.timer.Reset(left)
		i = -1
	}

	if i >= 0 {
		s.takeIdle(i)
		s.countLogin(e.login, 0, -1)
	}

	s.mu.Unlock()
	if i >= 0 {
		_ = e.conn.Close()
	}
}

// closeEntry closes a connection that is not in idle.
func (s *server) closeEntry(e *entry) {
	_ = e.conn.Close() // the server ends its transaction either way

	s.mu.Lock()
	defer s.mu.Unlock()
	s.countLogin(e.login, 0, -1)
}

func (s *server) end(l *Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(l)
}

func (s *server) endLocked(l *Lease) {
	s.count(l.client, -1)
	if l.isKept {
		s.kept--
		l.client.kept--
	}

	s.dispatch()
}

// failWaiters passes a failed attempt to connect on to those who wait for the same login, unless it has
// connections. Otherwise hundreds of partitions would wait for a silent server one after the other.
func (s *server) failWaiters(login any, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.logins[login].conns > 0 {
		return
	}

	s.waiters = slices.DeleteFunc(s.waiters, func(w *waiter) bool {
		if w.client.driver.Login != login {
			return false
		}

		w.err = err
		close(w.done)
		return true
	})
}
