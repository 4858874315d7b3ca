//go:build servers

package files

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestUnitsZonesAndCalendarsOfOtherWritersSurvive(t *testing.T) {
	s, db := newShell(t), harness.Postgres(t).NewDatabase(t)
	s.peer("annotated", "arrow.parquet",
		"sql", `COPY (FROM (VALUES ('12:00:00+02'::timetz, NULL::int[2], [NULL, [3, 4], NULL]::int[2][]), (NULL, [1, 2], [])) t(clock, pair, pairs)) TO 'duck.parquet'`,
		"sql", `COPY (SELECT DATE '1500-06-25' AS day) TO 'julian.parquet' (KV_METADATA {'org.apache.spark.legacyDateTime': ''})`)
	harness.PostgresExec(t, db, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = "Europe/Berlin"', current_database()); END $$;
		CREATE TABLE typed (s interval, ms interval, us interval, ns interval, grid interval[], at timestamptz, day date, month bigint);
		CREATE TABLE months (month interval)`)

	rows := func(table string) string {
		return harness.PostgresValue[string](t, db, `SELECT string_agg(r::text, ' ' ORDER BY r::text COLLATE "C") FROM `+table+` r`)
	}

	s.copy("arrow.parquet", db+"?columns=auto&table=typed")
	s.equal(rows("typed"), `(00:01:30,00:01:30,00:01:30,00:01:30,{{00:01:30}},"2024-07-01 14:00:00+02",2022-01-08,648)`)
	s.copyFails(`pandas.period`, "arrow.parquet", db+"?columns=auto&table=months")

	s.copy("duck.parquet", db+"?table=created", "--create")
	s.equal(rows("created"), `(,"{1,2}",[]) (10:00:00+00,,"[null, [3, 4], null]")`)

	s.write("more.csv", "day\n1400-01-01\n")
	s.copy("more.csv", "julian.parquet")
	s.equal(s.copy("julian.parquet", "-"), `{"day":"1500-06-15"}`+"\n"+`{"day":"1400-01-01"}`+"\n")
}

func TestAppendingKeepsTheMeaningOfAFile(t *testing.T) {
	const sparkInterval = `'org.apache.spark.sql.parquet.row.metadata': '{"fields":[{"name":"v","type":"interval day"}]}'`

	s := newShell(t)
	s.write("in.csv", "id\n1\n")
	s.peer("sql", `COPY (SELECT 1::bigint v) TO 'interval.parquet' (KV_METADATA {`+sparkInterval+`})`,
		"sql", `COPY (SELECT '12:00:00+02'::timetz v) TO 'time.parquet'`,
		"sql", `COPY (SELECT 1::variant v) TO 'variant.parquet'`,
		"sql", `COPY (SELECT 'POINT(1 2)'::geometry v) TO 'geometry.parquet' (GEOPARQUET_VERSION 'NONE')`)

	for _, name := range []string{"interval", "time", "variant", "geometry"} {
		s.copyFails(`"v" would get another type`, "in.csv", name+".parquet")
	}

	if out, err := s.copyCommand("geometry.parquet", "-").CombinedOutput(); err != nil || !strings.Contains(string(out), "coordinate system") {
		t.Errorf("got %v, and no note in:\n%s", err, out)
	}
}
