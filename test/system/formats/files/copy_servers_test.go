//go:build servers

package files

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestCSVSurvivesAllFormats(t *testing.T) {
	s := newShell(t)
	const text = "id,zip code,price,note\n1,01067,1.50,\"a, \"\"b\"\"\nc\"\n9007199254740993,10115,2.25,Grüße\n"
	s.write("in.csv", text)

	names := []string{"in.csv", "a.parquet", "b.avro", "c.jsonl", "d.avro", "e.PARQUET", "out.csv"}
	for i, name := range names[1:] {
		s.copy(names[i], name)
	}

	s.equal(s.read("out.csv"), text)

	s.copy("in.csv", `typed.parquet?schema={"price":"decimal(12,2)"}&compression=zstd`)
	s.equal(s.peer("sql", "SELECT sum(price) FROM 'typed.parquet'", "sql", "SELECT compression FROM parquet_metadata(['a.parquet', 'typed.parquet']) GROUP BY 1 ORDER BY 1"),
		`[["3.75"]][["SNAPPY"],["ZSTD"]]`)

	for _, pipe := range []string{"file:-?format=parquet", "file:-?format=avro"} {
		s.stdin = s.copy("in.csv", pipe)
		s.equal(s.copy(pipe, "file:-?format=csv"), text)
		s.copyFails("not text (set format: ", "-", "null:")
	}
}

