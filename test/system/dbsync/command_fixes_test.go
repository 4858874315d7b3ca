//go:build servers

package dbsync

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// printedFixes returns the indented lines of an output, as a user would copy them.
func printedFixes(output string) []string {
	return regexp.MustCompile(`(?m)^    .*;$`).FindAllString(output, -1)
}

//tier:soak
func TestTheCommandsNameAPartialPostgresTableUntilItIsFixed(t *testing.T) {
	t.Parallel()
	mqbctl := newCommand(t)
	p := newPostgresPair(t, `CREATE TABLE whole (id int PRIMARY KEY); CREATE TABLE "Log" (id int); INSERT INTO "Log" VALUES (1)`)
	sync, status := []string{"sync", p.SourceURL, p.TargetURL, "--drain"}, []string{"sync", "status", p.SourceURL, p.TargetURL}

	wantText(t, mqbctl.want(0, sync...), "caught up; 1 table only partly synced")
	wantText(t, mqbctl.want(0, append(sync, "-o", "json")...), `"unlogged": [`)
	wantText(t, mqbctl.want(0, append(status, "-o", "json")...), `"phase": "partial"`, `"fix": "ALTER TABLE`)
	wantText(t, mqbctl.want(0, "verify", p.SourceURL, p.TargetURL), "in 2 tables: 0 differences")

	report := mqbctl.want(0, status...)
	wantText(t, report, "partial", "warning: public.Log has no usable key")
	p.inSource(`UPDATE "Log" SET id = 2`)
	p.inSource(printedFixes(report)...)

	// Hazard: with a slow source, the first line of progress has what the previous run has stored.
	p.inSource(`CREATE FUNCTION delay() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(1.5); END $$`,
		`CREATE EVENT TRIGGER delay ON ddl_command_start WHEN TAG IN ('ALTER PUBLICATION') EXECUTE FUNCTION delay()`)
	if output := mqbctl.want(0, sync...) + mqbctl.want(0, status...); strings.Contains(output, "partly") || strings.Contains(output, "partial") {
		t.Errorf("after the fix:\n%s", output)
	}

	p.wantInTarget(`SELECT id FROM "Log"`, "2")
}

func TestTheFlagAndTheKeySetTheReplicaIdentityInPostgres(t *testing.T) {
	t.Parallel()
	mqbctl := newCommand(t)
	p := newPostgresPair(t, "CREATE TABLE a AS SELECT 1 AS id")
	sync := []string{"sync", p.SourceURL, p.TargetURL, "--drain", "--set-replica-identity"}
	wantText(t, mqbctl.want(0, sync...), "caught up\n")

	if err := os.WriteFile(filepath.Join(mqbctl.dir, "sync.yaml"), []byte(mqbctl.want(0, append(sync, "--print-config")...)), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, change := range []string{"CREATE TABLE b AS SELECT 1 AS id", "UPDATE a SET id = 2; UPDATE b SET id = 3"} {
		p.inSource(change)
		mqbctl.want(0, "run", "sync.yaml")
	}

	p.wantInTarget("SELECT a.id * b.id FROM a, b", "6")
	wantText(t, mqbctl.want(2, "sync", "mysql://h/a", p.TargetURL, "--set-replica-identity", "--print-config"), "only for a PostgreSQL SOURCE")
}

func TestTheStatementsOfAStoppedPostgresSyncCanBePasted(t *testing.T) {
	t.Parallel()
	mqbctl := newCommand(t)
	const tables = `CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE "B b" (id int PRIMARY KEY, n int NOT NULL)`
	p := newPostgresPair(t, tables+`; INSERT INTO a VALUES (1, 1); INSERT INTO "B b" VALUES (1, 1)`)
	p.inTarget(tables)
	sync := []string{"sync", p.SourceURL, p.TargetURL, "--drain"}
	mqbctl.want(0, sync...)

	p.inSource(`ALTER TABLE a ALTER n TYPE date USING date '2020-01-01' + n; ALTER TABLE "B b" DROP CONSTRAINT "B b_pkey", ADD PRIMARY KEY (id, n)`,
		`INSERT INTO "B b" VALUES (1, 2)`)
	report := mqbctl.want(1, sync...)
	wantText(t, report, "problem: public.a ", "problem: public.B b ", "stopped for 2 problems")

	p.inTarget(strings.Join(printedFixes(report), "\n"))
	mqbctl.want(0, sync...)
	p.wantInTarget(`SELECT count(*) FROM a, "B b" WHERE a.n = '2020-01-02'`, "2")
}
