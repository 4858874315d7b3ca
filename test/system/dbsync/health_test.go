//go:build servers

package dbsync

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak MongoDB_to_MongoDB
func TestHealthSaysWhetherASyncRuns(t *testing.T) {
	forSystems(t, func(t *testing.T, source, target string) {
		a := newTwoWayDatabase(t, source)
		a.fill("t", 1)
		p := namedPair(t, "shop", a, newTwoWayDatabase(t, target))
		await := func(isRunning bool) {
			harness.Eventually(t, patience, func() error {
				health := p.health()
				if p.must(health.Obstacle); health.IsRunning == nil || *health.IsRunning != isRunning || health.LagBytes < 0 && health.Behind == "" {
					return fmt.Errorf("the health is %+v, want running: %t", health, isRunning)
				}

				return nil
			})
		}

		p.drain()
		await(false)
		p.follow()
		await(true)
	}, "PostgreSQL to PostgreSQL", "PostgreSQL to SQLite", "MariaDB to MariaDB", "MySQL to SQLite", "MongoDB to MongoDB")
}

//tier:soak
func TestCommandsNameLostAndUnreadSlots(t *testing.T) {
	t.Parallel()
	mqbctl := newCommand(t)
	p, admin := newRolePair(t, "CREATE TABLE t (id int PRIMARY KEY)")
	sync := func(code int, args ...string) string {
		t.Helper()
		return mqbctl.want(code, append(append([]string{"sync"}, args...), p.SourceURL, p.TargetURL)...)
	}
	awaitIdle := func() {
		admin.inSource("DO $$ BEGIN WHILE EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND active) LOOP PERFORM pg_sleep(0.01); END LOOP; END $$")
	}

	p.drain()
	awaitIdle()
	rehearsed := p.status().Slot
	if status := sync(0, "status"); strings.Contains(status, "pg_drop_replication_slot") {
		t.Errorf("the status advises to drop the sync's own slot:\n%s", status)
	}

	wantText(t, mqbctl.want(4, "sync", "status", fmt.Sprintf("postgres://mqb@127.0.0.1:%d/%s", harness.FreePort(t), path.Base(p.SourceURL)), p.TargetURL), "public.t", "was not checked")
	wantText(t, sync(2, "--max-rate", "20"), "such as 20MB")
	wantText(t, sync(0, "drop", "--target-only"), rehearsed)
	doctor, err := postgres.Login{URL: p.SourceURL}.Slots().Inspect(t.Context(), nil)
	p.must(err)
	for _, output := range []string{fmt.Sprint(doctor.Weaknesses), sync(1, "drop"), sync(0, "--drain"), sync(0, "status")} {
		wantText(t, output, "nobody is reading slot "+rehearsed, "may only be stopped")
	}

	for _, loss := range []string{"DROP PUBLICATION %s", "SELECT pg_drop_replication_slot('%s')"} {
		awaitIdle()
		p.inSource(fmt.Sprintf(loss, p.status().Slot))
		wantText(t, sync(1, "status"), "public.t", "can't continue", "was dropped", "recopy")
		wantText(t, sync(1, "--check"), "was dropped", "recopy")
		p.recopy()
		sync(0, "--check")
		p.drain()
	}

	p.inSource(regexp.MustCompile(`DO .*`).FindString(sync(0, "finish")))
	if left := harness.PostgresValue[int](t, p.SourceURL, "SELECT count(*) FROM pg_publication"); left > 0 {
		t.Errorf("the printed statement has left %d publications", left)
	}
}

func TestATableThatWasJustDroppedHasNoRows(t *testing.T) {
	forSystems(t, func(t *testing.T, source, target string) {
		p := namedPair(t, "shop", newTwoWayDatabase(t, source), newTwoWayDatabase(t, target))
		p.must(p.with(func(s *replica.Sync) error {
			_, schema, err := s.Source.Identify(t.Context())
			p.must(err)

			hasRows, err := s.Source.(db.Inspector).HasRows(t.Context(), db.Name{Schema: schema, Table: "dropped"})
			if hasRows {
				t.Error("it has rows")
			}

			return err
		}))
	}, "PostgreSQL to SQLite", "MariaDB to SQLite")
}
