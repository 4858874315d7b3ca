//go:build servers

package dbsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

// translatedPair moves from MySQL or MariaDB into PostgreSQL, with ordinary rights.
type translatedPair struct{ *mysqlPair }

// intoPostgres runs a test for each source. make soak sets the variable.
func intoPostgres(t *testing.T, schema string, test func(t *testing.T, p translatedPair)) {
	servers := map[string]func(*testing.T) *harness.MySQLAccess{
		"MySQL":   func(t *testing.T) *harness.MySQLAccess { return &harness.MySQL(t).MySQLAccess },
		"MariaDB": sharedMariaDB,
	}
	if os.Getenv("MQB_SYNC_MYSQL8") != "" {
		servers = map[string]func(*testing.T) *harness.MySQLAccess{
			"MySQL 8.0": func(t *testing.T) *harness.MySQLAccess { return &harness.StartMySQL8(t).MySQLAccess },
			"MySQL 8.4": func(t *testing.T) *harness.MySQLAccess { return &harness.StartMySQL84(t).MySQLAccess },
		}
	}

	t.Parallel()
	for name, server := range servers {
		t.Run(name, func(t *testing.T) { test(t, newTranslatedPair(t, server, schema)) })
	}
}

func sharedMariaDB(t *testing.T) *harness.MySQLAccess { return &harness.MariaDB(t).MySQLAccess }

func newTranslatedPair(t *testing.T, server func(*testing.T) *harness.MySQLAccess, schema string) translatedPair {
	t.Parallel()
	p := translatedPair{newMySQLPair(t, server(t), true)}
	p.TargetURL, p.Choices.Schema = newPrintedRole(t, p.TargetURL, "target"), schema
	p.changeRights("GRANT EXECUTE, TRIGGER, EVENT ON * TO ")
	p.change("ALTER DATABASE CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci")
	return p
}

// changeRights completes a statement with the source's user.
func (p translatedPair) changeRights(statement string) {
	p.change(statement + harness.MariaDBValue[string](p.t, p.source, "SELECT DISTINCT grantee FROM information_schema.schema_privileges WHERE table_schema = DATABASE()"))
}

func (p translatedPair) tryMove(ctx context.Context, onStep func(string)) (left []db.Mismatch, err error) {
	err = p.with(func(s *replica.Sync) error {
		left, err = s.Finisher().Finish(ctx, finish.Options{
			Drain: func(context.Context) (int64, error) { return 0, nil }, Verify: func(context.Context) error { return nil }, OnStep: onStep,
		})
		return err
	})
	return left, err
}

// move finishes the sync. The objects that still differ must be those that were foreseen, and no step may be left.
func (p translatedPair) move(differing ...string) {
	p.t.Helper()
	p.drain()
	p.verifyRows(verify.Options{})

	err := p.with(func(s *replica.Sync) error {
		foreseen, compareErr := s.Schema().CompareSchemas(p.t.Context())
		p.wantDiffering(finish.Unplanned(foreseen), differing)

		left, finishErr := p.tryMove(p.t.Context(), func(string) {})
		p.wantDiffering(left, differing)

		steps, err := s.Schema().FinishingSteps(p.t.Context())
		if len(steps) > 0 {
			p.t.Errorf("steps are left: %q", steps)
		}

		return errors.Join(compareErr, finishErr, err)
	})
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p translatedPair) wantDiffering(mismatches []db.Mismatch, want []string) {
	p.t.Helper()
	database := harness.MariaDBValue[string](p.t, p.source, "SELECT DATABASE()")
	shortener := strings.NewReplacer("public.", "", database+".", "", " of database "+database, "")
	got := lists.Map(mismatches, func(m db.Mismatch) string { return shortener.Replace(m.Object) })
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		p.t.Errorf("these differ: %q\nwant %q\n%+v", got, want, mismatches)
	}
}

func (p translatedPair) verifyRows(options verify.Options) {
	p.t.Helper()
	if report := (&verifiedPair{pair: p.pair}).verify(options); !options.Repairs && !report.IsClean() {
		p.t.Fatalf("the rows differ: %+v", report)
	}
}

