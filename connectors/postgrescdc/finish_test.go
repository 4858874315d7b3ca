//go:build servers

package postgrescdc_test

import (
	"context"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func TestFinishSucceedsOnlyIfTheSlotHasMoved(t *testing.T) {
	const slot = " FROM pg_replication_slots WHERE database = current_database()"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for _, isCut := range []bool{false, true} {
		db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
		reader := mustOpen(t, db.newSource(t, ""), message.Position{})
		before := harness.PostgresValue[string](t, db.url, "SELECT pg_current_wal_lsn()::text")
		db.insert(t, 0, 10)
		_, end := readChanges(t, reader, 10)
		if isCut {
			db.exec(t, "SELECT pg_terminate_backend(active_pid, 30000)"+slot)
		}

		db.insert(t, 10, 20_000)    // these stay unread, as in a copy with a limit
		_ = reader.Settle(ctx, end) // it may not notice the cut
		err := connectors.Finish(ctx, reader)
		hasMoved := harness.PostgresValue[bool](t, db.url, "SELECT confirmed_flush_lsn > '"+before+"'"+slot)
		if (err != nil) != isCut || hasMoved == isCut {
			t.Errorf("cut: %v, moved: %v, error: %v", isCut, hasMoved, err)
		}
	}
}
