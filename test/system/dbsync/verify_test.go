//go:build servers

package dbsync

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/harness"
)

var withRepair = verify.Options{Repairs: true}

const withinPostgres = "PostgreSQL to PostgreSQL"

//tier:soak .*(SQLite|MariaDB|MySQL).*
func TestVerifyFindsAndRepairsExactlyThreeRows(t *testing.T) {
	t.Parallel()
	rows, err := strconv.ParseInt(cmp.Or(os.Getenv("MQB_VERIFY_ROWS"), "20000"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}

	for _, systems := range []string{withinPostgres, "PostgreSQL to MySQL", "PostgreSQL to SQLite", "MariaDB to PostgreSQL"} {
		t.Run(systems, func(t *testing.T) {
			p := newVerifiedPair(t, systems)
			numbers := fmt.Sprintf("generate_series(1, %d) seq", rows)
			if strings.HasPrefix(systems, "MariaDB") {
				numbers = fmt.Sprint("seq_1_to_", rows)
			}

			p.source.exec(`CREATE TABLE orders (id int PRIMARY KEY, customer varchar(40), total decimal(12,2), note text, placed timestamp(3));
				INSERT INTO orders SELECT seq, md5(concat(seq)), seq / 10.0, '', '2024-01-31 12:00:00.5' FROM ` + numbers)
			p.copyOnce()
			p.target.exec("UPDATE orders SET total = 9, note = NULL WHERE id = 77; DELETE FROM orders WHERE id = 12345; INSERT INTO orders (id) VALUES (-5)")

			want := []string{"orders: 1 extra id=-5", "orders: 1 changed id=77 total,note", "orders: 1 missing id=12345"}
			began := time.Now()
			if report := p.wantFindings(verify.Options{}, false, want...); report.Tables[0].Rows != rows || report.Sync != verify.SyncNone {
				t.Errorf("the report is %+v", report)
			}

			t.Logf("found them among %d rows in %s", rows, time.Since(began))

			var written []string
			p.beforeApply = func(sets []*db.Set) {
				for _, row := range slices.Concat(sets[0].Deletes, sets[0].Inserts, sets[0].Updates) {
					written = append(written, string(row[0]))
				}
			}

			p.wantFindings(withRepair, true, want...)
			if slices.Sort(written); !slices.Equal(written, []string{"-5", "12345", "77"}) {
				t.Errorf("the repair wrote the rows %v", written)
			}

			began = time.Now()
			p.wantClean()
			t.Logf("compared equal tables in %s", time.Since(began))
		})
	}
}

//tier:soak
func TestVerifyRepairsClickHouseWithoutShadowingLaterChanges(t *testing.T) {
	p := newVerifiedPair(t, "PostgreSQL to ClickHouse")
	p.source.exec("CREATE TABLE items (id int PRIMARY KEY, name text); INSERT INTO items VALUES (1, 'a'), (2, 'b'), (3, 'c')")
	p.drain()
	p.follow()

	const latest = "(SELECT max(__mqb_version) FROM $db.items)"
	p.target.exec("INSERT INTO $db.items (id, name, __mqb_version, __mqb_deleted) SELECT number, 'wrong', " + latest + ", number = 2 FROM numbers(3)")
	p.wantFindings(withRepair, true, "items: 1 extra id=0", "items: 1 changed id=1 name", "items: 1 missing id=2")

	p.source.exec("INSERT INTO items VALUES (0, 'new'); UPDATE items SET name = 'later' WHERE id = 1; DELETE FROM items WHERE id = 2")
	p.wantClean()
}

//tier:soak
func TestVerifyRepairsMongoDocuments(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	source, target := server.NewDatabase(t), server.NewDatabase(t)
	p := &verifiedPair{pair: newPair(t, server.URL(source.Name()), server.URL(target.Name()))}
	_, sourceErr := source.Collection("docs").InsertMany(t.Context(), []bson.D{
		{{Key: "_id", Value: "same"}}, {{Key: "_id", Value: "lost"}}, {{Key: "_id", Value: "wider"}, {Key: "n", Value: int32(1)}},
	})
	_, targetErr := target.Collection("docs").InsertMany(t.Context(), []bson.D{
		{{Key: "_id", Value: "same"}}, {{Key: "_id", Value: "odd"}}, {{Key: "_id", Value: "wider"}, {Key: "n", Value: int64(1)}},
	})
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		t.Fatal(err)
	}

	p.wantFindings(withRepair, true, `docs: 1 extra _id="\"odd\""`, `docs: 1 missing _id="\"lost\""`, `docs: 1 changed _id="\"wider\"" document`)
	p.wantClean()
}

