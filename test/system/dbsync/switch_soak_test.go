//go:build servers && soak

package dbsync

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/pgschema"
)

func TestSwitchKeepsEachKindOfObjectBetweenVersions(t *testing.T) {
	mqbctl, m := newCommand(t), newFullMove(t, pgschema.Application)
	t.Setenv("PATH", filepath.Dir(m.newest.Program("pg_dump"))+":"+os.Getenv("PATH"))
	syncs, admins := [2]string{m.SourceURL, m.TargetURL}, [2]string{m.admin.SourceURL, m.admin.TargetURL}
	for _, url := range admins {
		harness.PostgresExec(t, url, m.roles.Replace("ALTER ROLE @mqb SET session_replication_role = replica"))
	}

	before := m.definitions(admins[0])
	m.sync()

	for round, flags := range [][]string{{"--reverse"}, {"--reverse"}, {"--reverse"}, nil} {
		from, to := round%2, 1-round%2
		harness.PostgresExec(t, admins[from], `INSERT INTO customers (mail) VALUES (random()::text); UPDATE customers SET name = mail; INSERT INTO orders (customer) VALUES (lastval());
			DELETE FROM customers WHERE id = (SELECT min(id) FROM customers); UPDATE events SET what = what || '!'; INSERT INTO locks VALUES (random())`)
		output := mqbctl.want(0, switchArgs(syncs[from], syncs[to], flags...)...)
		t.Log(output[max(0, len(output)-1500):])
		m.wantSameLines(m.contents(admins[to], nil), m.contents(admins[from], nil))
	}

	m.wantSameLines(m.definitions(admins[0]), before)
}

func TestSwitchSurvivesAKillAtEachStep(t *testing.T) {
	t.Parallel()
	switchKilledAt(t, newMove(t, newHookedCommand(t)),
		"sync.after-step", "switch.after-install", "switch.after-raise", "switch.after-seal", "switch.after-decision", "switch.after-seed", "switch.after-ready")
}

func TestSwitchSurvivesAFreezeBeyondItsPause(t *testing.T) {
	t.Parallel()
	m := newMove(t, newHookedCommand(t))
	load := startWriters(t, m.admin.SourceURL)
	expired := m.freezeAt("switch.after-raise", switchArgs(m.old, m.new, "--max-pause", "20s"))
	load.moveTo(m.admin.SourceURL)

	m.want(0, switchArgs(m.old, m.new)...)
	wantFailure(t, expired, "taken the sync over")
	wantFenced(t, m.admin.SourceURL, true)
	load.wantEachOnce(m.admin.TargetURL)
}