func (p translatedPair) wantRefused(statements ...string) {
	p.t.Helper()
	for _, sql := range statements {
		p.inTarget("DO $$ BEGIN " + sql + "; RAISE 'it was accepted'; EXCEPTION WHEN integrity_constraint_violation OR data_exception THEN END $$")
	}
}

const lenientCollation = "collation utf8mb4_general_ci"

//tier:soak tables
func TestTranslatedSchemaServesTheApplication(t *testing.T) {
	t.Parallel()
	for _, schema := range []string{db.SchemaTables, db.SchemaFull} {
		t.Run(schema, func(t *testing.T) { intoPostgres(t, schema, testTranslatedSchema) })
	}
}

func testTranslatedSchema(t *testing.T, p translatedPair) {
	p.change(`CREATE TABLE users (id bigint unsigned AUTO_INCREMENT PRIMARY KEY, mail varchar(200), bio text, state varchar(9) NOT NULL DEFAULT 'it''s \\' COMMENT 'a''b',
			active tinyint(1) DEFAULT 1, flags bit(3) DEFAULT 1, raw varbinary(3) DEFAULT 'a\0', price decimal(5, 2) DEFAULT -1.5, wakes time DEFAULT '07:00:00',
			mood enum('glad', 'sad') NOT NULL, tags set('a', 'b') DEFAULT '', seen timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP,
			UNIQUE mail (mail(3)), KEY bio (bio(9)), KEY recent (seen DESC, price), CONSTRAINT sane CHECK (price < 100 AND state NOT IN ('', 'x'))) COMMENT 'people';
		CREATE TABLE posts (id int AUTO_INCREMENT PRIMARY KEY, author bigint unsigned, KEY old (id, author), KEY redone (id),
			FOREIGN KEY (author) REFERENCES users (id) ON DELETE CASCADE);
		CREATE TABLE users_id_seq (id int PRIMARY KEY); CREATE TABLE users_bio (id int PRIMARY KEY);
		INSERT INTO users (mail, seen) VALUES ('abc1', '2001-01-01'), ('b', '2001-01-01'); DELETE FROM users WHERE id = 2`)
	p.drain()
	p.change("ALTER TABLE posts ADD votes int NOT NULL DEFAULT 3, DROP KEY old, DROP KEY redone, ADD KEY redone (votes, id), ADD KEY " + strings.Repeat("é", 60) + " (votes)")
	p.move(lenientCollation)

	p.inTarget("INSERT INTO users (mail) VALUES ('new'); INSERT INTO posts (author) VALUES (3); UPDATE users SET mail = mail")
	p.wantInTarget("SELECT concat_ws('|', id, state, active::int, flags, raw, price, wakes, mood, tags, seen <= now()) FROM users WHERE mail = 'new'", `3|it's \|1|001|\x6100|-1.50|07:00:00|glad||t`)
	p.wantInTarget("SELECT posts FROM posts", "(1,3,3)")
	p.wantInTarget("SELECT obj_description('users'::regclass) || col_description('users'::regclass, 4)", "peoplea'b")
	p.wantInTarget("SELECT string_agg(split_part(indexdef, 'btree ', 2), ' ' ORDER BY indexname) FROM pg_indexes WHERE tablename = 'users'",
		`("left"(bio, 9)) (mail) ("left"((mail)::text, 3)) (id) (seen DESC, price)`)
	p.wantRefused("INSERT INTO users (mail) VALUES ('abc2')", "UPDATE users SET price = 100", "UPDATE users SET state = 'x'", "UPDATE users SET mood = 'mad'",
		"UPDATE users SET tags = 'a,c'", "UPDATE posts SET author = 2", "UPDATE posts SET votes = NULL")

	p.wantInTarget("SELECT seen < '2002-01-01' FROM users WHERE id = 1", "true")
	p.inTarget("DELETE FROM users WHERE id = 3; UPDATE users SET tags = 'a,b'")
	p.wantInTarget("SELECT seen > '2002-01-01' AND NOT EXISTS (TABLE posts) FROM users", "true")
}

