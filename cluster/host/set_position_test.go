package host_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/test/harness"
)

// An idle run commits nothing, so it never learns from its record that it is fenced.
func TestIdlePartitionFollowsANewPosition(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out.db")
	must(t, os.WriteFile(in, []byte("1\n2\n"), 0o600))
	harness.SQLiteExec(t, out, "PRAGMA journal_mode = WAL; CREATE TABLE t (n)")
	wantRows := func(want string) {
		t.Helper()
		harness.Eventually(t, 30*time.Second, func() error {
			if got := harness.SQLiteValue[string](t, out, "SELECT coalesce(group_concat(n), '') FROM t"); got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}

			return nil
		})
	}

	registry := connectors.NewRegistry([]connectors.Type{file.Type(), sqlx.Type()}, nil)
	node := start(t, host.Config{Registry: registry, DataDir: t.TempDir()})
	_, err := node.Apply(t.Context(), fmt.Appendf(nil, `routes: {r: {input: {file: {path: %q, format: raw}},
  output: {sqlx: {url: "sqlite://%s", table: t, insert_query: "INSERT INTO t VALUES (${payload})"}}}}`, in, out), catalog.ApplyOptions{})
	must(t, err)
	wantRows("1,2")

	records, _, err := node.Catalog().Checkpoints(t.Context(), "r")
	must(t, err)
	_, _, err = node.Catalog().SetPosition(t.Context(), "r", records[0].Partition, "1", false)
	must(t, err)
	wantRows("1,2,2")

	_, err = node.Catalog().Reset(t.Context(), "r", records[0].Partition)
	must(t, err)
	wantRows("1,2,2,1,2")
}
