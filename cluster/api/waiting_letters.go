package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/internal/auth"
)

// Counting reads a whole dlq, so the node counts in the background, and only while somebody asks.
const (
	// recountAfter is how long a count is valid while its route makes no new letters. Another node may replay them.
	recountAfter = 30 * time.Second
	// countPause is the shortest pause between two rounds. After a slow round, it is countPauseFactor times the round.
	countPause       = time.Second
	countPauseFactor = 4
	// countRound ends a round after the dlq that is being read, and countTimeout ends that reading.
	countRound   = time.Second
	countTimeout = 30 * time.Second
	// countPatience is how long a request waits for a round that it has started.
	countPatience = 50 * time.Millisecond
)

// WaitingLetters is the answer of GET /v1/dead-letters. It has the routes that have made dead letters and are
// counted already, by name. Its counts may be half a minute old, or older if the dlqs are slow to read.
type WaitingLetters struct {
	Routes map[string]RouteLetters `json:"routes"`
}

// RouteLetters has the dlqs of a route in which letters wait. The role read gets no reasons, since they may quote records.
type RouteLetters struct {
	DLQs []dlq.Count `json:"dlqs,omitempty"`
	// Error says why the letters can't be counted.
	Error string `json:"error,omitempty"`
}

// letterCounter keeps counts of letters.
type letterCounter struct {
	// onlyOnNode limits it to the dlqs on the disk of this node, for which other nodes ask.
	onlyOnNode bool

	mu     sync.Mutex
	routes map[string]countedLetters
	// peers has the dlqs on the disks of other nodes, by route.
	peers map[string][]dlq.Count
	// changes rises with each change of letters through this node. A count that began before one is outdated.
	changes    uint64
	isCounting bool
	nextRound  time.Time
}

type countedLetters struct {
	RouteLetters
	made int64 // Route.DeadLettered at that time
	at   time.Time
}

// forget drops the count of a route whose letters have changed.
func (c *letterCounter) forget(route string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	delete(c.routes, route)
	c.changes++
	c.nextRound = time.Time{}
}

// listWaitingLetters answers other nodes, which set local=true, with the dlqs on the disk of this one.
func (s *Server) listWaitingLetters(r *http.Request) (any, error) {
	local, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	client, err := s.authenticate(r)
	if err != nil {
		return nil, err
	}

	counter := &s.letters
	if local {
		counter = &s.lettersOnNode
	}

	if done := s.startCounting(context.WithoutCancel(r.Context()), counter); done != nil {
		select {
		case <-done:
		case <-time.After(countPatience):
		}
	}

	return counter.view(client.Role >= auth.Operate), nil
}

func (c *letterCounter) view(withReasons bool) WaitingLetters {
	c.mu.Lock()
	defer c.mu.Unlock()

	out := WaitingLetters{Routes: map[string]RouteLetters{}}
	for name, counted := range c.routes {
		letters := RouteLetters{DLQs: slices.Concat(counted.DLQs, c.peers[name]), Error: counted.Error}
		for i := range letters.DLQs {
			if !withReasons {
				letters.DLQs[i].Reason = ""
			}
		}

		out.Routes[name] = letters
	}

	return out
}

// startCounting starts a round if one is due. The channel is closed at its end, and nil if none was started.
func (s *Server) startCounting(ctx context.Context, c *letterCounter) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isCounting || time.Now().Before(c.nextRound) {
		return nil
	}

	c.isCounting = true
	done, changes := make(chan struct{}), c.changes
	go func() {
		defer close(done)

		ctx, cancel := context.WithTimeout(ctx, countRound+countTimeout)
		defer cancel()

		began := time.Now()
		hasLetters := s.countRoutes(ctx, c, changes)
		pause := max(countPause, countPauseFactor*time.Since(began))
		if hasLetters && !c.onlyOnNode {
			s.countOnPeers(ctx)
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		if c.isCounting = false; c.changes == changes {
			c.nextRound = time.Now().Add(pause)
		}
	}()

	return done
}

// countRoutes counts the routes whose counts are outdated, the oldest first. It reports whether any route has made letters.
func (s *Server) countRoutes(ctx context.Context, c *letterCounter, changes uint64) bool {
	snap, about, err := s.readSnapshot(ctx)
	if err != nil {
		return false // the caller sees the outage in its other calls
	}

	routes := slices.DeleteFunc(snap.RoutesView(about).Routes, func(r Route) bool { return !r.HasDLQ || r.DeadLettered == 0 })
	end := time.Now().Add(countRound)
	for _, r := range c.selectOutdated(routes) {
		counted := countedLetters{made: r.DeadLettered, at: time.Now()}
		if counted.DLQs, err = s.countLetters(ctx, r.Name, c.onlyOnNode); err != nil {
			counted.Error = err.Error()
		}

		if !c.store(r.Name, counted, changes) || time.Now().After(end) {
			break
		}
	}

	return len(routes) > 0
}

func (s *Server) countLetters(ctx context.Context, route string, onlyOnNode bool) ([]dlq.Count, error) {
	queue, err := s.cfg.Catalog.OpenDLQ(ctx, route, s.cfg.Log)
	if err != nil {
		return nil, err
	}
	defer queue.Close()

	return queue.Count(ctx, onlyOnNode)
}

// selectOutdated also drops the counts of all other routes.
func (c *letterCounter) selectOutdated(routes []Route) (outdated []Route) {
	c.mu.Lock()
	defer c.mu.Unlock()

	kept := map[string]countedLetters{}
	for _, r := range routes {
		counted, ok := c.routes[r.Name]
		if ok {
			kept[r.Name] = counted
		}

		if !ok || counted.made != r.DeadLettered || time.Since(counted.at) > recountAfter {
			outdated = append(outdated, r)
		}
	}

	c.routes = kept
	slices.SortFunc(outdated, func(a, b Route) int {
		return cmp.Or(kept[a.Name].at.Compare(kept[b.Name].at), cmp.Compare(a.Name, b.Name))
	})
	return outdated
}

// store reports false, and stores nothing, if letters were changed during the round.
func (c *letterCounter) store(route string, counted countedLetters, changes uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.changes != changes {
		return false
	}

	c.routes[route] = counted
	return true
}

func (s *Server) countOnPeers(ctx context.Context) {
	answers, _ := askPeers[WaitingLetters](ctx, s, peerTimeout, "/v1/dead-letters?local=true")

	peers := map[string][]dlq.Count{}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		for route, letters := range answers[node].Routes {
			peers[route] = append(peers[route], letters.DLQs...)
		}
	}

	s.letters.mu.Lock()
	defer s.letters.mu.Unlock()
	s.letters.peers = peers
}
