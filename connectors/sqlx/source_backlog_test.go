//go:build servers

package sqlx_test

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// The first range is read to its end. The second gets a row between two measurements, and is read up to that row.
func TestLagOfARangeIsTheAgeOfItsOldestUnreadRow(t *testing.T) {
	onServers(t, func(t *testing.T, _ string, db *inputDatabase) {
		db.exec(t, "CREATE TABLE t (n int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2), (3), (4), (5), (6), (7), (8), (9)")
		in := newSplitInput(t, db.readerURL, "table: t, cursor_column: n, partitions: 2")
		ranges := in.split()
		_, firstEnd := in.read(ranges[0], message.Position{}, allBatches)
		_, secondEnd := in.read(ranges[1], message.Position{}, allBatches)
		measure := func(second message.Position) (since time.Time) {
			t.Helper()
			var backlogs []connectors.Backlog
			harness.Eventually(t, 2*time.Minute, func() (err error) { // it rests between measurements
				from := []connectors.Committed{{Partition: ranges[0], Position: firstEnd}, {Partition: ranges[1], Position: second}}
				backlogs, err = in.Source.(connectors.Backlogger).Backlogs(t.Context(), from)
				return err
			})
			if backlogs[0] != (connectors.Backlog{}) || backlogs[1].Count != -1 || backlogs[1].Since.IsZero() {
				t.Fatalf("want only the second range behind: %+v", backlogs)
			}

			return backlogs[1].Since
		}

		oldest := measure(message.Position{})
		inserted := time.Now()
		db.exec(t, "INSERT INTO t VALUES (10)")
		if since := measure(message.Position{}); !since.Equal(oldest) {
			t.Errorf("a new row moved the oldest from %s to %s", oldest, since)
		}

		if since := measure(secondEnd); since.Before(inserted) {
			t.Errorf("only the row of %s waits, but the lag begins at %s", inserted, since)
		}
	})
}
