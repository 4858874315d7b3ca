package api

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/dlq"
)

// Counting reads a whole dlq, so the node counts in the background, and only while somebody asks.
const (
	// recountAfter is how long a count is valid while its route makes no new letters. Another node may replay them.
	recountAfter = 30 * time.Second
	// recountEmptyAfter replaces it for an empty dlq. Its route's total shows new letters sooner.
	recountEmptyAfter = 10 * time.Minute
	// restFactor times the duration of a count passes before its route is counted again.
	restFactor = 4
	// A round of counts ends with the first one after countRound. countTimeout ends that count.
	countRound   = time.Second
	countTimeout = 30 * time.Second
	countPause   = time.Second
	// countPatience is how long a request waits for a round that it has started.
	countPatience = 50 * time.Millisecond
	// keepSilentPeer is how long the letters on the disk of a node that doesn't answer are still shown.
	keepSilentPeer = 24 * time.Hour
)

// letterCounter keeps counts of letters.
type letterCounter struct {
	catalog *catalog.Catalog
	views   *view.Reader
	client  *peerClient
	log     *slog.Logger
	// onlyOnNode limits it to the dlqs on the disk of this node, for which other nodes ask.
	onlyOnNode bool

	mu     sync.Mutex
	routes map[string]countedLetters
	// peers has the dlqs on the disks of other nodes, by node.
	peers map[string]peerLetters
	// changes rises with each change of letters through this node. A count that began before one is outdated.
	changes    uint64
	isCounting bool
	nextRound  time.Time
}

type countedLetters struct {
	RouteLetters
	made      int64 // Route.DeadLettered at that time
	at        time.Time
	restUntil time.Time
}

type peerLetters struct {
	WaitingLetters
	at time.Time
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

	counter := s.letters
	if local {
		counter = s.lettersOnNode
	}

	if done := counter.startCounting(context.WithoutCancel(r.Context())); done != nil {
		select {
		case <-done:
		case <-time.After(countPatience):
		}
	}

	return counter.view(), nil
}

func (c *letterCounter) view() WaitingLetters {
	c.mu.Lock()
	defer c.mu.Unlock()

	peers := slices.Sorted(maps.Keys(c.peers))
	out := WaitingLetters{Routes: map[string]RouteLetters{}}
	for name, counted := range c.routes {
		letters := RouteLetters{DLQs: slices.Clone(counted.DLQs), Error: counted.Error}
		for _, peer := range peers {
			letters.DLQs = append(letters.DLQs, c.peers[peer].Routes[name].DLQs...)
		}

		out.Routes[name] = letters
	}

	return out
}

// startCounting starts a round if one is due. The channel is closed at its end, and nil if none was started.
func (c *letterCounter) startCounting(ctx context.Context) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isCounting || time.Now().Before(c.nextRound) {
		return nil
	}

	c.isCounting = true
	done, changes := make(chan struct{}), c.changes
	go func() {
		defer close(done)

		if hasDLQs := c.countRoutes(ctx, changes); hasDLQs && !c.onlyOnNode {
			answers, _ := askPeers[WaitingLetters](ctx, c.client, wire.PeerTimeout, "/v1/dead-letters?local=true")
			c.storePeers(answers)
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		if c.isCounting = false; c.changes == changes {
			c.nextRound = time.Now().Add(countPause)
		}
	}()

	return done
}

// countRoutes counts the routes whose counts are outdated. It reports whether any route has a dlq.
func (c *letterCounter) countRoutes(ctx context.Context, changes uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, countRound+countTimeout)
	defer cancel()

	snap, about, err := c.views.ReadSnapshot(ctx)
	if err != nil {
		return false // the caller sees the outage in its other calls
	}

	routes := slices.DeleteFunc(snap.RoutesView(about).Routes, func(r Route) bool { return !r.HasDLQ })
	end := time.Now().Add(countRound)
	for _, r := range c.selectOutdated(routes) {
		counted := countedLetters{made: r.DeadLettered, at: time.Now()}
		if counted.DLQs, err = c.countLetters(ctx, r.Name); err != nil {
			counted.Error = err.Error()
		}

		counted.restUntil = time.Now().Add(restFactor * time.Since(counted.at))
		if !c.store(r.Name, counted, changes) || time.Now().After(end) {
			break
		}
	}

	return len(routes) > 0
}

func (c *letterCounter) countLetters(ctx context.Context, route string) (_ []dlq.Count, err error) {
	defer catchPanic(&err, c.log, c.client.node)

	queue, err := c.catalog.OpenDLQ(ctx, route, c.log)
	if err != nil {
		return nil, err
	}
	defer queue.Close()

	return queue.Count(ctx, c.onlyOnNode)
}

// selectOutdated puts routes with new letters first, and then the oldest counts. It drops the counts of routes that aren't given.
func (c *letterCounter) selectOutdated(routes []Route) []Route {
	c.mu.Lock()
	defer c.mu.Unlock()

	var grown, aged []Route
	kept := map[string]countedLetters{}
	for _, r := range routes {
		counted, isCounted := c.routes[r.Name]
		if isCounted {
			kept[r.Name] = counted
		}

		validFor := recountAfter
		if len(counted.DLQs) == 0 && (counted.Error == "" || r.DeadLettered == 0) {
			validFor = recountEmptyAfter
		}

		switch {
		case time.Now().Before(counted.restUntil):
		case counted.made != r.DeadLettered:
			grown = append(grown, r)
		case time.Since(counted.at) > validFor:
			aged = append(aged, r)
		}
	}

	c.routes = kept
	byAge := func(a, b Route) int {
		return cmp.Or(kept[a.Name].at.Compare(kept[b.Name].at), cmp.Compare(a.Name, b.Name))
	}

	slices.SortFunc(grown, byAge)
	slices.SortFunc(aged, byAge)
	return append(grown, aged...)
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

// storePeers keeps the last answer of a node that doesn't answer, since its letters still wait.
func (c *letterCounter) storePeers(answers map[string]WaitingLetters) {
	c.mu.Lock()
	defer c.mu.Unlock()

	peers := map[string]peerLetters{}
	maps.Copy(peers, c.peers)
	maps.DeleteFunc(peers, func(_ string, peer peerLetters) bool { return time.Since(peer.at) > keepSilentPeer })
	for node, answer := range answers {
		peers[node] = peerLetters{answer, time.Now()}
	}

	c.peers = peers
}
