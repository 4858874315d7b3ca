//go:build servers

package dbsync

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// serverOfPairs returns the server of newPostgresPair. make soak sets the variable to another major version.
func serverOfPairs(t *testing.T) *harness.PostgresServer {
	major, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_SYNC_POSTGRES"), "0"))
	if err != nil {
		t.Fatal(err)
	}

	return harness.PostgresVersion(t, major)
}

// newPostgresPair returns a sync between two new databases. The source has run the statements.
func newPostgresPair(t *testing.T, statements string) *pair {
	server := serverOfPairs(t)
	p := newPair(t, server.NewDatabase(t), server.NewDatabase(t))
	p.inSource(statements)
	return p
}

// inSource runs statements in a PostgreSQL source, each string in a transaction of its own.
func (p *pair) inSource(transactions ...string) {
	p.t.Helper()
	for _, sql := range transactions {
		harness.PostgresExec(p.t, p.SourceURL, sql)
	}
}

func (p *pair) inTarget(sql string) {
	p.t.Helper()
	harness.PostgresExec(p.t, p.TargetURL, sql)
}

// postgresRows returns the rows of a query as text, in a fixed order.
func postgresRows(t *testing.T, url, query string) string {
	t.Helper()
	return harness.PostgresValue[string](t, url, "SELECT coalesce(string_agg(left(r::text, 200) || '#' || left(md5(r::text), 6), E'\n' ORDER BY r::text), '') FROM ("+query+") r")
}

// comparePostgres compares tables, or the results of queries.
func (p *pair) comparePostgres(queries ...string) error {
	p.t.Helper()
	for _, query := range queries {
		if !strings.HasPrefix(query, "SELECT") {
			query = "SELECT * FROM " + query
		}

		if want, got := postgresRows(p.t, p.SourceURL, query), postgresRows(p.t, p.TargetURL, query); got != want {
			return fmt.Errorf("%s: the target has\n%.2000s\nand the source\n%.2000s", query, got, want)
		}
	}

	return nil
}

// catchUp drains the sync, and compares tables or the results of queries.
func (p *pair) catchUp(queries ...string) {
	p.t.Helper()
	p.drain()
	if err := p.comparePostgres(queries...); err != nil {
		p.t.Fatal(err)
	}
}

// awaitEqual waits for a sync that follows in the background.
func (p *pair) awaitEqual(table string) {
	p.t.Helper()
	harness.Eventually(p.t, patience, func() error {
		if !harness.PostgresValue[bool](p.t, p.TargetURL, "SELECT to_regclass($1) IS NOT NULL", table) {
			return fmt.Errorf("the target has no table %s", table)
		}

		return p.comparePostgres(table)
	})
}

func (p *pair) wantInTarget(query, want string) {
	p.t.Helper()
	if got := harness.PostgresValue[string](p.t, p.TargetURL, "SELECT coalesce(("+query+")::text, 'NULL')"); got != want {
		p.t.Errorf("%s gives %s in the target, want %s", query, got, want)
	}
}

func (p *pair) sourceSlots() string {
	return harness.PostgresValue[string](p.t, p.SourceURL, "SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE database = current_database()")
}

// wantCopiesAgain checks how often the log has announced a new copy.
func (p *pair) wantCopiesAgain(want int) {
	p.t.Helper()
	if got := strings.Count(p.log.String(), "a table is copied again"); got != want {
		p.t.Errorf("tables were copied again %d times, want %d", got, want)
	}
}

func wantErrorWith(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got the error %v, want one with %q", err, part)
		}
	}
}

// largeValue is stored outside its row, so the log leaves it out of updates that don't change it.
const largeValue = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 400) n)"
