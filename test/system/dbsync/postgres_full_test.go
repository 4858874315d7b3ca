//go:build servers

package dbsync

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/pgschema"
)

func TestFullSchemaHasEachKindOfObject(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, pgschema.Application+`GRANT USAGE ON SCHEMA public TO pg_monitor; REVOKE UPDATE, DELETE ON events FROM @app;
		CREATE TABLE subscriptions_to_the_comments_of_a_page (time_of_the_latest_notification_sent int PRIMARY KEY, time_of_the_latest_notification_read int NOT NULL);
		RESET ROLE; ALTER TABLE orders OWNER TO @staff`)
	if problems := m.problems(); slices.ContainsFunc(problems, func(problem db.Problem) bool {
		return !problem.IsWarning || strings.Contains(problem.What, "not synced")
	}) {
		t.Errorf("the check has found %v", problems)
	}

	m.sync()
	const filesSQL = "SELECT ARRAY[pg_relation_filenode('orders'), pg_relation_filenode('orders_pkey')]::text"
	files := harness.PostgresValue[string](t, m.TargetURL, filesSQL)

	// The triggers are there by now, and must not see the next rows.
	m.interrupt(func(statement string) bool { return strings.HasPrefix(statement, `CREATE TRIGGER "watch"`) })
	m.migrate("UPDATE customers SET name = 'cy'; INSERT INTO orders (customer, total) VALUES (1, 3); INSERT INTO locks VALUES ('hourly'); REFRESH MATERIALIZED VIEW totals; RESET ROLE; DELETE FROM events")
	m.finish()

	m.wantInTarget(filesSQL, files)
	m.require(m.comparePostgres("totals"))
	for _, step := range m.steps[slices.Index(m.steps, ""):] {
		if strings.Contains(step, "CREATE TABLE") || strings.Contains(step, "INDEX") || strings.Contains(step, "VIEW") {
			t.Errorf("applications have waited for %s", step)
		}
	}
}

//tier:soak
func TestFullSchemaWithASuperuser(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, pgschema.Application+"ALTER TABLE events ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; RESET ROLE;"+pgschema.Administrator)
	m.Config = m.admin.Config
	m.sync()
	m.finish()

	if steps := strings.Join(m.steps, "\n"); strings.Contains(steps, "hidden") {
		t.Error("the steps show the password of a user mapping")
	}
}

const extensionWithRows = `CREATE EXTENSION citext; CREATE TABLE jobs (id serial PRIMARY KEY); ALTER TABLE jobs OWNER TO @app; INSERT INTO jobs VALUES (0);
	ALTER EXTENSION citext ADD TABLE jobs; ALTER EXTENSION citext ADD SEQUENCE jobs_id_seq;
	UPDATE pg_extension SET extconfig = '{jobs,jobs_id_seq}'::regclass[]::oid[], extcondition = ARRAY['WHERE id > 0', ''] WHERE extname = 'citext';`

//tier:soak
func TestFullSchemaCopiesTheRowsOfExtensions(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, "CREATE TABLE items (id int PRIMARY KEY)")
	extension := m.roles.Replace(extensionWithRows)
	m.admin.inSource(extension + "INSERT INTO jobs DEFAULT VALUES")
	m.admin.inTarget(extension)

	m.sync()
	m.finish()
	m.require(m.comparePostgres("jobs"))
}

//tier:soak
func TestFullSchemaNamesWhatIsMissingBeforeTheCopy(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, `CREATE TABLE items (id int PRIMARY KEY); SELECT lo_create(7); RESET ROLE; CREATE EXTENSION pgrowlocks;
		CREATE UNLOGGED TABLE cache (id int); ALTER TABLE cache OWNER TO @app;
		CREATE ROLE @guest LOGIN; CREATE VIEW shown AS TABLE items; ALTER VIEW shown OWNER TO @guest;
		CREATE FUNCTION notice() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'; ALTER FUNCTION notice OWNER TO @app; CREATE EVENT TRIGGER on_drop ON sql_drop EXECUTE FUNCTION notice()`)
	m.inTarget("CREATE TABLE cache (id int)")
	wantErrorWith(t, m.tryDrain(), m.roles.Replace("@guest"), "pgrowlocks", "public.cache of the target is not the sync's")
	m.inTarget("DROP TABLE cache")
	m.wantInTarget("SELECT to_regclass('items')", "NULL")

	m.admin.inTarget(m.roles.Replace("GRANT CREATE ON SCHEMA public TO @mqb; ALTER DATABASE " + harness.PostgresValue[string](t, m.TargetURL, "SELECT current_database()") + " OWNER TO CURRENT_USER"))
	problems := m.problems()
	wantText(t, fmt.Sprint(problems), " LOGIN;", "large objects", "event trigger on_drop needs a superuser")
	for _, problem := range problems {
		if !problem.IsWarning {
			m.admin.inTarget(problem.Fix)
		}
	}

	m.Schemas, m.Selection.ExcludedColumns = map[string]string{"public": "other"}, []string{"items.name"}
	wantText(t, fmt.Sprint(m.problems()), "can't rename schemas", "can't leave out columns")

	m.Schemas, m.Selection.ExcludedColumns = nil, nil
	m.admin.inSource("SELECT lo_unlink(7); DROP EVENT TRIGGER on_drop")
	m.admin.inTarget(m.roles.Replace("REVOKE ALL ON SCHEMA public FROM @mqb"))
	m.sync()
	m.finish()
}

//tier:soak
func TestFullSchemaKeepsWhatTheUserHasAdded(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, `CREATE TABLE items (id int PRIMARY KEY, old int, name text); CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY HASH (id);
		RESET ROLE; CREATE TABLE secrets (id int PRIMARY KEY); CREATE VIEW leaks AS TABLE secrets`)
	m.Selection.ExcludedTables = []string{"secrets"}
	m.sync()
	m.inTarget("CREATE VIEW report AS SELECT old FROM items; CREATE INDEX by_name ON items (name); ALTER TABLE parts ADD remark text; CREATE TABLE mine ()")
	m.migrate("ALTER TABLE items DROP old")
	m.inTarget("CREATE SCHEMA drafts; CREATE TYPE grade AS ENUM (); GRANT SELECT ON items TO pg_monitor")

	m.wantListed("schema drafts", "type public.grade", "pg_monitor", "view public.report", "index public.by_name", "column public.items.old", "column public.parts.remark", "partition key", "table public.mine")
	m.inTarget("DROP VIEW report; DROP INDEX by_name; ALTER TABLE parts DROP remark; DROP TABLE mine; DROP SCHEMA drafts; DROP TYPE grade; REVOKE ALL ON items FROM pg_monitor")
	m.finish("--exclude-table", "secrets|leaks")
}