// keepWriting runs each of some statements again and again, until the test ends.
func (p *verifiedPair) keepWriting(pause time.Duration, statements ...string) {
	conn := harness.PostgresConnect(p.t, p.SourceURL)
	testkit.Feed(p.t, pause, func(round int) error {
		_, err := conn.Exec(p.t.Context(), statements[round%len(statements)])
		return err
	})
}

func TestVerifyUnderLoadReportsOnlyRealDifferences(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec(`CREATE TABLE accounts (id int PRIMARY KEY, balance int); INSERT INTO accounts SELECT n, 0 FROM generate_series(1, 2000) n;
		CREATE TABLE branches (id int PRIMARY KEY, balance int); INSERT INTO branches VALUES (1, 0);
		CREATE TABLE flags (id int PRIMARY KEY, is_set bool); INSERT INTO flags SELECT n, false FROM generate_series(1, 100) n;
		CREATE TABLE loose_flags AS TABLE flags; ALTER TABLE loose_flags REPLICA IDENTITY FULL;
		CREATE TABLE history (note text, at timestamptz); INSERT INTO history VALUES ('old'), ('old'), ('old');
		CREATE TABLE jobs (id serial PRIMARY KEY); INSERT INTO jobs SELECT FROM generate_series(1, 20)`)
	p.drain()
	p.follow()
	p.keepWriting(2*time.Millisecond, `UPDATE accounts SET balance = balance + 1 WHERE id = (SELECT 10 + (random() * 1990)::int); UPDATE branches SET balance = balance + 1;
			INSERT INTO history VALUES ('new', clock_timestamp()), ('always the same', NULL)`,
		"UPDATE flags SET is_set = NOT is_set WHERE random() < 0.2; UPDATE loose_flags SET is_set = NOT is_set WHERE random() < 0.2",
		"INSERT INTO jobs DEFAULT VALUES; DELETE FROM jobs WHERE id = (SELECT min(id) FROM jobs)")
	p.wantClean()

	p.target.exec(`UPDATE accounts SET balance = -1 WHERE id = 1; DELETE FROM accounts WHERE id = 2; INSERT INTO accounts VALUES (0, 0);
		DELETE FROM history WHERE ctid IN (SELECT ctid FROM history WHERE note = 'old' LIMIT 2); INSERT INTO history VALUES ('stray')`)
	p.wantFindings(withRepair, true, "accounts: 1 extra id=0", "accounts: 1 changed id=1 balance", "accounts: 1 missing id=2",
		`history: 2 missing note="old", at=NULL`, `history: 1 extra note="stray", at=NULL`)

	const notes = "SELECT string_agg(note, ' ') FROM history WHERE note IN ('old', 'stray')"
	if got := harness.PostgresValue[string](t, p.TargetURL, notes); got != "old old old" {
		t.Errorf("the history has %q after the repair", got)
	}
}

func TestVerifyCountsARowThatNeverStandsStillAsBusy(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	const table = "CREATE TABLE branches (id int PRIMARY KEY, balance int); INSERT INTO branches VALUES "
	p.source.exec(table + "(1, 1)")
	p.target.exec(table + "(1, 0)")

	var report verify.Report
	err := p.with(func(s *replica.Sync) (err error) {
		s.Source = observedSource{s.Source, func() { p.source.exec("UPDATE branches SET balance = balance + 1") }}
		report, err = verify.Run(t.Context(), s, withRepair)
		return err
	})

	// Without a sync, nothing says that the target follows this row.
	if err != nil || report.Tables[0].Busy != 1 || report.Tables[0].Found() != 0 || report.IsClean() {
		t.Errorf("the report is %+v: %v", report, err)
	}
}

