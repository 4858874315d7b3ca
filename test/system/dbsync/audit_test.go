//go:build servers

package dbsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/test/harness"
)

const auditAlarm = "the target differs from the source"

// awaitAudit waits for a result of a table.
func (p *pair) awaitAudit(name string, isWanted func(state.AuditResult) bool) (result state.AuditResult) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 3*patience)
	defer cancel()

	for range wait.Poll(ctx, 200*time.Millisecond) {
		for _, table := range p.status().Tables {
			if table.Name.Table != name || table.Audit == nil {
				continue
			}

			if result = *table.Audit; isWanted(result) {
				return result
			}
		}
	}

	p.t.Fatalf("the last audit of %s is %+v", name, result)
	return result
}

func equalFromNow() func(state.AuditResult) bool {
	now := time.Now()
	return func(result state.AuditResult) bool { return result.EqualAt.After(now) && result.Difference == "" }
}

func wasEqual(result state.AuditResult) bool { return !result.EqualAt.IsZero() }

func differsBy(text string) func(state.AuditResult) bool {
	return func(result state.AuditResult) bool { return result.Difference == text }
}

func (p *pair) wantNoAlarm() {
	p.t.Helper()
	if strings.Contains(p.log.String(), auditAlarm) {
		p.t.Fatal("the audit has raised a false alarm")
	}
}

// followWith is follow for a sync that the test has changed.
func (p *pair) followWith(change func(*replica.Sync)) (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := p.with(func(s *replica.Sync) error {
			change(s)
			return s.Run(ctx, replica.Job{Owner: state.Owner{ID: "changed"}})
		})
		if ctx.Err() == nil {
			p.t.Error("sync:", err)
		}
	})

	stop = func() {
		cancel()
		running.Wait()
	}
	p.t.Cleanup(stop)
	return stop
}

// scannedTarget calls a function for each row of a scan of a whole table.
type scannedTarget struct {
	db.Target
	onRow func(context.Context) error
}

// Connect leaves the run's own session as it is, with its optional interfaces.
func (t *scannedTarget) Connect(ctx context.Context, term uint64) (db.Session, error) {
	session, err := t.Target.Connect(ctx, term)
	if ctx.Value(t) == nil {
		return session, err
	}

	return scannedSession{session, t}, err
}

func onAuditedRow(onRow func(context.Context) error) func(*replica.Sync) {
	return func(s *replica.Sync) {
		target, auditor := &scannedTarget{s.Target, onRow}, s.Auditor
		s.Target = target
		s.Auditor = func(ctx context.Context, audit *audits.Handle) { auditor(context.WithValue(ctx, target, true), audit) }
	}
}

type scannedSession struct {
	db.Session
	target *scannedTarget
}

func (s scannedSession) Scan(ctx context.Context, table, from *db.Table, keys []db.Row, each func(db.Row) error) error {
	return s.Session.Scan(ctx, table, from, keys, func(row db.Row) error {
		if keys != nil {
			return each(row)
		}

		return errors.Join(each(row), s.target.onRow(ctx))
	})
}

