//go:build servers

package mysqlcdc_test

import (
	"testing"

	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func TestVersionsRiseWithEachChange(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)")
		runs.NewPartition(t).CheckVersions(db.newSource(t, ", consume: capture_all"), func() int {
			const update = "UPDATE t SET v = v + 1;"
			db.exec(t, "BEGIN;"+update+update+update+"COMMIT; FLUSH BINARY LOGS; BEGIN;"+update+update+"COMMIT")
			return 5
		})
	})
}

// A run has written a row and crashed before it stored a position. The row is deleted before the next copy.
func TestAnOutputWithVersionsGetsTheDeleteOfARowThatWasCopiedOnce(t *testing.T) {
	db := newDatabase(t, harness.MariaDB(t), "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
	source := db.newSource(t, ", consume: capture_all")
	p := runs.NewPartition(t)
	p.Claim.Spec = runs.Decode(t, "static: x", `clickhouse: {url: "http://h", table: t}`)
	p.Claim.Spec.RequiredDelivery, p.Claim.Record.Position = route.EffectivelyOnce, startPosition(t, source)
	db.exec(t, "DELETE FROM t WHERE id = 1")

	reader := p.Open(source)
	defer reader.Close()
	wantChanges(t, reader, `t [2] {"id":2}`, `delete t [1] {"id":1}`)
}
