//go:build servers

package status

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// Watch keeps changes of partitions from the node while hasOldPartitions is set, like a member that lags.
func (l *link) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	in := l.Client.Watch(ctx, prefix, from)
	if prefix != l.w.keys.Partitions() {
		return in
	}

	out := make(chan lease.WatchResponse)
	go func() {
		defer close(out)
		for response := range in {
			if !l.w.hasOldPartitions.Load() {
				_ = wait.Send(ctx, out, response)
			}
		}
	}()

	return out
}

// The input starts at its end. Without its position, it would do so again.
func TestAnAdoptedPartitionWithoutAPositionSkipsNothing(t *testing.T) {
	for name, isViewOld := range map[string]bool{"current view": false, "old view": true} {
		t.Run(name, func(t *testing.T) {
			inFolder(t, func(f *folder) {
				m := &move{folder: f, databases: f.t.TempDir()}
				m.must(os.MkdirAll(filepath.Dir(m.database("db")), 0o700))
				m.start("a")
				m.append(0, "")
				m.applyRoute("r", fmt.Sprintf(`input: {file: {path: "%s", format: raw, mode: subscribe}},
					output: {sqlx: {url: "sqlite://%s?mode=rwc", table: t, auto_create_table: true}}`, m.path(0), m.database("db")))
				m.pass(20 * time.Second)
				m.addLines(0, 1)
				m.wantRows("db", 1, false)

				db := m.open("db")
				defer db.Close()

				_, err := db.ExecContext(m.t.Context(), "DELETE FROM mqb_checkpoints; DELETE FROM t")
				m.must(err)
				m.addLines(0, 1)
				m.wantRows("db", 0, true)

				m.hasOldPartitions.Store(isViewOld)
				adopted, err := m.catalog.Adopt(m.t.Context(), "r", catalog.AdoptOptions{})
				if err != nil || len(adopted) != 1 || adopted[0].Action != "starts at the beginning" {
					m.t.Fatalf("adopted %+v: %v", adopted, err)
				}

				m.wantRows("db", 2, false)
			})
		})
	}
}