// make soak-audit sets the variables.
//
//tier:soak
func TestTheAuditUnderLoadFindsOnlyTheChangedRow(t *testing.T) {
	t.Parallel()
	rows, rowsErr := strconv.Atoi(cmp.Or(os.Getenv("MQB_AUDIT_ROWS"), "5000"))
	load, loadErr := time.ParseDuration(cmp.Or(os.Getenv("MQB_AUDIT_LOAD"), "0s"))
	if err := cmp.Or(rowsErr, loadErr); err != nil {
		t.Fatal(err)
	}

	synced, admin := newRolePair(t, fmt.Sprintf(`
		CREATE TABLE accounts (id int PRIMARY KEY, balance int, filler char(84)); INSERT INTO accounts SELECT n, 0, '' FROM generate_series(1, %d) n;
		CREATE TABLE tellers (id int PRIMARY KEY, balance int); INSERT INTO tellers SELECT n, 0 FROM generate_series(0, 9) n;
		CREATE TABLE branches (id int PRIMARY KEY, balance int); INSERT INTO branches VALUES (1, 0);
		CREATE TABLE history (delta int, at timestamptz);
		CREATE TABLE jobs (id serial PRIMARY KEY); INSERT INTO jobs SELECT FROM generate_series(1, 20)`, rows))
	p := &verifiedPair{pair: synced}
	p.VerifyEvery = time.Second
	p.follow()
	if result := p.awaitAudit("accounts", wasEqual); result.Rows != int64(rows) {
		t.Errorf("the result is %+v", result)
	}

	// The transaction of pgbench, and a queue. A short run leaves the CPU to other tests.
	transaction := fmt.Sprintf(`UPDATE accounts SET balance = balance + 1 WHERE id = (SELECT 2 + (random() * %d)::int);
		UPDATE tellers SET balance = balance + 1 WHERE id = (SELECT (random() * 9)::int); UPDATE branches SET balance = balance + 1;
		INSERT INTO history VALUES (1, clock_timestamp()); INSERT INTO jobs DEFAULT VALUES; DELETE FROM jobs WHERE id = (SELECT min(id) FROM jobs)`, rows)
	if load == 0 {
		p.keepWriting(10*time.Millisecond, transaction)
	} else {
		p.keepWriting(0, transaction+"; SET synchronous_commit = off")
	}

	began, audits := time.Now(), 0
	for ; audits < 2 || time.Since(began) < load; audits++ {
		isEqual := equalFromNow()
		for _, table := range []string{"accounts", "branches", "history", "jobs", "tellers"} {
			p.awaitAudit(table, isEqual)
		}

		p.wantNoAlarm()
	}

	t.Logf("all tables were found equal %d times in %s, during %d transactions; %d audits gave no result", audits, time.Since(began),
		harness.PostgresValue[int](t, p.SourceURL, "SELECT balance FROM branches"), strings.Count(p.log.String(), "could not compare"))

	admin.inTarget("UPDATE accounts SET filler = 'private' WHERE id = 1")
	began = time.Now()
	p.awaitAudit("accounts", differsBy("1 different row"))
	t.Logf("found the row among %d in %s", rows, time.Since(began))

	p.wantFindings(withRepair, true, "accounts: 1 changed id=1 filler")
	p.awaitAudit("accounts", equalFromNow())
	if log := p.log.String(); !strings.Contains(log, auditAlarm) || strings.Contains(log, "private") || strings.Contains(log, "id=1") {
		t.Error("the log lacks the alarm, or has values")
	}
}

//tier:soak .*(MySQL|ClickHouse|MongoDB)
func TestTheAuditKeepsADifferenceUntilItsRepair(t *testing.T) {
	t.Parallel()
	check := func(p *verifiedPair) {
		p.VerifyEvery = time.Hour
		stop := p.follow()
		p.awaitAudit("items", differsBy("1 different row"))
		stop()

		p.VerifyEvery = 0
		stop = p.follow()
		if report := p.verify(withRepair); !report.IsClean() || p.status().Tables[0].Audit != nil {
			p.t.Fatalf("the report is %+v, and the audit %+v", report, p.status().Tables[0].Audit)
		}

		stop()
		p.VerifyEvery = time.Hour
		p.follow()
		p.awaitAudit("items", wasEqual)
	}

	for _, systems := range []string{"MySQL to MySQL", "PostgreSQL to SQLite", "PostgreSQL to ClickHouse"} {
		t.Run(systems, func(t *testing.T) {
			p := newVerifiedPair(t, systems)
			p.source.exec("CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)")
			if p.drain(); strings.HasSuffix(systems, "ClickHouse") {
				p.target.exec("INSERT INTO $db.items (id) VALUES (2)")
			} else {
				p.target.exec("INSERT INTO items VALUES (2)")
			}

			check(p)
		})
	}

	t.Run("MongoDB", func(t *testing.T) {
		t.Parallel()
		server := harness.Mongo(t)
		source, target := server.NewDatabase(t), server.NewDatabase(t)
		p := &verifiedPair{pair: newPair(t, server.URL(source.Name()), server.URL(target.Name()))}
		_, sourceErr := source.Collection("items").InsertOne(t.Context(), bson.M{"_id": 1})
		p.drain()
		if _, err := target.Collection("items").InsertOne(t.Context(), bson.M{"_id": 2}); err != nil || sourceErr != nil {
			t.Fatal(err, sourceErr)
		}

		check(p)
	})
}

