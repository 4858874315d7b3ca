package mysqlcdc_test

import (
	"testing"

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
