//go:build servers

package mongodb_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/mongodb"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/oldanswers"
)

func TestAPrimaryWithoutItsMajorityCostsOnlyRetries(t *testing.T) {
	t.Parallel()
	trio := harness.StartMongoTrio(t)
	openWeak := func(url string) *mongodb.Store {
		store := open(t, url+"&readPreference=secondaryPreferred&readConcernLevel=local&w=1")
		t.Cleanup(func() { _ = store.Close() })
		return store
	}

	// A member names no replica set while it starts.
	early := openWeak("mongodb://" + trio.Primary() + "/db?directConnection=true")
	trio.Initiate(t)
	old := openWeak(trio.URLAt(trio.Primary(), "db"))
	oldanswers.Begin(t, old)

	trio.Depose(t)
	current := oldanswers.Advance(t, openWeak(trio.URLAt(trio.Primary(), "db")))
	t.Run("opened before the set began", func(t *testing.T) { oldanswers.WantRetries(t, early, current) })
	t.Run("opened later", func(t *testing.T) { oldanswers.WantRetries(t, old, current) })

	trio.Rejoin(t)
	oldanswers.WantIntact(t, openWeak(trio.URL("db")), current)
	oldanswers.WantReadOnly(t, old, cause.Of)
}

// The server sends 101 documents with its first reply.
func TestAConfirmedListMayTakeSeveralReplies(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	store := open(t, server.URL(server.NewDatabase(t).Name()))
	defer store.Close()

	const count = 110
	for i := range count {
		if err := store.Swap(t.Context(), fmt.Sprint("c/r/1/", i, "/out"), 0, checkpoint.Record{V: 1, Version: 1}); err != nil {
			t.Fatal(err)
		}
	}

	if entries, err := store.List(t.Context(), "c/r/"); err != nil || len(entries) != count {
		t.Errorf("got %d records, %v; want %d", len(entries), err, count)
	}
}
