package state

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// defaultMemoryKeys bounds a store in memory unless its URL says max_keys.
const defaultMemoryKeys = 1_000_000

// memoryStores are the stores in the memory of a node, by name. They outlive the routes that use them, so that
// a route can restart. Their size is bounded.
type memoryStores struct {
	sync.Mutex
	stores map[string]*memoryStore
}

var nodeMemories = connectors.Scoped[memoryStores]{New: func() *memoryStores { return &memoryStores{stores: map[string]*memoryStore{}} }}

type memoryStore struct {
	created time.Time

	mu      sync.Mutex
	values  memoryTable
	maxKeys int
}

// openMemory opens memory://name?max_keys=N. All routes of a node that use the name share the store.
func openMemory(scope *connectors.Scope, rest, name string) (Store, error) {
	own, query, _ := strings.Cut(rest, "?")
	name = cmp.Or(own, name)

	most := defaultMemoryKeys
	parameters, err := url.ParseQuery(query)
	if text := parameters.Get("max_keys"); err == nil && text != "" {
		most, err = strconv.Atoi(text)
	}

	if err != nil || most < 1 {
		return nil, fmt.Errorf("memory://%s: max_keys must be a number above 0", name)
	}

	memories := nodeMemories.In(scope)
	memories.Lock()
	defer memories.Unlock()
	store := memories.stores[name]
	if store == nil {
		store = &memoryStore{created: time.Now()}
		memories.stores[name] = store
	}

	store.mu.Lock()
	defer store.mu.Unlock()
	store.maxKeys = most
	store.values.trim(most)
	return store, nil
}

// Load implements Store. It doesn't renew the values, so the oldest ones are evicted first.
func (s *memoryStore) Load(_ context.Context, keys []string) (map[string]Value, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, now := make(map[string]Value, len(keys)), time.Since(s.created)
	for _, key := range keys {
		held, _ := s.values.get(digestOf(key))
		if held.expires != 0 && now >= held.expires {
			held.Data = nil
		}

		out[key] = held.Value
	}

	return out, nil
}

// Save implements Store.
func (s *memoryStore) Save(_ context.Context, values map[string]Value, ttl time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, value := range values {
		if held, ok := s.values.get(digestOf(key)); ok && held.Version != value.Version {
			return ErrConflict
		}
	}

	var expires time.Duration
	if ttl > 0 {
		expires = time.Since(s.created) + min(ttl, math.MaxInt64/2)
	}

	for key, value := range values {
		value.Version++
		s.values.put(digestOf(key), memoryValue{Value: value, expires: expires})
	}

	s.values.trim(s.maxKeys)
	return nil
}

// Close keeps the values for the next run.
func (*memoryStore) Close() error { return nil }
