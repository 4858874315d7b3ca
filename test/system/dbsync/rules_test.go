//go:build servers

package dbsync

import (
	"errors"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/switchover"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

// maskKey has the mark of all masked texts.
const maskKey = "s3cr3t@0123456789"

func (p *pair) setRules(masks string, where ...string) {
	p.Rules = rules.Settings{Masks: strings.Fields(masks), Where: where, Key: maskKey}
}

// wantNoSecret searches the log, and a dump of a PostgreSQL target.
func (p *pair) wantNoSecret() {
	p.t.Helper()
	p.wantNoSecretIn(serverOfPairs(p.t))
}

func (p *pair) wantNoSecretIn(target *harness.PostgresServer) {
	p.t.Helper()
	dump, err := exec.Command(target.Program("pg_dump"), p.TargetURL).Output()
	if text := string(dump) + p.log.String(); err != nil || strings.Contains(text, "s3cr3t") {
		p.t.Errorf("%v, or a masked value: %.300s", err, text[max(0, strings.Index(text, "s3cr3t")-200):])
	}
}

// repairRuled returns the number of repaired rows.
func (p *pair) repairRuled() (repaired int64, err error) {
	err = p.with(func(s *replica.Sync) error {
		report, err := verify.Run(p.t.Context(), s, verify.Options{Repairs: true, Patience: 1})
		p.Log.Info("verified", "report", report)
		for _, table := range report.Tables {
			if repaired += table.Repaired; !table.IsClean() {
				return errors.New(table.Name.String() + " differs: " + table.Problem)
			}
		}

		return err
	})

	return repaired, err
}

func (p *pair) wantRuledRepairs(want int64) {
	p.t.Helper()
	if got, err := p.repairRuled(); got != want || err != nil {
		p.t.Errorf("%d rows were repaired, want %d: %v", got, want, err)
	}
}

func TestRulesOutlastRenamesAndForgottenFlags(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE users (id smallint PRIMARY KEY, email varchar(20) UNIQUE, phone text, code char(5) UNIQUE, token uuid, n int);
		CREATE TABLE orders (n int PRIMARY KEY, tenant bigint, id bigint, email text, code text, token uuid);
		INSERT INTO users SELECT n, 's3cr3t@' || n, 's3cr3t', 'A' || n, gen_random_uuid(), n FROM generate_series(1, 300) n;
		INSERT INTO orders SELECT n, 7 + n % 2, id, email, code, token FROM users`)
	p.setRules("*.id=hash users.email*=hash orders.email=hash users.phone=null *.code=hash *.token=hash", "orders: tenant == 7")
	p.drain()
	p.wantInTarget("SELECT count(*) FROM users JOIN orders USING (n, id, email, code, token) WHERE id <> n AND code <> 'A' || n", "150")

	p.setRules("")
	p.inSource("ALTER TABLE users RENAME email TO contact; ALTER TABLE users RENAME TO people; ALTER TABLE orders RENAME tenant TO org",
		"ALTER TABLE people ADD email2 text DEFAULT 's3cr3t@'; UPDATE people SET id = -id WHERE n < 9; UPDATE orders SET org = 15 - org WHERE n < 4")
	p.drain()
	p.wantInTarget("SELECT array_agg(n ORDER BY n) FROM orders WHERE n < 7", "{1,3,4,6}")
	p.wantCopiesAgain(0)

	wantErrorWith(t, p.with(func(s *replica.Sync) error { _, err := s.Finisher().Finish(t.Context(), finish.Options{}); return err }), "can't be finished")
	wantErrorWith(t, p.with(func(s *replica.Sync) error { return s.Switcher().Switch(t.Context(), switchover.Options{}) }), "can't be switched")

	p.Rules.Key = ""
	wantErrorWith(t, p.tryDrain(), rules.KeyVariable)

	p.Rules.Key = maskKey + "2"
	_, err := p.repairRuled()
	wantErrorWith(t, err, "another key")
	p.drain()
	p.wantCopiesAgain(2)

	if err := p.with(func(s *replica.Sync) error { return s.End(t.Context(), false) }); err != nil {
		t.Fatal(err)
	}

	p.inTarget("DELETE FROM people WHERE n = 1; UPDATE orders SET email = '' WHERE n = 1; INSERT INTO orders VALUES (2, 8)")
	p.wantRuledRepairs(3)

	p.Name = "other"
	_, err = p.repairRuled()
	wantErrorWith(t, err, "masks of the sync")
	p.wantNoSecret()
}

//tier:soak
func TestRulesThatCannotHoldAreRefused(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE users (id int PRIMARY KEY, email text NOT NULL, born date, lowered text GENERATED ALWAYS AS (lower(email)) STORED) PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF users FOR VALUES FROM (0) TO (9); CREATE TABLE high PARTITION OF users FOR VALUES FROM (9) TO (99);
		INSERT INTO users SELECT n, 's3cr3t@' || n FROM generate_series(1, 9) n`)
	p.setRules("users.mail=hash users.id=null users.email=null users.born=hash", "user: id > 0", "users: tenant == 7")
	wantErrorWith(t, p.tryDrain(), "matches no synced column", "matches no synced table", "in a key", "NOT NULL", "type date", "reads tenant")

	p.setRules("")
	p.catchUp("SELECT email FROM users")
	p.setRules("users.email=hash users.id=hash")
	p.drain()

	p.inSource("ALTER TABLE users DETACH PARTITION low")
	wantErrorWith(t, p.tryDrain(), "low.email has no mask", "low.id has no mask")
	p.wantInTarget("SELECT count(*) FROM users", "1")

	p.inSource("DROP TABLE low; ALTER TABLE users ALTER lowered DROP EXPRESSION")
	wantErrorWith(t, p.tryDrain(), "lowered may be computed")
	p.wantNoSecret()

	p.setRules("users.email=keep users.id=keep")
	p.catchUp("users")
}