//tier:soak
func TestTranslatedSchemaListsWhatItLacks(t *testing.T) {
	intoPostgres(t, "", func(t *testing.T, p translatedPair) {
		p.Selection.ExcludedTables = []string{"secrets"}
		p.change(`SET sql_mode = '', foreign_key_checks = 0; CREATE TABLE secrets (id int PRIMARY KEY); CREATE TABLE gone (id int PRIMARY KEY);
			CREATE TABLE t (id int PRIMARY KEY, parent int, body text, place point, half int AS (id / 2), luck double DEFAULT (rand()), day date DEFAULT '0000-00-00', own int DEFAULT 1,
				FULLTEXT words (body), CONSTRAINT mixed CHECK (body > 5), CONSTRAINT orphans FOREIGN KEY (parent) REFERENCES t (id),
				CONSTRAINT outside FOREIGN KEY (id) REFERENCES secrets (id));
			INSERT INTO t (id, parent, day) VALUES (1, 9, NULL)`)
		p.drain()
		p.change("DROP TABLE gone; CREATE VIEW v AS SELECT 1; CREATE PROCEDURE run() SELECT 1; CREATE TRIGGER fill BEFORE INSERT ON t FOR EACH ROW SET NEW.own = 1")
		p.changeRights("REVOKE EVENT ON * FROM ")
		p.inTarget("CREATE INDEX mine ON t (luck); ALTER TABLE t ALTER own SET DEFAULT 2")

		p.move(lenientCollation, "column t.place", "expression of t.half", "default of t.luck", "default of t.day", "default of t.own", "index words on t", "index mine on t",
			"check mixed on t", "foreign key orphans on t", "foreign key outside on t", "table gone", "view v", "procedure run", "trigger fill", "the events")
		p.wantRefused("INSERT INTO t (id, parent) VALUES (2, 9)")
	})
}

//tier:soak
func TestTranslatedZeroDatesStayNullable(t *testing.T) {
	p := newTranslatedPair(t, sharedMariaDB, "")
	p.Choices.ZeroDates = "null"
	p.change(`SET sql_mode = ''; CREATE TABLE t (id int PRIMARY KEY, unset datetime NOT NULL DEFAULT 0, zero date NOT NULL, valid date NOT NULL);
		INSERT INTO t VALUES (1, now(), 0, '2020-01-01')`)
	p.move()

	p.inTarget("INSERT INTO t (id, valid) VALUES (2, now())")
	p.wantRefused("INSERT INTO t (id) VALUES (3)")
}

//tier:soak
func TestTranslatedSyncContinuesAfterAnInterruptedFinish(t *testing.T) {
	p := newTranslatedPair(t, sharedMariaDB, "")
	p.change(`CREATE TABLE t (id bigint unsigned AUTO_INCREMENT PRIMARY KEY, parent bigint unsigned, n int DEFAULT 1, size enum('s'), seen datetime ON UPDATE now(),
			FOREIGN KEY (parent) REFERENCES t (id));
		CREATE TABLE u (id int AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 7; INSERT INTO t (size) VALUES ('s')`)
	p.drain()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := p.tryMove(ctx, func(step string) {
		if strings.Contains(step, "setval") && strings.HasSuffix(step, `"u"`) {
			cancel()
		}
	})
	wantErrorWith(t, err, "canceled")

	p.change("SET foreign_key_checks = 0; ALTER TABLE t MODIFY size enum('s', 'm'), ALTER n SET DEFAULT 2; UPDATE t SET size = 'm', parent = 5, seen = seen")
	p.drain()
	p.change("INSERT INTO t (id) VALUES (5)")
	p.move(lenientCollation)

	p.inTarget("INSERT INTO t DEFAULT VALUES; INSERT INTO u DEFAULT VALUES")
	p.wantInTarget("SELECT (n, u.id) FROM t, u WHERE t.id = 6", "(2,7)")
}

func (p translatedPair) wantTypes(table, want string) {
	p.t.Helper()
	p.wantInTarget("SELECT string_agg(udt_name, ' ' ORDER BY ordinal_position) FROM information_schema.columns WHERE table_name = '"+table+"'", want)
}

