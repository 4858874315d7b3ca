//go:build servers

package dbsync

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

var routeRemedies = regexp.MustCompile(`dlq|on_error|transform|csv\.|set on_inexact`)

// wantUnfit runs the sync until it stops at a value.
func (p *pair) wantUnfit(parts ...string) {
	p.t.Helper()
	err := p.tryDrain()
	if !errors.Is(err, db.ErrValue) || routeRemedies.MatchString(err.Error()) {
		p.t.Fatalf("the sync returned %v, want an ErrValue with its own remedies", err)
	}

	wantText(p.t, err.Error(), parts...)
}

func newLenientPair(t *testing.T) *mysqlPair {
	t.Parallel()
	p := newMySQLPair(t, &harness.MySQL(t).MySQLAccess, true)
	p.change("SET sql_mode = 'ALLOW_INVALID_DATES'")
	return p
}

func (p *mysqlPair) wantSummary(table, columns, want string) {
	p.t.Helper()
	if got := p.summary(p.target, table, columns); got != want {
		p.t.Errorf("%s has %q, want %q", table, got, want)
	}
}

//tier:soak
func TestZeroDatesBecomeNullOnceChosen(t *testing.T) {
	p := newLenientPair(t)
	harness.PostgresExec(t, p.TargetURL, "CREATE TABLE mine (id int PRIMARY KEY, spelled text, d date NOT NULL)")
	p.change(`CREATE TABLE posts (id int PRIMARY KEY, at datetime NOT NULL, n int NOT NULL); CREATE TABLE mine (id int PRIMARY KEY, spelled date, d date NOT NULL);
		CREATE TABLE visits (id int, d date NOT NULL) PARTITION BY RANGE COLUMNS (d) (PARTITION old VALUES LESS THAN ('2000-01-01'), PARTITION new VALUES LESS THAN (MAXVALUE))`)
	p.drain()

	p.change(`INSERT INTO posts VALUES (1, 0, 0), (2, '2024-02-29', 20240101), (3, '2023-02-29', 0); INSERT INTO visits VALUES (1, 0), (1, 0), (2, '2024-00-01');
		CREATE TABLE late (id int PRIMARY KEY, at timestamp NOT NULL); INSERT INTO late VALUES (1, 0)`)
	p.wantUnfit("0000-00-00", "--zero-dates null")

	p.Choices.ZeroDates = db.ZeroDatesNull
	p.drain()
	p.change("DELETE FROM visits WHERE id = 1 LIMIT 1; ALTER TABLE posts ADD added date NOT NULL DEFAULT '0000-00-00'; UPDATE posts SET id = 4 WHERE id = 3")
	p.drain()
	p.wantSummary("posts", "id, at, added", "1 2|2024-02-29 00:00:00 4")
	p.wantSummary("visits", "id, d", "1 2")
	p.wantSummary("late", "id, at", "1")
	wantText(t, p.log.String(), "become NULL", "column=at", "column=added")

	p.change("ALTER TABLE visits DROP PARTITION old; ALTER TABLE posts MODIFY n date NOT NULL")
	p.drain()
	p.wantSummary("visits", "id, d", "2")
	p.wantSummary("posts", "id, n", "1 2|2024-01-01 4")

	p.change("INSERT INTO mine VALUES (1, 0, 0)")
	p.wantUnfit("allow NULL")
	harness.PostgresExec(t, p.TargetURL, "ALTER TABLE mine ALTER d DROP NOT NULL; UPDATE posts SET at = now() WHERE id = 1")
	p.drain()
	p.wantSummary("mine", "spelled, d", "0000-00-00")
	if found := p.repairAll(); found != 1 {
		t.Errorf("%d rows differed, want 1", found)
	}

	p.change("CREATE TABLE days (d date PRIMARY KEY); INSERT INTO days VALUES (0)")
	p.wantUnfit("a key can't be NULL")
}