//tier:soak
func TestRulesLetARowWithALargeValueEnterAFilter(t *testing.T) {
	p := postgresToClickHouse(t, "CREATE TABLE t (id int PRIMARY KEY, tenant int, body text, email text); INSERT INTO t SELECT n, n, "+largeValue+", 's3cr3t@' FROM generate_series(7, 9) n")
	p.setRules("t.email=hash", "t: tenant == 7")
	p.drain()

	for i, change := range []string{"UPDATE t SET tenant = 15 - tenant", "UPDATE t SET tenant = 15 - tenant; UPDATE t SET tenant = 15 - tenant"} {
		p.change(change)
		p.drain()
		p.wantRows("t", "id, length(body), length(email)", "8|12800|16")
		p.wantCopiesAgain(i + 1)
	}

	p.change("ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET tenant = 15 - tenant")
	p.drain()
	p.wantRows("t", "id, length(body), length(email)", "7|12800|16")
	p.wantCopiesAgain(2)
}

// drainWithChange calls a function after the first range of a copy, and before the second.
func (p *pair) drainWithChange(change func()) {
	hasChanged := false
	p.Connections, p.RangeRows = 1, 100
	changeOnce := sync.OnceFunc(func() { change(); hasChanged = true })
	err := p.run(p.t.Context(), replica.Job{Drains: true, OnCommit: func(rows int64, position db.Position) {
		if rows > 0 && position == "" {
			changeOnce()
		}
	}})
	if err != nil || !hasChanged {
		p.t.Fatalf("the run ended with %v; it has copied a range: %t", err, hasChanged)
	}
}

func TestRulesApplyToRowsThatACopyFetches(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, tenant int, body text); INSERT INTO t VALUES (1, 7, ''), (2, 8, 's3cr3t@' || "+largeValue+")")
	p.setRules("t.id=hash t.body=hash", "t: tenant == 7")
	p.drainWithChange(func() { p.inSource("UPDATE t SET tenant = 7") })
	p.wantInTarget("SELECT sum(length(body)) FROM t", "16")
	p.wantRuledRepairs(0)
}

