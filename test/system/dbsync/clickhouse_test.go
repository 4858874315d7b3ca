//go:build servers

package dbsync

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

// clickHousePair is a sync into a new database of ClickHouse.
type clickHousePair struct {
	*pair
	server   *harness.ClickHouseServer
	database string
}

func newClickHousePair(t *testing.T, sourceURL string) *clickHousePair {
	p := &clickHousePair{server: harness.ClickHouse(t), database: "sync_" + strings.ToLower(rand.Text())}
	p.server.Query(t, "CREATE DATABASE "+p.database)
	p.pair = newPair(t, sourceURL, "clickhouse://"+p.server.Addr+"/"+p.database)
	return p
}

// postgresToClickHouse returns a sync whose source has run some statements.
func postgresToClickHouse(t *testing.T, statements string) *clickHousePair {
	t.Parallel()
	p := newClickHousePair(t, harness.Postgres(t).NewDatabase(t))
	p.change(statements)
	return p
}

func (p *clickHousePair) change(statements string) {
	p.t.Helper()
	harness.PostgresExec(p.t, p.SourceURL, statements)
}

// rows returns some columns of a table, with | between values and a space between rows.
func (p *clickHousePair) rows(table, columns string) string {
	p.t.Helper()
	text := p.server.Query(p.t, "SELECT "+columns+" FROM "+p.database+"."+table+" FINAL ORDER BY 1 FORMAT TabSeparatedRaw")
	return strings.NewReplacer("\t", "|", "\n", " ", `\N`, "NULL").Replace(text)
}

func (p *clickHousePair) wantRows(table, columns, want string) {
	p.t.Helper()
	if got := p.rows(table, columns); got != want {
		p.t.Fatalf("%s has\n%s\nwant\n%s", table, got, want)
	}
}

// toasted is stored outside its row, so the log leaves it out of updates that don't change it.
const toasted = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 400) n)"

//tier:soak
func TestClickHouseFollowsChangesAndAlterations(t *testing.T) {
	p := postgresToClickHouse(t, `CREATE TABLE docs (id int PRIMARY KEY, note text, gone int NOT NULL, body text);
		INSERT INTO docs SELECT n, 'first', n, `+toasted+` FROM generate_series(1, 4) n`)
	p.drain()

	p.change(`UPDATE docs SET note = 'patched' WHERE id = 1; UPDATE docs SET id = 20 WHERE id = 2; DELETE FROM docs WHERE id = 3; INSERT INTO docs VALUES (5, NULL, 5, '')`)
	p.drain()

	p.change(`ALTER TABLE docs ADD ratio float8 DEFAULT 0.30000000000000004, ADD at timestamptz DEFAULT '1969-07-20 20:17:40.5Z', DROP gone; ALTER TABLE docs RENAME note TO title`)
	p.change(`UPDATE docs SET title = 'later' WHERE id = 4`)
	p.drain()

	const fills = "|0.30000000000000004|1969-07-20 20:17:40.500000"
	p.wantRows("docs", "id, title, gone, length(body), ratio, at", "1|patched|1|12800"+fills+" 4|later|4|12800"+fills+" 5|NULL|5|0"+fills+" 20|first|2|12800"+fills)
	if strings.Contains(p.log.String(), "copied again") {
		t.Error("the table was copied again")
	}

	p.change(`ALTER TABLE docs ALTER id TYPE bigint; CREATE SCHEMA ` + p.database + `_sales; CREATE TABLE ` + p.database + `_sales.added AS SELECT 1 AS id;
		ALTER TABLE ` + p.database + `_sales.added ADD PRIMARY KEY (id)`)
	p.change(`TRUNCATE docs; INSERT INTO docs (id) VALUES (5000000000)`)
	p.drain()
	p.wantRows("docs", "id", "5000000000")
	if got := p.server.Query(t, "SELECT id FROM "+p.database+"_sales.added"); got != "1" {
		t.Errorf("the new table has %q", got)
	}
}

//tier:soak
func TestClickHouseGetsValuesExactlyOrNotAtAll(t *testing.T) {
	const values = `'\x00ff27', E'it''s \\ "😀"', 'NaN', 1e-45, -12345678901234567890.10, '1900-01-01', '2024-03-31 02:30:00.000001', '1 mon -2 days',
		'{"a": null}', 'null', '{{1,NULL},{2,3}}', 'ok', B'0101', '0b5e2a1c-0000-4000-8000-00000000000f', true`
	p := postgresToClickHouse(t, `CREATE TYPE mood AS ENUM ('ok');
		CREATE TABLE kinds (id int, b bytea, t text, n numeric, f real, m numeric(22,2), d date, ts timestamp, i interval,
			j jsonb, jn json, list int[], e mood, bits varbit, u uuid, flag bool, PRIMARY KEY (id, b));
		INSERT INTO kinds VALUES (1, `+values+`)`)
	p.drain()
	p.change(`INSERT INTO kinds VALUES (2, ` + values + `), (3, ` + values + `); INSERT INTO kinds (id, b) VALUES (4, '')`)
	p.change(`DELETE FROM kinds WHERE id = 3`)
	p.drain()

	const want = `|00FF27|it's \ "😀"|NaN|1e-45|-12345678901234567890.1|1900-01-01|2024-03-31 02:30:00.000001|1 mon -2 days|` +
		`{"a": null}|null|[[1,null],[2,3]]|ok|0101|0b5e2a1c-0000-4000-8000-00000000000f|true`
	p.wantRows("kinds", "id, hex(b), t, n, f, m, d, ts, i, j, jn, list, e, bits, u, flag", "1"+want+" 2"+want+" 4|"+strings.Repeat("|NULL", 14))

	p.change(`ALTER TABLE kinds ALTER m TYPE numeric`)
	p.drain()
	p.server.Query(t, "INSERT INTO "+p.database+".kinds (id, b, t, __mqb_version) SELECT id * id, b, 'wrong', __mqb_version FROM "+p.database+".kinds FINAL WHERE id < 3")
	wantRepair(p.pair, `changed 1, missing 0, extra 1`)

	p.change(`UPDATE kinds SET d = '10000-01-01' WHERE id = 1`)
	err := p.tryDrain()
	if !errors.Is(err, db.ErrValue) || connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "column d of public.kinds has the value") {
		t.Fatalf("the sync returned %v, want an error that names the value", err)
	}
}