//tier:soak
func TestVerifyRepairsAgainWhatItHasOverwritten(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec("CREATE TABLE items (id int PRIMARY KEY, name text); INSERT INTO items VALUES (1, 'old')")
	p.drain()
	p.follow()
	p.target.exec("UPDATE items SET name = 'wrong'")

	isNew := func() error {
		if name := harness.PostgresValue[string](t, p.TargetURL, "SELECT name FROM items"); name != "new" {
			return fmt.Errorf("the target has %q", name)
		}

		return nil
	}

	overtake := sync.OnceFunc(func() {
		p.source.exec("UPDATE items SET name = 'new'")
		harness.Eventually(t, patience, isNew)
	})
	p.beforeApply = func([]*db.Set) { overtake() }
	p.wantFindings(withRepair, true, "items: 1 changed id=1 name")
	if err := isNew(); err != nil {
		t.Error(err)
	}
}

//tier:soak
func TestVerifySaysThatTheSyncIsStopped(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec("CREATE TABLE items (id int PRIMARY KEY); CREATE TABLE log (line text)")
	p.drain()
	p.source.exec("INSERT INTO items VALUES (1); INSERT INTO log VALUES ('once')")

	report := p.wantFindings(verify.Options{Repairs: true, Patience: 100 * time.Millisecond}, false, "items: 1 missing id=1", `log: 1 missing line="once"`)
	if report.Sync != verify.SyncStopped || report.Tables[0].Repaired != 1 || !strings.Contains(report.Tables[1].Refusal, "start the sync") {
		t.Errorf("the report is %+v", report)
	}

	// A repair of the table without a key would have doubled its row.
	p.drain()
	p.wantClean()
}

func TestVerifySkipsATableThatIsBeingCopied(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec("CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_ = p.run(ctx, replica.Job{Gate: func() error {
		if len(p.status().Tables) > 0 {
			cancel()
		}

		return ctx.Err()
	}})

	p.wantFindings(verify.Options{Patience: 100 * time.Millisecond}, false, "items: the sync is still copying it")
}

func TestVerifyRepairsTablesWithConstraints(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	const schema = `CREATE TABLE parents (id int PRIMARY KEY, name text UNIQUE); CREATE TABLE children (id int PRIMARY KEY, parent int REFERENCES parents);`
	p.source.exec(schema + "INSERT INTO parents VALUES (1, 'a'), (2, 'b'); INSERT INTO children VALUES (1, 1), (2, 2)")

	// Parent 8 has the name that parent 1 needs. Parent 9 can't go while child 2 refers to it.
	p.target.exec(schema + "INSERT INTO parents VALUES (8, 'a'), (9, 'z'); INSERT INTO children VALUES (2, 9), (3, 8)")

	// An ordinary role can't switch foreign keys off.
	p.TargetURL = harness.PostgresRole(t, p.TargetURL, harness.PostgresWriter)
	if report := p.verify(withRepair); !report.IsClean() || report.Tables[0].Repaired != 3 || report.Tables[1].Repaired != 4 {
		t.Errorf("the report is %+v", report)
	}

	p.wantClean()
}

func TestVerifyStaysWithinItsMemory(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	const table = "CREATE TABLE items (id int PRIMARY KEY, n int); INSERT INTO items SELECT id, %s FROM generate_series(1, 5000) id"
	p.source.exec(fmt.Sprintf(table, "0"))
	p.target.exec(fmt.Sprintf(table, "1"))

	report := p.wantFindings(verify.Options{Listed: 1}, false, "items: 1 changed id=1 n").Tables[0]
	if report.Changed != 5000 || report.HasMore {
		t.Errorf("with enough memory, the report is %+v", report)
	}

	report = p.verify(verify.Options{Repairs: true, Memory: 100_000}).Tables[0]
	if !report.HasMore || report.IsClean() || report.Changed == 0 || report.Changed > 500 || report.Repaired != report.Changed {
		t.Errorf("with little memory, the report is %+v", report)
	}
}
