//go:build servers

package clickhousetarget

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

var databases atomic.Int64

// newTarget returns a target with an empty database.
func newTarget(t *testing.T) *target {
	server, database := harness.ClickHouse(t), fmt.Sprint("sync", databases.Add(1))
	server.Query(t, "CREATE DATABASE "+database)

	created, err := New(db.Options{URL: "clickhouse://" + server.Addr + "/" + database, Sync: "test"})
	if err != nil {
		t.Fatal(err)
	}

	return created.(*target)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	dbtest.Run(t, func(t *testing.T) db.Target { return newTarget(t) })
}