//tier:soak
func TestTranslatedTypesFollowMigrations(t *testing.T) {
	intoPostgres(t, db.SchemaFull, func(t *testing.T, p translatedPair) {
		p.change("CREATE TABLE t (id bigint unsigned PRIMARY KEY, a tinyint(1), b bit(1), c time, d int); INSERT INTO t VALUES (1, 1, 1, '23:59:59', 1), (2, 0, 0, 0, 0)")
		p.drain()
		p.wantTypes("t", "int8 bool bool time int4")

		p.inTarget("UPDATE t SET a = NOT a, b = NOT b")
		p.verifyRows(verify.Options{Repairs: true})
		p.wantInTarget("SELECT a AND b FROM t WHERE id = 1", "true")

		p.change("ALTER TABLE t MODIFY a int, ADD e bool DEFAULT 1; UPDATE t SET a = 2 WHERE id = 2")
		p.drain()
		p.verifyRows(verify.Options{})

		p.change("ALTER TABLE t MODIFY b bit(3), MODIFY d bool")
		p.move()
		p.wantTypes("t", "int8 int4 bit time bool bool")
	})
}

// drainWithRemedies runs the statements of each error, as a user would.
func (p translatedPair) drainWithRemedies() {
	p.t.Helper()
	var tried []string
	for err := p.tryDrain(); err != nil; err = p.tryDrain() {
		remedy := regexp.MustCompile(`ALTER TABLE .*;`).FindString(err.Error())
		if remedy == "" || slices.Contains(tried, remedy) || routeRemedies.MatchString(err.Error()) {
			p.t.Fatal(err)
		}

		p.inTarget(remedy)
		tried = append(tried, remedy)
	}

	p.verifyRows(verify.Options{})
}

//tier:soak
func TestTranslatedTypesAreWidenedAsTheErrorSays(t *testing.T) {
	p := newTranslatedPair(t, sharedMariaDB, db.SchemaFull)
	p.change(`CREATE TABLE keyless (a bool, b time); INSERT INTO keyless VALUES (2, '-01:00:00');
		CREATE TABLE t (id int PRIMARY KEY, a bigint unsigned, b time); INSERT INTO t VALUES (1, ~0, 0)`)
	p.drainWithRemedies()
	p.wantTypes("keyless", "int2 interval")

	for _, change := range []string{"UPDATE t SET b = '25:00:00'", "ALTER TABLE t MODIFY b time(3)", "ALTER TABLE t ADD c bool; UPDATE t SET c = 2"} {
		p.change(change)
		p.drainWithRemedies()
	}

	p.move()
	p.wantTypes("t", "int4 numeric interval int2")
}

//tier:soak
func TestIndexGivesItsNameToATable(t *testing.T) {
	t.Parallel()
	for separator, sqliteURL := range map[string]string{"_": "", "@": "sqlite://" + t.TempDir() + "/target.db"} {
		p := translatedPair{newMySQLPair(t, sharedMariaDB(t), true)}
		if sqliteURL != "" {
			p.TargetURL = sqliteURL
		}

		p.change(fmt.Sprintf("CREATE TABLE a (id int PRIMARY KEY, a int, KEY (a)); CREATE TABLE `a%sa` (id int); CREATE TABLE b (id int PRIMARY KEY, b int UNIQUE)", separator))
		p.drain()
		p.change(fmt.Sprintf("CREATE TABLE `b%sb` (id int); CREATE TABLE b_pkey (id int)", separator))
		p.drain()

		p.change("DROP INDEX b ON b; INSERT INTO b VALUES (1, 1), (2, 1)")
		p.drain()
		p.verifyRows(verify.Options{})
	}
}

//tier:soak
func TestEachIndexThatIsLeftOutIsNamed(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MySQL(t).MySQLAccess, true)
	p.Log = slog.New(logging.Sample(p.Log.Handler(), logging.Interval, nil))
	p.change("CREATE TABLE t (id int PRIMARY KEY, a text, KEY short (a(1)), UNIQUE longer (a(9)), KEY computed ((id + 1)))")
	p.drain()

	for _, name := range []string{"short", "longer", "computed"} {
		if !strings.Contains(p.log.String(), "index="+name) {
			t.Errorf("no warning names the index %s", name)
		}
	}
}
