//go:build servers

package main

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestFirstRoundingInPostgres(t *testing.T) {
	for keys, want := range map[string]string{
		"":                  `("2026-03-01 10:00:01.123456","2026-03-01 10:00:02",) (,"1998-03-01 10:00:01",)`,
		"on_inexact: round": `("2026-03-01 10:00:01.123457","2026-03-01 10:00:01",) (,"1998-03-01 10:00:02",) (,,3)`,
	} {
		url := harness.Postgres(t).NewDatabase(t)
		harness.PostgresExec(t, url, "CREATE TABLE t (fine timestamp, coarse timestamp(0), n int)")
		runFirstRoute(t, fmt.Sprintf("sqlx: {url: %q, table: t, columns: auto, %s}", url, keys),
			`{"fine":"2026-03-01T10:00:01.1234565Z","coarse":"2026-03-01T10:00:01.4999996Z"}`, `{"coarse":"1998-03-01 10:00:01.5"}`, `{"n":2.5}`)

		if got := harness.PostgresValue[string](t, url, "SELECT string_agg(t::text, ' ' ORDER BY t) FROM t"); got != want {
			t.Errorf("with %q: got %s, want %s", keys, got, want)
		}
	}
}

//tier:soak
func TestFirstRoundingFindsItsKeysInMySQL(t *testing.T) {
	const key = `"fine":"2026-03-01T10:00:01.123456789Z","coarse":"2026-03-01 10:00:01.7","day":"2026-03-02T01:59:59.7+02:00","clock":"10:00:01.7"`

	for server, want := range map[*harness.MySQLAccess]string{
		&harness.MySQL(t).MySQLAccess:   "2026-03-01 10:00:01.123456|2026-03-01 10:00:02|2026-03-02|10:00:02|00:36:00|2",
		&harness.MariaDB(t).MySQLAccess: "2026-03-01 10:00:01.123456|2026-03-01 10:00:01|2026-03-01|10:00:01|00:36:00|2",
	} {
		for _, index := range []string{"", "UNIQUE"} { // with a second index, an upsert searches its row
			db := server.NewDatabase(t)
			conn := server.Connect(t, db)
			harness.MariaDBExec(t, conn, "CREATE TABLE t (fine datetime(6), coarse datetime, day date, clock time, span time, n int "+index+", PRIMARY KEY (fine, coarse, day, clock))")
			runFirstRoute(t, fmt.Sprintf("sqlx: {url: %q, table: t, columns: auto, key: [fine, coarse, day, clock]}", server.URL(db)),
				"{"+key+`,"n":1}`, "{"+key+`,"n":"1.5","span":3600}`, "{"+key+`,"n":2.5}`)

			if got := harness.MariaDBValue[string](t, conn, "SELECT group_concat(concat_ws('|', fine, coarse, day, clock, span, n)) FROM t"); got != want {
				t.Errorf("with index %q: got %s, want %s", index, got, want)
			}
		}
	}
}

//tier:soak
func TestFirstRoundingInClickHouse(t *testing.T) {
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(at DateTime64(3, 'UTC'), price Decimal(10, 2), n Int32, day Date) ENGINE = Memory")
	runFirstRoute(t, fmt.Sprintf("clickhouse: {url: %q, table: %s}", server.URL(), table),
		`{"at":"2026-03-01 23:59:59.9996","price":-1.019}`, `{"n":2.5}`, `{"day":"2026-03-01 10:00:00"}`)

	if got := server.Query(t, "SELECT at, price FROM "+table); got != "2026-03-01 23:59:59.999\t-1.01" {
		t.Errorf("rows %q", got)
	}
}