//tier:soak
func TestNULCharactersChangeOnceChosen(t *testing.T) {
	for choice, with := range map[string]string{db.NULStrip: "", db.NULReplace: "\uFFFD"} {
		t.Run(choice, func(t *testing.T) {
			p, mqbctl := newLenientPair(t), newCommand(t)
			p.change(`CREATE TABLE notes (id int, body text NOT NULL, doc json, data blob); CREATE TABLE names (name varchar(9) PRIMARY KEY, doc json);
				INSERT INTO notes VALUES (1, '\0', NULL, NULL), (2, 'a\0\\u0000', JSON_OBJECT('\0k', '\\\0\\u0000'), '\0'), (3, 'x\0', JSON_QUOTE('\0'), NULL)`)
			p.wantUnfit("--nul-chars strip")
			wantText(t, mqbctl.want(0, "sync", p.SourceURL, p.TargetURL, "--drain", "--nul-chars", choice), "NUL characters", "body", "doc")

			p.change("DELETE FROM notes WHERE id = 3")
			mqbctl.want(0, "sync", p.SourceURL, p.TargetURL, "--drain")
			p.wantSummary("notes", "id, body, doc, data", strings.ReplaceAll(`1|_ 2|a_\u0000|{"_k": "\\_\\u0000"}|\x00`, "_", with))
			mqbctl.want(0, "verify", p.SourceURL, p.TargetURL)
			wantText(t, mqbctl.want(1, "sync", p.SourceURL, p.TargetURL, "--drain", "--nul-chars", "fail"), "can't change again")

			p.Choices.NULChars = choice
			for values, remedy := range map[string]string{`'a\0', NULL`: "merge rows", `'a', JSON_OBJECT('k\0', 1, 'k` + with + `', 2)`: "one name"} {
				p.change("INSERT INTO names VALUES (" + values + ")")
				p.wantUnfit(remedy, "sync recopy")
				p.change("DELETE FROM names")
				mqbctl.want(0, "sync", "recopy", p.SourceURL, p.TargetURL, "names")
				p.drain()
			}
		})
	}
}

//tier:soak
func TestAnUnfitValueNamesRemediesThatWork(t *testing.T) {
	for system, statements := range map[string][2]string{
		"PostgreSQL": {"CREATE TABLE t (id int PRIMARY KEY, v int)", "ALTER TABLE t ALTER v TYPE text"},
		"MySQL":      {"CREATE TABLE t (id int PRIMARY KEY, v int)", "ALTER TABLE t MODIFY v text"},
		"SQLite":     {"CREATE TABLE t (id int PRIMARY KEY, v real)", "DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, v text)"},
	} {
		t.Run(system, func(t *testing.T) {
			p := newVerifiedPair(t, "PostgreSQL to "+system)
			p.source.exec("CREATE TABLE t (id int PRIMARY KEY, v numeric); INSERT INTO t VALUES (1, 0.12345678901234567890123)")
			p.target.exec(statements[0])
			p.wantUnfit("--on-inexact round")

			p.source.exec("UPDATE t SET v = 1e400")
			p.wantUnfit("a type that holds the value")

			p.target.exec(statements[1])
			p.drain()
		})
	}
}

//tier:soak
func TestClickHouseGetsDistantYearsAndNullForZeroDates(t *testing.T) {
	t.Parallel()
	source, random := newVerifiedDatabase(t, "MySQL"), newOddRandom(t)
	p := newClickHousePair(t, source.url)
	source.exec("SET sql_mode = ''; CREATE TABLE t (id int PRIMARY KEY, d date NOT NULL, at datetime(6) NOT NULL)")

	var want []string
	for _, years := range [][]int{{1, 69, 1582, 1 + random.IntN(1899)}, {1899, 2300, 9999, 2300 + random.IntN(7700)}} {
		for _, year := range years {
			want = append(want, fmt.Sprintf("%d|%04d-01-01|%04[2]d-12-31 23:59:59.999999", len(want), year))
			source.exec("INSERT INTO t VALUES ('" + strings.ReplaceAll(want[len(want)-1], "|", "', '") + "')")
		}

		p.drain()
	}

	source.exec("INSERT INTO t VALUES (9, 0, 0)")
	p.wantUnfit("--zero-dates null")

	p.Choices.ZeroDates = db.ZeroDatesNull
	source.exec("ALTER TABLE t ADD added date NOT NULL DEFAULT '0000-00-00', ADD until datetime DEFAULT '9999-12-31'; DELETE FROM t WHERE id = 0")
	p.drain()
	p.wantRows("t", "id, d, at", strings.Join(want[1:], " ")+" 9|NULL|NULL")
	if found := p.repairAll(); found > 0 {
		t.Errorf("%d rows differed", found)
	}
}

//tier:soak
func TestClickHouseThatClampsYearsGetsNone(t *testing.T) {
	p := postgresToClickHouse(t, "CREATE TABLE t (id int PRIMARY KEY, d date, at timestamp); INSERT INTO t VALUES (1, '9999-01-01', NULL)")
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.server.Addr})
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(`"9999-`), []byte(`"2299-`))))
		proxy.ServeHTTP(w, r)
	}))
	defer older.Close()
	defer func(direct string) { p.TargetURL = direct }(p.TargetURL)

	p.TargetURL = "clickhouse://" + older.Listener.Addr().String() + "/" + p.database
	p.wantUnfit("9999-01-01", "Date32")
	p.change("UPDATE t SET d = NULL, at = '9999-01-01'")
	p.wantUnfit("9999-01-01", "DateTime64")
}
