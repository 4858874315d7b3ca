//go:build servers

package dbsync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAnApplicationRunsOnAMaskedCopy(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, `CREATE EXTENSION citext; CREATE DOMAIN address AS citext CHECK (VALUE ~ '^[^@]+@[^@]+\.[a-z]+$');
		CREATE TABLE users (id serial PRIMARY KEY, email address UNIQUE, born date NOT NULL, name citext UNIQUE, touched int);
		CREATE TABLE invites (id serial PRIMARY KEY, email address REFERENCES users (email), name citext REFERENCES users (name));
		CREATE UNLOGGED TABLE sessions (email text); CREATE MATERIALIZED VIEW mails AS SELECT email FROM users;
		CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.touched = 1; RETURN NEW; END';
		CREATE TRIGGER touch BEFORE INSERT ON users FOR EACH ROW EXECUTE FUNCTION touch();
		INSERT INTO users (email, born, name) VALUES ('s3cr3t@a.org', '2001-02-03', 's3cr3t, Ann');
		INSERT INTO invites (email, name) VALUES ('s3cr3t@A.org', 's3cr3t, ANN'); INSERT INTO sessions VALUES ('s3cr3t@a.org')`)
	m.setRules("*.email=email *.name=hash users.born=const:1970-01-01")
	m.sync()
	m.wantRuledRepairs(0)

	// The source stays in use, and the command has forgotten the masks.
	m.setRules("")
	writes := 0
	m.require(m.with(func(s *replica.Sync) error {
		_, err := s.Finisher().Finish(t.Context(), finish.Options{
			Drain: func(ctx context.Context) (int64, error) {
				err := m.run(ctx, replica.Job{Drains: true})
				writes++
				m.migrate(fmt.Sprintf("INSERT INTO users (email, born) VALUES ('s3cr3t%d@a.org', '2001-02-03')", writes))
				return 1, err
			},
			Verify: func(context.Context) error { return errors.New("the source has more rows") },
			OnStep: func(string) {}, NeedsEqualSchemas: true,
		})
		return err
	}))
	wantText(t, m.log.String(), "is not verified")

	harness.PostgresExec(t, m.TargetURL, "INSERT INTO users (email, born) VALUES ('new@a.org', now())")
	m.wantInTarget("SELECT touched FROM users WHERE email = 'new@a.org'", "1")
	m.wantInTarget("SELECT born FROM users JOIN invites USING (email, name) JOIN mails USING (email)", "1970-01-01")
	m.wantInTarget("SELECT count(*) FROM sessions", "0")

	m.admin.wantNoSecretIn(m.newest)
}

//tier:soak
func TestAQuietMaskedCopyIsFinishedOnlyIfItIsEqual(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE users (id int PRIMARY KEY, email text)")
	p.setRules("users.email=email")
	p.drain()

	wantErrorWith(t, p.with(func(s *replica.Sync) error {
		_, err := s.Finisher().Finish(t.Context(), finish.Options{
			Drain:  func(context.Context) (int64, error) { return 0, p.tryDrain() },
			Verify: func(context.Context) error { return errors.New("rows differ") },
			OnStep: func(string) {},
		})
		return err
	}), "rows differ")
}

// constantCase is a column with a secret value, a constant that fits it, and one that doesn't.
type constantCase struct{ kind, secret, constant, unfit string }

// checkConstants leaves a table t whose rows 1 and 2 have the constants.
func checkConstants(p *pair, change func(string), cases []constantCase) {
	p.t.Helper()
	var columns, values string
	var fitting, unfit, refusals []string
	for i, c := range cases {
		columns, values = columns+fmt.Sprintf(", c%d %s", i, c.kind), values+", "+c.secret
		fitting = append(fitting, fmt.Sprintf("t.c%d=const:%s", i, c.constant))
		if c.unfit != "" {
			unfit, refusals = append(unfit, fmt.Sprintf("t.c%d=const:%s", i, c.unfit)), append(refusals, fmt.Sprintf("t.c%d has the type", i))
		}
	}

	change("CREATE TABLE t (id int PRIMARY KEY" + columns + "); INSERT INTO t VALUES (1" + values + ")")
	p.Rules.Masks = slices.Concat(unfit, []string{"t.id=const:1"})
	wantErrorWith(p.t, p.tryDrain(), append(refusals, "in a key")...)

	p.Rules.Masks = append(fitting, "t.late*=const:7")
	change("ALTER TABLE t ADD late int")
	p.drain()

	change("INSERT INTO t VALUES (2" + values + ", 1); INSERT INTO t (id) VALUES (3); ALTER TABLE t ADD later decimal(4,1) DEFAULT 1")
	p.drain()
	p.wantRuledRepairs(0)
}

