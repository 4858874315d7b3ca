package state_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// stores returns the URL of a new store of each kind.
func stores(t *testing.T) map[string]func(t *testing.T) string {
	return map[string]func(t *testing.T) string{
		"memory":   func(*testing.T) string { return "memory://" + rand.Text() },
		"sled":     func(t *testing.T) string { return "sled://" + t.TempDir() + "/keys?durable=true" },
		"sqlite":   func(t *testing.T) string { return "sqlite://" + t.TempDir() + "/keys.db" },
		"postgres": func(t *testing.T) string { return harness.Postgres(t).NewDatabase(t) },
		"mariadb":  func(t *testing.T) string { s := harness.MariaDB(t); return s.URL(s.NewDatabase(t)) },
		"redis":    func(t *testing.T) string { return harness.Redis(t).URL() + "/0/" + rand.Text() },
		"mongodb":  func(t *testing.T) string { s := harness.Mongo(t); return s.URL(s.NewDatabase(t).Name()) },
	}
}

func open(t *testing.T, url string) state.Store {
	t.Helper()
	s, err := state.Open(t.Context(), url, state.Options{Table: "mqb_state \"x`"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestStore(t *testing.T) {
	harness.LocalCases(t, "memory|sled|sqlite")
	for kind, newURL := range stores(t) {
		harness.RunCase(t, kind, func(t *testing.T) {
			t.Parallel()
			url := newURL(t)
			s, other := open(t, url), open(t, url)
			values := map[string]state.Value{}
			for i := range 1200 {
				values[state.Key("k", fmt.Sprintf("it's %d \x00\xff", i))] = state.Value{Data: []byte(`{"a":"ä'"}`)}
			}

			if err := s.Save(t.Context(), values, time.Hour); err != nil {
				t.Fatal(err)
			}

			// Another process was faster: neither a new nor a known value is overwritten.
			if err := other.Save(t.Context(), values, time.Hour); !errors.Is(err, state.ErrConflict) {
				t.Fatalf("overwrote new values: %v", err)
			}

			key := state.Key("k", "it's 7 \x00\xff")
			loaded, err := other.Load(t.Context(), []string{key, "k:none"})
			if err != nil || string(loaded[key].Data) != `{"a":"ä'"}` || loaded[key].Version != 1 || loaded["k:none"].Data != nil {
				t.Fatalf("got %v, %v", loaded, err)
			}

			change := map[string]state.Value{key: {Data: []byte("2"), Version: 1}}
			if err := s.Save(t.Context(), change, 0); err != nil {
				t.Fatal(err)
			}

			if err := other.Save(t.Context(), change, 0); !errors.Is(err, state.ErrConflict) {
				t.Fatalf("overwrote a changed value: %v", err)
			}
		})
	}
}

// A batch has no keys if none of its messages can be counted.
func TestLoadOfNoKeysIsEmpty(t *testing.T) {
	harness.LocalCases(t, "memory|sled|sqlite")
	for kind, newURL := range stores(t) {
		harness.RunCase(t, kind, func(t *testing.T) {
			t.Parallel()
			if values, err := open(t, newURL(t)).Load(t.Context(), nil); err != nil || len(values) > 0 {
				t.Fatalf("got %v, %v", values, err)
			}
		})
	}
}

func TestValuesExpire(t *testing.T) {
	harness.LocalCases(t, "memory|sled|sqlite")
	for kind, newURL := range stores(t) {
		harness.RunCase(t, kind, func(t *testing.T) {
			t.Parallel()
			s := open(t, newURL(t))
			if err := s.Save(t.Context(), map[string]state.Value{"k:a": {Data: []byte("1")}}, time.Second); err != nil {
				t.Fatal(err)
			}

			var loaded map[string]state.Value
			harness.Eventually(t, time.Minute, func() error {
				var err error
				if loaded, err = s.Load(t.Context(), []string{"k:a"}); err == nil && loaded["k:a"].Data != nil {
					err = errors.New("still there")
				}

				return err
			})
			if err := s.Save(t.Context(), map[string]state.Value{"k:a": {Data: []byte("2"), Version: loaded["k:a"].Version}}, time.Hour); err != nil {
				t.Fatalf("an expired value can't be replaced: %v", err)
			}
		})
	}
}

// Hazard: two processes that count in the same states lose updates, or wait for each other.
func TestConcurrentChangesAreNotLost(t *testing.T) {
	harness.LocalCases(t, "memory|sled|sqlite")
	for kind, newURL := range stores(t) {
		harness.RunCase(t, kind, func(t *testing.T) {
			t.Parallel()
			url, keys := newURL(t), []string{"a", "b", "c"}
			if kind == "mongodb" {
				keys = keys[:1] // it doesn't save several values as one
			}

			const workers, rounds = 4, 10
			var wg sync.WaitGroup
			for n := range workers {
				s, own := open(t, url), slices.Clone(keys)
				if n%2 == 1 {
					slices.Reverse(own)
				}

				wg.Go(func() {
					for done := 0; done < rounds; {
						loaded, err := s.Load(t.Context(), own)
						if err != nil {
							t.Error(err)
							return
						}

						for _, key := range own {
							loaded[key] = state.Value{Data: append([]byte("1"), loaded[key].Data...), Version: loaded[key].Version}
						}

						switch err := s.Save(t.Context(), loaded, 0); {
						case err == nil:
							done++
						case !errors.Is(err, state.ErrConflict):
							t.Error(err)
							return
						}
					}
				})
			}

			wg.Wait()
			loaded, err := open(t, url).Load(t.Context(), keys)
			for _, key := range keys {
				if len(loaded[key].Data) != workers*rounds {
					t.Errorf("%s: %d of %d changes, %v", key, len(loaded[key].Data), workers*rounds, err)
				}
			}
		})
	}
}