func TestPostgresSurvivesAFile(t *testing.T) {
	s, db := newShell(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE origin (id int PRIMARY KEY, big bigint, amount numeric(24,4), single real, double float8, flag bool, note text,
			raw bytea, day date, clock time, local timestamp, instant timestamptz, uid uuid, document jsonb, numbers int[], words text[]);
		INSERT INTO origin (id) VALUES (1);
		INSERT INTO origin VALUES
			(2, 9223372036854775807, -12345678901234567890.1234, 0.1, 'NaN', true, E'a"\n😀', '\x00ff', '0001-01-01', '23:59:59.999999',
				'1969-12-31 23:59:59.5', '2026-03-29 02:30+02', gen_random_uuid(), '{"a": [1, null, 1.10]}', '{1,NULL}', '{"a,b","",NULL}'),
			(3, -1, 0, '-Infinity', 1e-300, false, '', '', '9999-12-31', '00:00', '9999-12-31 23:59:59', 'epoch', gen_random_uuid(), '"123"', '{}', '{}')`)

	describe := func(table string) string {
		return harness.PostgresValue[string](t, db, `SELECT jsonb_agg(to_jsonb(r) ORDER BY id)::text || (SELECT string_agg(atttypid::regtype::text, ',' ORDER BY attnum)
			FROM pg_attribute WHERE attrelid = '`+table+`'::regclass AND attnum > 0) FROM `+table+` r`)
	}
	for _, name := range []string{"parquet", "avro"} {
		s.copy(db+"?table=origin&cursor_column=id", "a."+name, "--drain")
		s.copy("a."+name, db+"?columns=auto&auto_create_table=true&table="+name)
		s.equal(describe(name), describe("origin"))
	}
}

func TestEdgeValuesSurviveRewriting(t *testing.T) {
	s := newShell(t)
	const header, rows = "at,doc,note\n", "2262-04-11T23:47:16.854775807,null,x\n1677-09-21T00:12:43.145224193,,\n"
	s.write("in.csv", header+rows)
	s.copy("in.csv", `a.parquet?schema={"at":"timestamp(ns)","doc":"json"}`)
	s.copy("in.csv", "a.parquet", "--append")
	s.equal(s.peer("sql", "SELECT count(doc), count(note) FROM 'a.parquet'"), "[[2,2]]")

	s.copy("a.parquet", "b.avro")
	s.equal(s.copy("b.avro", "file:-?format=csv"), header+rows+rows)

	s.write("odd.csv", "at\nnever\n")
	s.copyFails("the type is from the existing file", "odd.csv", "a.parquet", "--append")
}

func TestKilledCopyWritesEachRecordOnce(t *testing.T) {
	s := newShell(t)
	s.write("in.jsonl", numberedLines(`{"id":%d}`, 0, 8000)+numberedLines(`{"id":%d,"late":"x"}`, 8000, 12_000))
	want := numberedLines(`{"id":%d,"late":null}`, 0, 8000) + numberedLines(`{"id":%d,"late":"x"}`, 8000, 12_000)

	for _, files := range [][2]string{{"in.jsonl", "a.parquet"}, {"a.parquet", "b.avro"}, {"b.avro", "c.parquet"}} {
		for _, point := range []string{"append.written", "append.joined", "append.join-committed", "append.synced", "after.position-committed", "append.join-committed"} {
			var fired string
			s.env, fired = fleettest.Hooked(t, point+"=kill")
			s.copyFails("", files[0], files[1], "--resume", "--limit", "3000")
			fleettest.AwaitFile(t, fired, time.Second)
		}

		s.env = nil
		s.copy(files[0], files[1], "--resume")
		s.equal(s.copy(files[1], "-"), want)
	}

	s.equal(s.peer("sql", "SELECT count(*), count(DISTINCT id), count(late) FROM '*.parquet'"), "[[40000,20000,24000]]")
}

// DuckDB skips row groups by their statistics, so those must survive the join.
func TestCopiedRowGroupsAreValid(t *testing.T) {
	s := newShell(t)
	s.write("in.jsonl", numberedLines(`{"id":%d,"note":""}`, 0, 60_000)+numberedLines(`{"id":%d,"note":"x"}`, 60_000, 10))
	s.copy("in.jsonl", "a.parquet", "--resume", "--limit", "60000")
	s.copy("in.jsonl", "a.parquet", "--resume")

	s.equal(s.peer("sql", "SELECT count(*), max(id) FROM 'a.parquet' WHERE note = 'x'", "sql", "SELECT stats_min_value, stats_max_value, stats_null_count FROM parquet_metadata('a.parquet')"),
		`[[10,60009]][["0","59999",0],["","",0],["60000","60009",0],["x","x",0]]`)
}

func TestExistingFileKeepsItsContent(t *testing.T) {
	s := newShell(t)
	s.write("in.csv", "note,id\nnew,1\n")
	s.peer("create", "a.parquet", "create", "a.avro", "sql", "COPY (SELECT INTERVAL 1 DAY AS span) TO 'interval.parquet'")
	s.peer("arrow", "category", "arrow", "vector", "arrow", "duration")
	s.write("cut.avro", s.read("a.avro")[:len(s.read("a.avro"))-1])
	s.write("text.parquet", "id\n1\n")

	for _, name := range []string{"a.parquet", "a.avro"} {
		fleettest.Must(t, os.Chmod(filepath.Join(s.dir, name), 0o640))
		s.copy("in.csv", name)
		s.copyFails("--append", "in.csv", name)
		s.copy("in.csv", name, "--append")
		s.equal(s.peer("show", name), `["sales",[{"id":-1,"note":"old"},{"id":1,"note":"new"},{"id":1,"note":"new"}]]`)

		info, err := os.Stat(filepath.Join(s.dir, name))
		fleettest.Must(t, err)
		s.equal(info.Mode().String(), "-rw-r-----")
	}

	for name, reason := range map[string]string{
		"cut.avro": "cut off", "text.parquet": "not Parquet", "interval.parquet": `"span" would get another type`,
		"category.parquet": `"category" has a categorical`, "vector.parquet": `"vector" has a fixed-size list`, "duration.parquet": `"duration" has a duration`,
	} {
		before := s.read(name)
		s.copyFails(reason, "in.csv", name)
		s.copyFails(reason, "in.csv", name)
		s.equal(s.read(name), before)
	}
}

func TestLakeOfDuckDBKeepsItsFolders(t *testing.T) {
	s := newShell(t)
	s.peer("sql", "COPY (SELECT i AS id, ['a/b c', NULL, 'ü'][i % 3 + 1] AS city, i % 7 AS n FROM range(100) r(i)) TO 'lake' (FORMAT parquet, PARTITION_BY (city, n))")
	s.copy("lake/**/*.parquet", "out/?format=parquet")
	s.equal(s.peer("sql", "SELECT count(*) FROM 'out/*.parquet' WHERE city IS NOT DISTINCT FROM ['a/b c', NULL, 'ü'][id % 3 + 1] AND n::int = id % 7"), "[[100]]")
	s.write("all.parquet", s.copy("lake/**/*.parquet", "file:-?format=parquet"))
	s.equal(s.peer("sql", "SELECT count(DISTINCT id) FROM 'all.parquet' WHERE n::int = id % 7"), "[[100]]")
}