func TestAConstantFitsEachTypeOfPostgres(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TYPE mood AS ENUM ('low', 'high'); CREATE DOMAIN age AS int CHECK (VALUE > 0)")
	checkConstants(p, func(sql string) { p.inSource(sql) }, []constantCase{
		{"varchar(6)", "'s3cr3t'", "", "1234567"},
		{"char(7)", "'s3cr3t'", "a, b", ""},
		{"numeric(6,2)", "1", "1.5", "1.555"},
		{"bool", "false", "true", "maybe"},
		{"age", "40", "1", "0"},
		{"date", "now()", "1970-01-01", "1970-02-30"},
		{"timestamptz", "now()", "2000-01-01 01:00+01", "noon"},
		{"interval", "'1 day'", "90 minutes", "long"},
		{"uuid", "gen_random_uuid()", "00000000-0000-0000-0000-00000000000A", "1"},
		{"jsonb", `'"s3cr3t"'`, `{"b":1,"a":2}`, "{"},
		{"bytea", "'s3cr3t'", `\x01ff`, `\xzz`},
		{"mood", "'low'", "high", "none"},
		{"int[]", "'{1}'", "{2, 3}", "{a}"},
		{"inet", "'10.0.0.1'", "192.0.2.1/32", "host"},
		{"tsvector", "'s3cr3t'", "b a", ""},
	})

	p.wantInTarget(`SELECT count(*) FROM t WHERE (c0, c1, c2, c3, c4, c5, c6, c7, c9, c10, c11, c12, later) =
		('', 'a, b', 1.5, true, 1, '1970-01-01', '2000-01-01 00:00+00', '01:30', '{"a":2,"b":1}', '\x01ff', 'high', '{2,3}', 7)`, "2")
	p.wantInTarget("SELECT c0 FROM t WHERE id = 3", "NULL")
	p.wantNoSecret()
}

//tier:soak
func TestAConstantFitsEachTypeOfMySQL(t *testing.T) {
	t.Parallel()
	server := &harness.MariaDB(t).MySQLAccess
	m := newMySQLMove(t, server, server)
	checkConstants(m.pair, func(sql string) { m.change(sql) }, []constantCase{
		{"varchar(6)", "'s3cr3t'", `"a"`, "1234567"},
		{"tinyint unsigned", "1", "255", "256"},
		{"decimal(6,2)", "1", "1.5", "1.555"},
		{"double", "1", "0.1", "x"},
		{"bit(4)", "1", "5", "16"},
		{"date", "'2001-02-03'", "1970-01-01", "soon"},
		{"timestamp(3) NULL", "'2001-02-03'", "2000-01-01 01:00:00+01", "noon"},
		{"time", "'01:00'", "12:00:00", "noon"},
		{"json", "'1'", `{"a": 1}`, ""},
		{"varbinary(9)", "'s3cr3t'", `\x01ff`, `\xzz`},
		{"enum('low', 'high')", "'low'", "high", "none"},
		{"set('a', 'b', 'c')", "'c'", "b,a", "d"},
	})

	var count int
	err := m.target.QueryRowContext(t.Context(), `SELECT count(*) FROM t WHERE (c0, c1, c2, c3, c4, c5, unix_timestamp(c6), c7, c8, hex(c9), c10, c11, later) =
		('"a"', 255, 1.5, 0.1, 5, '1970-01-01', 946684800, '12:00:00', '{"a": 1}', '01FF', 'high', 'a,b', 7)`).Scan(&count)
	if count != 2 || err != nil {
		t.Errorf("%d rows have the constants: %v", count, err)
	}
}

//tier:soak
func TestAMaskedCopyOfMySQLGetsItsForeignKeys(t *testing.T) {
	t.Parallel()
	server := &harness.MariaDB(t).MySQLAccess
	m := newMySQLMove(t, server, server)
	m.change(`CREATE TABLE users (id int AUTO_INCREMENT PRIMARY KEY, email varchar(40) COLLATE utf8mb4_general_ci UNIQUE);
		CREATE TABLE invites (id int PRIMARY KEY, email varchar(40) COLLATE utf8mb4_general_ci, FOREIGN KEY (email) REFERENCES users (email));
		CREATE VIEW invited AS SELECT email FROM users JOIN invites USING (email);
		INSERT INTO users (email) VALUES ('rene@a.org'); INSERT INTO invites VALUES (1, 'René@a.org ')`)
	m.setRules("*.email=email")
	m.Choices.Schema = db.SchemaFull
	m.drain()

	if mismatches, err := m.tryFinish(func(string) bool { return false }); len(mismatches) > 0 || err != nil {
		t.Fatalf("%+v, %v", mismatches, err)
	}

	var email string
	if err := m.target.QueryRowContext(t.Context(), "SELECT email FROM invited").Scan(&email); !strings.HasSuffix(email, "@example.com") {
		t.Errorf("got %q, %v", email, err)
	}
}
