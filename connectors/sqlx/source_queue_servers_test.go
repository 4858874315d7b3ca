//go:build servers

package sqlx_test

import (
	"fmt"
	"log/slog"
	"sort"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestQueueTableGivesEachRowToOneConsumer(t *testing.T) {
	for _, name := range databaseNames {
		db := newQueueTable(t, name)
		for _, deletes := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, delete_after_read: %v", name, deletes), func(t *testing.T) {
				db.exec(t, "DELETE FROM jobs")
				db.enqueue(t, 0, 300)
				source := newSource(t, db.url, fmt.Sprintf("table: jobs, delete_after_read: %v", deletes))
				open := func(epoch uint64) connectors.Reader {
					reader, err := source.Open(t.Context(), connectors.Claim{
						Epoch: epoch, Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
						Spec: &route.Spec{Name: "orders", BatchSize: 256, MaxRecordBytes: 1 << 20, ExitOnEmpty: true},
					})
					if err != nil {
						t.Fatal(err)
					}

					return reader
				}
				var got []string
				read := func(reader connectors.Reader, settle bool) (n int) {
					batch, err := reader.Read(t.Context())
					if err != nil {
						t.Fatal(err)
					}

					if settle {
						for i := range batch.Len() {
							got = append(got, string(batch.Payload(i)))
						}

						if err := reader.Settle(t.Context(), batch.End); err != nil {
							t.Fatal(err)
						}
					}

					return batch.Len()
				}

				first, second := open(1), open(2)
				taken := read(first, true)
				read(second, false)
				_ = second.Close() // its rows return
				third := open(3)
				for len(got) < 300 {
					read(third, true)
				}

				_, _ = first.Close(), third.Close()
				sort.Strings(got)
				for i := range got[1:] {
					if got[i] == got[i+1] {
						t.Fatalf("%.10s came twice (the first consumer had %d)", got[i], taken)
					}
				}

				left := 0
				if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM jobs").Scan(&left); err != nil || (left == 0) != deletes {
					t.Errorf("%d rows are left: %v", left, err)
				}
			})
		}
	}
}
