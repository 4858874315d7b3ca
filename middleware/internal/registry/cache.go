package registry

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

const (
	// A cache has at most so many schemas, with so many bytes of text.
	maxCached      = 2000
	maxCachedBytes = 32 << 20
	// These pace the requests that bad records cause.
	missesPerSecond = 50
	missBurst       = 100
)

// boundedMap forgets the entries that were used least recently. It is not safe for concurrent use.
type boundedMap[K comparable, V any] struct {
	entries *simplelru.LRU[K, sized[V]]
	bytes   int
}

type sized[V any] struct {
	value V
	bytes int
}

func newBoundedMap[K comparable, V any]() *boundedMap[K, V] {
	m := new(boundedMap[K, V])
	m.entries, _ = simplelru.NewLRU(maxCached, func(_ K, old sized[V]) { m.bytes -= old.bytes }) // the size is valid

	return m
}

func (m *boundedMap[K, V]) get(key K) (V, bool) {
	found, ok := m.entries.Get(key)
	return found.value, ok
}

func (m *boundedMap[K, V]) put(key K, value V, bytes int) {
	m.entries.Remove(key)
	m.entries.Add(key, sized[V]{value, bytes})
	for m.bytes += bytes; m.bytes > maxCachedBytes; {
		m.entries.RemoveOldest()
	}
}

// freshness says how recently the registry must have been asked, for each kind of answer.
//
// A producer registers a schema before it uses it. So "not found" is true for a message only if the
// question came after the message was read: an id that was garbage a moment ago may be valid now.
type freshness struct{ found, missing time.Time }

// outcome is what the registry has said.
type outcome struct {
	entry *entry // nil if it is missing
	asked time.Time
}

func (o outcome) meets(wanted freshness) bool {
	if o.entry == nil {
		return !o.asked.Before(wanted.missing)
	}

	return !o.asked.Before(wanted.found)
}

// cache asks each question once for all partitions. It never keeps an outage.
type cache struct {
	// lifetime is the context of requests, so that a run that stops doesn't fail the others.
	lifetime context.Context
	flights  singleflight.Group
	misses   *rate.Limiter

	mu sync.Mutex
	// found and missing are apart, so that garbage doesn't evict schemas.
	found, missing *boundedMap[string, outcome]
}

func newCache(lifetime context.Context) *cache {
	return &cache{
		lifetime: lifetime, misses: rate.NewLimiter(missesPerSecond, missBurst),
		found: newBoundedMap[string, outcome](), missing: newBoundedMap[string, outcome](),
	}
}

type fetchFunc func(ctx context.Context) (*entry, error)

// get returns an entry, errNotFound, or another error of fetch.
func (c *cache) get(ctx context.Context, key string, wanted freshness, fetch fetchFunc) (*entry, error) {
	known, isKnown := c.lookUp(key)
	for !isKnown || !known.meets(wanted) { // a shared request may have begun too early
		select {
		case <-ctx.Done():
			return nil, &fault.Error{Class: fault.Classify(ctx.Err()), Err: ctx.Err()}
		case result := <-c.flights.DoChan(key, func() (any, error) { return c.ask(key, wanted, fetch) }):
			if result.Err != nil {
				return nil, result.Err
			}

			known, isKnown = result.Val.(outcome), true
		}
	}

	if known.entry == nil {
		return nil, errNotFound
	}

	return known.entry, nil
}

func (c *cache) lookUp(key string) (outcome, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.found.get(key); ok {
		return known, true
	}

	return c.missing.get(key)
}

func (c *cache) ask(key string, wanted freshness, fetch fetchFunc) (result outcome, err error) {
	// Nobody supervises this goroutine, and a parser's panic must not end the node.
	defer func() {
		if cause := recover(); cause != nil {
			err = &fault.Error{Class: fault.ClassBug, Err: fmt.Errorf("panic while loading a schema: %v", cause)}
		}
	}()

	known, isKnown := c.lookUp(key)
	if isKnown && known.meets(wanted) {
		return known, nil
	}

	result.asked = time.Now()
	if result.entry, err = fetch(c.lifetime); err != nil && !errors.Is(err, errNotFound) {
		return result, err
	}

	if isKnown || result.entry == nil {
		_ = c.misses.Wait(c.lifetime) // it fails only after Close
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if result.entry == nil {
		c.found.entries.Remove(key)
		c.missing.put(key, result, len(key))
	} else {
		c.missing.entries.Remove(key)
		c.found.put(key, result, len(key)+result.entry.size)
	}

	return result, nil
}
