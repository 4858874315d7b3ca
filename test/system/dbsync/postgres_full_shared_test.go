//go:build servers

package dbsync

import (
	"errors"
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/internal/replica/finish"
)

// wantListed expects a handover that is refused before its first step.
func (m *fullMove) wantListed(parts ...string) {
	m.t.Helper()
	err := m.tryFinish(afterEarlySteps)
	failure, ok := errors.AsType[*finish.SchemaError](err)
	if !ok {
		m.t.Fatalf("got %v after %q, want a list of differences", err, m.steps)
	}

	wantText(m.t, fmt.Sprint(failure.Mismatches), parts...)
}

//tier:soak
func TestFullSchemaKeepsTablesThatHaveLeftTheSync(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, "CREATE TABLE items (id int PRIMARY KEY); CREATE TABLE archive AS SELECT 1 AS id; CREATE TABLE taken (id int PRIMARY KEY); CREATE TABLE gone (id int)")
	m.sync()
	m.Selection.Tables = []string{"items", "taken", "gone"}
	m.migrate("DROP TABLE archive, taken, gone")
	m.sync()

	other := newPostgresPair(t, "CREATE TABLE taken (id int PRIMARY KEY)")
	other.TargetURL, other.Name = m.TargetURL, "other"
	other.drain()

	m.require(m.tryFinish(nil))
	m.wantInTarget("SELECT concat_ws(' ', to_regclass('archive'), to_regclass('taken'), to_regclass('gone'))", "archive taken")
}

//tier:soak
func TestFullSchemaSparesWhatOtherTablesOfTheTargetUse(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, `CREATE DOMAIN small AS int CHECK (VALUE < 9); CREATE TABLE lists (id int PRIMARY KEY, items small[]);
		CREATE TABLE kinds (id int PRIMARY KEY); CREATE TABLE parts (id int PRIMARY KEY REFERENCES kinds) PARTITION BY HASH (id)`)
	m.Selection.Tables = []string{"lists", "parts"}
	m.sync()
	m.inTarget("CREATE TABLE kinds (id int PRIMARY KEY, size small); ALTER TABLE parts ADD FOREIGN KEY (id) REFERENCES kinds")
	m.wantListed("uses type public.small", "uses column public.parts.id")
}

//tier:soak
func TestFullSchemaReplacesOnlySelectedEmptyTables(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, "CREATE TABLE items (id int PRIMARY KEY); CREATE UNLOGGED TABLE cache (id int)")
	extension := m.roles.Replace(extensionWithRows)
	m.admin.inSource(extension + "INSERT INTO jobs DEFAULT VALUES")
	m.admin.inTarget(extension + "INSERT INTO jobs VALUES (DEFAULT), (DEFAULT)")
	m.inTarget("CREATE UNLOGGED TABLE cache AS SELECT 1 AS id")
	wantText(t, fmt.Sprint(m.problems()), "content of table public.cache", "content of table public.jobs")

	m.Selection.Tables = []string{"items"}
	m.sync()
	m.require(m.tryFinish(nil))
	m.wantInTarget("SELECT (max(id), nextval('jobs_id_seq')) FROM jobs", "(2,3)")
}