//tier:soak
func TestTheAuditResumesWithTheNextOwnerAndEndsWithTheSync(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (1)")
	p.VerifyEvery = time.Hour
	stop := p.followWith(onAuditedRow(func(ctx context.Context) error { return wait.For[bool](ctx, nil) }))
	first := p.awaitAudit("a", wasEqual)
	stop()

	stop = p.follow()
	p.awaitAudit("b", wasEqual)
	p.inSource("CREATE TABLE c (id int PRIMARY KEY)") // its audit comes after all that were due
	p.awaitAudit("c", wasEqual)
	if later := p.awaitAudit("a", wasEqual); later != first {
		t.Errorf("the first table was audited again: %+v", later)
	}

	stop()
	p.VerifyEvery = 0
	if err := p.with(func(s *replica.Sync) error { return s.Recopy(t.Context(), []string{"a"}) }); err != nil {
		t.Fatal(err)
	}

	const results = "SELECT count(*) FROM __mqb_sync WHERE item LIKE 'audit/%'"
	p.drain()
	p.wantInTarget(results, "2")
	if err := p.with(func(s *replica.Sync) error { return s.End(t.Context(), false) }); err != nil {
		t.Fatal(err)
	}

	p.wantInTarget(results, "0")
}

func TestTheAuditOfAnEarlierTermStoresNothing(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE a (id int PRIMARY KEY)")
	p.drain()

	var err error
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_ = p.with(func(s *replica.Sync) error {
		s.Auditor = func(_ context.Context, audit *audits.Handle) {
			defer cancel()
			_, err = audit.Store(ctx, db.Name{Schema: "public", Table: "a"}, func(*state.AuditResult) {
				p.inTarget("UPDATE __mqb_sync SET value = '99' WHERE item = ''")
			})
		}

		return s.Run(ctx, replica.Job{})
	})

	if !errors.Is(err, checkpoint.ErrFenced) || p.status().Tables[0].Audit != nil {
		t.Errorf("the audit was not fenced: %v", err)
	}
}

// The table is larger than the buffers of a connection, so the server holds its lock while the scan hangs.
//
//tier:soak
func TestTheAuditGivesWayToMigrations(t *testing.T) {
	t.Parallel()
	for _, systems := range []string{withinPostgres, "PostgreSQL to MySQL"} {
		t.Run(systems, func(t *testing.T) {
			p := newVerifiedPair(t, systems)
			p.source.exec("CREATE TABLE items (id int PRIMARY KEY, n int, note text); INSERT INTO items SELECT n, n, repeat('x', 60000) FROM generate_series(1, 200) n")
			p.VerifyEvery, p.MaxRate = time.Second, 1<<30

			var mustHang atomic.Bool
			hangs := make(chan bool, 1)
			p.followWith(onAuditedRow(func(ctx context.Context) error {
				if !mustHang.Swap(false) {
					return nil
				}

				hangs <- true
				return wait.For[bool](ctx, nil)
			}))

			for _, step := range []struct{ migration, table string }{{"ADD extra int", "items"}, {"ALTER n TYPE text USING n + 1", "items"}, {"RENAME TO things", "things"}} {
				mustHang.Store(true)
				select {
				case <-hangs:
				case <-time.After(patience):
					t.Fatal("no audit begins")
				}

				p.source.exec("ALTER TABLE items " + step.migration)
				p.awaitAudit(step.table, equalFromNow())
			}

			p.wantNoAlarm()
		})
	}
}

//tier:soak
func TestTheAuditReportsAMissingTableAndUnloggedChanges(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE lost (id int PRIMARY KEY); CREATE TABLE partial (n int); INSERT INTO partial VALUES (1), (2)")
	p.VerifyEvery = time.Second
	p.follow()
	p.awaitAudit("partial", wasEqual)

	p.inSource("DELETE FROM partial WHERE n = 1")
	p.inTarget("DROP TABLE lost")
	p.awaitAudit("partial", differsBy("1 different row"))
	p.awaitAudit("lost", differsBy("the target has no such table"))
}

//tier:soak
func TestTheAuditWaitsForASyncThatFallsBehind(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"UPDATE b SET n = 2", "ALTER TABLE b ALTER n TYPE int USING 2"} {
		t.Run(change, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, "CREATE TABLE a (id int PRIMARY KEY, n int); INSERT INTO a VALUES (1, 1); CREATE TABLE b (LIKE a INCLUDING ALL); INSERT INTO b TABLE a")
			p.VerifyEvery = time.Second
			blocker := harness.PostgresConnect(t, p.TargetURL)
			holdUp := sync.OnceValue(func() error {
				_, err := blocker.Exec(t.Context(), "SET idle_in_transaction_session_timeout = '8s'; BEGIN; SELECT FROM b FOR UPDATE")
				p.inSource(change)
				return err
			})

			p.followWith(onAuditedRow(func(context.Context) error { return holdUp() }))
			p.awaitAudit("b", wasEqual)
			p.wantInTarget("SELECT n FROM b", "2")
			p.wantNoAlarm()
		})
	}
}
