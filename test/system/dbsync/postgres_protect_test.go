//go:build servers

package dbsync

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

const grantNewTables = "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC"

// wantExposed lists the relations of the target in which any role can read all rows.
func (p *pair) wantExposed(names string) {
	p.t.Helper()
	p.wantInTarget(`SELECT concat(string_agg(relname, ' ' ORDER BY relname)) FROM pg_class
		WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v') AND has_table_privilege('public', oid, 'SELECT') AND NOT relrowsecurity`, names)
}

//tier:soak
func TestAMoveNeverShowsProtectedRows(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, `CREATE TABLE open (id int PRIMARY KEY); CREATE TABLE later (id int PRIMARY KEY); GRANT SELECT ON open, later TO PUBLIC;
		CREATE TABLE pay (id int PRIMARY KEY); CREATE TABLE old_pay (PRIMARY KEY (id)) INHERITS (pay); CREATE VIEW report AS TABLE pay;
		CREATE TABLE visits (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE all_visits PARTITION OF visits DEFAULT;
		CREATE TABLE calls (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE all_calls PARTITION OF calls DEFAULT; ALTER TABLE all_calls ENABLE ROW LEVEL SECURITY;
		ALTER TABLE pay ENABLE ROW LEVEL SECURITY; ALTER TABLE visits ENABLE ROW LEVEL SECURITY; GRANT SELECT ON pay, visits TO PUBLIC;
		INSERT INTO pay VALUES (1); INSERT INTO old_pay VALUES (2); INSERT INTO visits VALUES (3)`)
	m.inSource(grantNewTables)
	m.inTarget(grantNewTables)

	m.interruptCopy(1)
	m.wantExposed("")
	m.sync()
	m.wantExposed("later open")

	stop := m.follow()
	m.migrate("INSERT INTO later VALUES (1)")
	m.awaitEqual("later")
	m.migrate("ALTER TABLE later ENABLE ROW LEVEL SECURITY; INSERT INTO later VALUES (2)")
	m.awaitEqual("later")
	m.wantExposed("open")

	m.migrate("CREATE TABLE added (id int PRIMARY KEY); ALTER TABLE added ENABLE ROW LEVEL SECURITY; INSERT INTO added VALUES (1)")
	m.awaitEqual("added")
	stop()

	m.interrupt(func(statement string) bool { m.wantExposed("open"); return afterEarlySteps(statement) })
	m.finish()
	m.wantExposed("open")
}

func TestAPlainSyncWarnsThatItShowsProtectedRows(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE pay (id int PRIMARY KEY); ALTER TABLE pay ENABLE ROW LEVEL SECURITY")
	p.wantCheckToFind()

	p.inTarget(grantNewTables)
	p.wantCheckToFind("public.pay has row-level security only in the source")
	p.drain()
	p.wantExposed("pay")
	p.wantCheckToFind("public.pay has row-level security only in the source")
}

// Version 13 has these rights from the start.
//
//tier:soak
func TestAMoveNeedsNoRightOnTheOIDsOfSubscriptions(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, "CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES")
	harness.PostgresExec(t, m.admin.SourceURL, "REVOKE SELECT (oid) ON pg_subscription FROM PUBLIC")

	m.sync()
	m.require(m.tryFinish(nil))
}