// wantRepair verifies and repairs a sync. want describes its last table.
func wantRepair(p *pair, want string) {
	p.t.Helper()
	defer p.follow()()

	var report verify.Report
	err := p.with(func(s *replica.Sync) (err error) {
		report, err = verify.Run(p.t.Context(), s, verify.Options{Repairs: true, Patience: patience})
		return err
	})
	if err != nil || !report.IsClean() {
		p.t.Fatalf("verify returned %+v, %v", report, err)
	}

	table := report.Tables[len(report.Tables)-1]
	if got := fmt.Sprintf("changed %d, missing %d, extra %d", table.Changed, table.Missing, table.Extra); got != want {
		p.t.Fatalf("verify found %+v, want %s", table, want)
	}
}

func TestClickHouseRefusesATableWithoutAKey(t *testing.T) {
	p := postgresToClickHouse(t, `CREATE TABLE log (line text)`)
	if err := p.tryDrain(); err == nil || !strings.Contains(err.Error(), "Give public.log a primary key") {
		t.Fatalf("the sync returned %v", err)
	}
}

// If the swap were repeated, each row would get the large value of the other.
//
//tier:soak
func TestClickHouseSurvivesACrashAfterSwappedKeys(t *testing.T) {
	p := postgresToClickHouse(t, `CREATE TABLE docs (id int PRIMARY KEY, name text, body text);
		INSERT INTO docs VALUES (1, 'a', 'a' || `+toasted+`), (2, 'b', 'b' || `+toasted+`)`)
	p.drain()
	p.change(`UPDATE docs SET id = 0 WHERE id = 1; UPDATE docs SET id = 1 WHERE id = 2; UPDATE docs SET id = 2 WHERE id = 0`)

	const columns, swapped = "id, name, left(body, 1)", "1|b|b 2|a|a"
	crash := errors.New("crash")
	err := p.run(t.Context(), replica.Job{Drains: true, Gate: func() error {
		if p.rows("docs", columns) == swapped {
			return crash
		}

		return nil
	}})
	if !errors.Is(err, crash) {
		t.Fatalf("the run returned %v", err)
	}

	p.drain()
	p.wantRows("docs", columns, swapped)
}

// freezeAtCommit starts a run that stops before the first commit at which isDue is true. thaw lets it
// continue, and returns its error.
func freezeAtCommit(p *pair, isDue func() bool) (thaw func() error) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	p.t.Cleanup(cancel)

	frozen, thawed, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	freeze := sync.OnceFunc(func() {
		close(frozen)
		select {
		case <-thawed:
		case <-ctx.Done():
		}
	})
	go func() {
		ended <- p.run(ctx, replica.Job{Gate: func() error {
			if isDue() {
				freeze()
			}

			return nil
		}})
	}()

	select {
	case <-frozen:
	case err := <-ended:
		p.t.Fatal("the run ended before it froze:", err)
	}

	return func() error {
		close(thawed)
		return <-ended
	}
}

func TestClickHouseFollowsMariaDBPastAFrozenOwner(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	database := server.NewDatabase(t)
	source := server.Connect(t, database)
	harness.MariaDBExec(t, source, `SET GLOBAL binlog_row_metadata = 'FULL';
		CREATE TABLE people (id bigint unsigned PRIMARY KEY, name varchar(10), born datetime(3), photo blob, flags bit(4));
		INSERT INTO people VALUES (18446744073709551615, 'first', '1950-01-01 00:00:00.5', x'ff00', b'0101'), (1, 'deleted', NULL, NULL, NULL)`)

	p := newClickHousePair(t, server.URL(database))
	p.drain()
	harness.MariaDBExec(t, source, "UPDATE people SET name = 'stale'")
	thaw := freezeAtCommit(p.pair, func() bool { return p.rows("people", "name") == "stale stale" })

	harness.MariaDBExec(t, source, "UPDATE people SET name = 'latest'; DELETE FROM people WHERE id = 1")
	p.drain()
	before := fmt.Sprint(p.status())
	if err := thaw(); errors.Is(err, context.DeadlineExceeded) || fmt.Sprint(p.status()) != before {
		t.Fatalf("the frozen run returned %v, and left %v of %s", err, p.status(), before)
	}

	p.wantRows("people", "id, name, born, hex(photo), flags", "18446744073709551615|latest|1950-01-01 00:00:00.500|FF00|0101")
}