//tier:soak
func TestRulesFollowTheRenamesOfMySQL(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change(`CREATE TABLE users (id int PRIMARY KEY, email varchar(40), city varchar(40), tenant int);
		INSERT INTO users SELECT seq, concat('s3cr3t@', seq), 'Rome', 7 + seq % 2 FROM seq_1_to_900;
		CREATE TABLE logins (email varchar(40) PRIMARY KEY) SELECT email FROM users LIMIT 300; ANALYZE TABLE users, logins`)
	p.setRules("users.Email=hash logins.email=hash", "users: tenant == 7")
	p.drainWithChange(func() {
		p.wantInTarget("SELECT value::json -> 'ranges' FROM __mqb_sync WHERE item LIKE 'copy/%' AND value LIKE '%logins%'", `[""]`) // they would have keys
		p.change("ALTER TABLE users RENAME COLUMN email TO city, RENAME COLUMN city TO email")
	})
	wantText(t, p.log.String(), "altered while it was copied")

	p.setRules("")
	p.change("ALTER TABLE users CHANGE city contact varchar(30), RENAME COLUMN tenant TO org, ADD city text, RENAME TO people; UPDATE people SET org = 7 WHERE id = 1")
	p.drain()
	p.wantInTarget("SELECT count(*) FROM people JOIN logins l ON l.email = contact", "151")

	p.change("ALTER TABLE people ADD lowered text AS (lower(contact))")
	wantErrorWith(t, p.tryDrain(), "lowered may be computed")
	p.setRules("people.lowered=null")
	p.drain()
	p.wantRuledRepairs(0)
	p.wantNoSecret()
}

//tier:soak
func TestRulesHoldThroughCascades(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change(`CREATE TABLE users (id int PRIMARY KEY, email varchar(40) UNIQUE); INSERT INTO users VALUES (1, 's3cr3t@1'), (2, 's3cr3t@2');
		CREATE TABLE logins (n int PRIMARY KEY, email varchar(40), FOREIGN KEY (email) REFERENCES users (email) ON UPDATE CASCADE) SELECT id n, email FROM users;
		CREATE TABLE orders (n int PRIMARY KEY, buyer int, FOREIGN KEY (buyer) REFERENCES users (id) ON UPDATE CASCADE) SELECT id n, id buyer FROM users`)
	p.setRules("*.email=hash", "orders: buyer > 1")
	p.drain()
	wantText(t, p.log.String(), "each cascade of the foreign key")

	p.change("UPDATE users SET id = 3, email = 's3cr3t@3' WHERE id = 1")
	p.drain()
	p.wantInTarget("SELECT count(*) FROM users JOIN logins USING (email) JOIN orders ON buyer = id", "2")
	p.wantNoSecret()
}

//tier:soak
func TestRulesThatHideTooLittleAreNamed(t *testing.T) {
	t.Parallel()
	const schema = `CREATE TABLE users (id int PRIMARY KEY, email text);
		CREATE TABLE logins (id int PRIMARY KEY, raw text, email text GENERATED ALWAYS AS (lower(raw)) STORED, pin text GENERATED ALWAYS AS (upper(raw)) STORED)`

	ofPostgres := newPostgresPair(t, schema)
	ofPostgres.inTarget(schema)

	ofMySQL := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, false)
	ofMySQL.change(schema)
	harness.MariaDBExec(t, ofMySQL.target, schema)

	for _, p := range []*pair{ofPostgres, ofMySQL.pair} {
		p.setRules("*.email=hash users.id=hash")
		p.drainExcluding("logins.pin")
		wantText(t, p.log.String(), "logins.email, since the target computes", "logins.pin, since the target computes", "users.id=hash hashes an integer key")
	}
}
