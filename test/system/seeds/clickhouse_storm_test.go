//go:build servers

package seeds

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// strikesVariable sets the number of kills and freezes (make soak).
const strikesVariable = "MQB_CLICKHOUSE_STRIKES"

// The first strike hits the copy. A frozen owner wakes up with an old batch when its rows have changed again.
var clickHouseStrikes = []string{"keyed.answered=kill", "keyed.before-send=stop", "commit.before-write=kill", "keyed.answered=stop"}

// replicaStorm copies a table of PostgreSQL into ClickHouse on the nodes b and c. Node a coordinates.
type replicaStorm struct {
	t      *testing.T
	fleet  *fleet.Fleet
	house  *harness.ClickHouseServer
	shop   string
	orders string // the directory of strikes to come
	rounds int
}

func TestChangesReachClickHouseOnceThroughKillsAndFreezes(t *testing.T) {
	t.Parallel()
	strikes := 2
	if text := os.Getenv(strikesVariable); text != "" {
		var err error
		strikes, err = strconv.Atoi(text)
		fleettest.Must(t, err)
	}

	s := newReplicaStorm(t)
	for i := range strikes {
		fleettest.Write(t, s.orders, clickHouseStrikes[i%len(clickHouseStrikes)], "")
		if i == 0 {
			s.apply()
		}

		victim := s.awaitVictim(i > 0)
		s.change()
		s.await(s.compareTables)

		if strings.HasSuffix(clickHouseStrikes[i%len(clickHouseStrikes)], "=stop") {
			s.fleet.Thaw(victim)
		} else {
			<-s.fleet.Exited(victim)
			fleettest.Must(t, s.fleet.Start(victim))
		}

		s.await(func() error { return s.fleet.Active(t.Context(), 3) })
		fleettest.Must(t, s.compareTables())
	}

	t.Logf("%d strikes, %d rounds of changes: %s rows were inserted, and FINAL has the %s of the source", strikes, s.rounds,
		s.house.Query(t, "SELECT count() FROM replica"), s.house.Query(t, "SELECT count() FROM replica FINAL"))
}

func newReplicaStorm(t *testing.T) *replicaStorm {
	s := &replicaStorm{t: t, house: harness.ClickHouse(t), shop: harness.Postgres(t).NewDatabase(t), orders: t.TempDir()}
	s.house.Query(t, "DROP TABLE IF EXISTS replica")
	s.house.Query(t, readText(t, "changes-to-clickhouse.sql"))
	s.house.Query(t, "SYSTEM STOP MERGES replica")
	harness.PostgresExec(t, s.shop, `CREATE TABLE stock (id int PRIMARY KEY, n int); CREATE PUBLICATION stock FOR TABLE stock;
		INSERT INTO stock SELECT i, 0 FROM generate_series(1, 200) i`)

	s.fleet = fleettest.New(t, fleettest.Hooks)
	s.fleet.Args = []string{"--voters", "1"}
	s.fleet.Env = []string{"MQB_HOOK_DIR=" + s.orders, "MQB_HOOK_FILE=" + filepath.Join(s.orders, "struck")}
	for i, name := range []string{"a", "b", "c"} {
		fleettest.Must(t, s.fleet.Start(name))
		s.await(func() error { return s.fleet.Active(t.Context(), i+1) })
	}

	return s
}

func (s *replicaStorm) apply() {
	text := strings.NewReplacer("${SHOP}", s.shop, "${CLICKHOUSE}", s.house.URL()).Replace(readText(s.t, "changes-to-clickhouse.yaml"))
	fleettest.Apply(s.t, s.fleet, text+"  placement: {exclude: [a]}\n")
}

// change updates each row three times in one transaction. It also deletes a row, inserts the last deleted one
// again, and gives a row another key.
func (s *replicaStorm) change() {
	s.rounds++
	harness.PostgresExec(s.t, s.shop, "BEGIN;"+strings.Repeat("UPDATE stock SET n = n + 1;", 3)+fmt.Sprintf(`
		DELETE FROM stock WHERE id = %[1]d; INSERT INTO stock VALUES (%[1]d - 1, 0) ON CONFLICT DO NOTHING;
		UPDATE stock SET id = 1000 + %[1]d WHERE id = (SELECT max(id) FROM stock WHERE id < 1000); COMMIT`, s.rounds))
}

// awaitVictim returns the node that the strike has hit.
func (s *replicaStorm) awaitVictim(needsChanges bool) (victim string) {
	if needsChanges {
		s.change()
	}

	struck := filepath.Join(s.orders, "struck")
	s.await(func() error {
		text, err := os.ReadFile(struck)
		for _, name := range []string{"b", "c"} {
			if strings.HasSuffix(string(text), " "+strconv.Itoa(s.fleet.Pid(name))+"\n") {
				victim = name
				return os.Remove(struck)
			}
		}

		return errors.Join(err, fmt.Errorf("struck: %q", text))
	})
	return victim
}

func (s *replicaStorm) compareTables() error {
	want := harness.PostgresValue[string](s.t, s.shop, `SELECT string_agg(id || ',' || n, E'\n' ORDER BY id) FROM stock`)
	if got := s.house.Query(s.t, "SELECT id, n FROM replica FINAL ORDER BY id FORMAT CSV"); got != want {
		return fmt.Errorf("ClickHouse has %.200q, and PostgreSQL %.200q", got, want)
	}

	return nil
}

func (s *replicaStorm) await(check func() error) {
	s.t.Helper()
	fleettest.Must(s.t, fleet.Eventually(s.t.Context(), 2*time.Minute, check))
}
