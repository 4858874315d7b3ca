//go:build servers && soak

package pgschema_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func TestOtherVersionsDifferExactlyIfTheirDumpsDo(t *testing.T) {
	for _, versions := range [][2]int{{13, 13}, {13, 18}, {18, 18}} {
		t.Run(fmt.Sprint(versions[0], " to ", versions[1]), func(t *testing.T) { checkMutations(t, versions[0], versions[1]) })
	}
}

func TestThousandsOfTablesAreCompared(t *testing.T) {
	for _, tables := range []int{0, 200, 2000} {
		source := newSide(t, 0, "")
		source.exec(fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP
			EXECUTE format('CREATE TABLE t%%s (id serial PRIMARY KEY, a int UNIQUE, b int DEFAULT 1 CHECK (b > 0), c date, d date, e date, f date, g date)', i); COMMIT; END LOOP; END $$`, tables))
		target := &side{conn: harness.PostgresConnect(t, source.url), t: t}
		target.exec(postgres.SessionSettings)

		began := time.Now()
		if found := source.differences(target); found != "" {
			t.Error(found)
		}

		t.Logf("%d tables: %v", tables, time.Since(began))
	}
}
