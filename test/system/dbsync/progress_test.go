//go:build servers

package dbsync

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/dbsync"
	"github.com/mqbridge/mqb/connectors/memory"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

// startCluster returns clients of the nodes one and two.
func startCluster(t *testing.T) (clients []*client.Client) {
	t.Helper()
	access := client.Access{TokenFile: filepath.Join(t.TempDir(), "token")}
	if err := os.WriteFile(access.TokenFile, []byte(strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	var join []string
	for _, name := range []string{"one", "two"} {
		node, err := host.Start(t.Context(), host.Config{
			Name: name, Listen: "127.0.0.1:0", Join: join, DataDir: t.TempDir(), Access: access, LeaseTTL: patience / 4, Log: slog.New(slog.DiscardHandler),
			Registry: connectors.NewRegistry([]connectors.Type{dbsync.Type(), memory.Type()}, nil),
		})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = node.Close() })
		c, err := client.New(node.Address(), access)
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(c.Close)
		join, clients = []string{node.Address()}, append(clients, c)
	}

	return clients
}

//tier:soak
func TestEachNodeTellsTheProgressOfAPostgresSync(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 500); ANALYZE t")
	nodes := startCluster(t)
	apply := func(isEnabled bool) {
		t.Helper()
		text := fmt.Sprintf("r: {enabled: %t, input: {sync: {url: %q}}, output: {sync: {url: %q}}}\nother: {input: {memory: a}, output: {memory: b}}",
			isEnabled, p.SourceURL, p.TargetURL)
		if result, err := nodes[0].Apply(t.Context(), api.File{Text: text}, "keep", false); err != nil || result.Routes[0].Error != nil || result.Routes[1].Error != nil {
			t.Fatalf("%v: %+v", err, result)
		}
	}
	await := func(tables string) {
		t.Helper()
		for _, node := range nodes {
			harness.Eventually(t, patience, func() error {
				got, err := node.SyncProgress(t.Context(), "r")
				if hasSlot := tables != "[]"; err != nil || fmt.Sprint(got.Tables) != tables || strings.HasPrefix(got.Slot, "mqb_") != hasSlot || got.SlotBytes >= 0 != hasSlot {
					return fmt.Errorf("%v: %+v, want %s", err, got, tables)
				}

				return nil
			})
		}
	}

	apply(false)
	await("[]")

	// A run outside of the cluster waits after the rows are copied.
	thaw, done := make(chan struct{}), make(chan error, 1)
	resume := sync.OnceFunc(func() { close(thaw) })
	defer resume()
	go func() {
		done <- p.run(t.Context(), replica.Job{Drains: true, OnCommit: func(rows int64, _ db.Position) {
			if rows > 0 {
				<-thaw
			}
		}})
	}()

	await("[{public.t indexing 500 500    <nil>}]")
	if resume(); <-done != nil {
		t.Fatal("the copy has failed")
	}

	apply(true)
	p.inSource("INSERT INTO t VALUES (501)")
	await("[{public.t following -1 -1    <nil>}]")
	harness.Eventually(t, patience, func() error {
		if got, err := nodes[1].Steps(t.Context(), "r"); err != nil || len(got.Steps) != 2 || got.Steps[0].In != 1 || got.Steps[1].Out != 1 {
			return fmt.Errorf("%v: %+v", err, got)
		}

		return nil
	})
	await("[{public.t following -1 -1    <nil>}]") // one of the nodes asks the owner

	if routes, err := nodes[1].Routes(t.Context()); err != nil || routes.Routes[0].IsSync || !routes.Routes[1].IsSync {
		t.Errorf("%v: %+v", err, routes)
	}

	_, err := nodes[1].SyncProgress(t.Context(), "other")
	wantErrorWith(t, err, "it is not a sync")
}
