//go:build servers

package dbsync

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/replica/verify"
)

// verifiedPostgresValues and verifiedMySQLValues have a type and then its values, which all targets can hold.
var verifiedPostgresValues = [][]string{
	{"boolean", "true", "false"},
	{"bigint", "9223372036854775807", "-9223372036854775808", "0"},
	{"numeric(12,2)", "-1234567890.10", "0", "100"},
	{"numeric", "1.50", "'NaN'", "1e70"},
	{"real", "0.1", "16777216", "'-0'"},
	{"double precision", "1.25e-7", "1e300", "0.1::float8 + 0.2"},
	{"text", `E'O''Brien \\N "🙂"\t\r\n\x01 '`, "''", "'null'"},
	{"varchar(5)", "'007  '", "'1e3'"},
	{"char(4)", "'ab'", "''"},
	{"bytea", `'\x00ff275c00'`, "''"},
	{"date", "'1900-01-01'", "'2024-02-29'"},
	{"time", "'24:00:00'", "'00:00:00.10'", "'10:00:00'"},
	{"timetz", "'12:00:00+05:30'"},
	{"timestamp", "'2024-03-31 02:30:00.000001'", "'1970-01-01'"},
	{"timestamptz(3)", "'2040-10-28 02:30:00.120+02'"},
	{"interval", "'1 year 2 mons -3 days +04:05:06.5'", "'0'"},
	{"uuid", "'0b5e2a1c-0000-4000-8000-00000000000f'"},
	{"jsonb", `'{"bb": [1.50, 1e2, "é\n", null], "a": {"c": 0.10000000000000001}}'`, "'null'", `'"123"'`},
	{"json", `E' {"b":1,\n "a":"\\u00e9", "b":2.0} '`, "' null'", "'[]'"},
	{"int[]", "'{{1,NULL},{2,3}}'", "'{}'", "'[0:1]={1,2}'"},
	{"text[]", `'{"a,\"b",NULL,"NULL"}'`},
	{"numeric[]", "'{1.50}'"},
	{"mood", "'so so'"},
	{"inet", "'2001:db8::1/64'"},
	{"bit(8)", "'01000001'", "'00000000'"},
	{"varbit", "'0010'", "''"},
	{"point", "'(1.5,2)'"},
}

var verifiedMySQLValues = [][]string{
	{"boolean", "1", "0", "2"},
	{"bigint unsigned", "18446744073709551615", "0"},
	{"int(6) zerofill", "42"},
	{"decimal(30,10)", "-1.5", "0"},
	{"float", "0.1", "16777216", "1.2345678"},
	{"double", "1.25e-7", "1e300"},
	{"text CHARACTER SET utf8mb4", `'O''Brien \\N "🙂"\t\r\n '`, "''", "'null'"},
	{"varchar(5) CHARACTER SET latin1", "'é  '"},
	{"char(4)", "'ab'", "''"},
	{"blob", "x'00ff275c00'", "''"},
	{"binary(4)", "x'01'"},
	{"date", "'1900-01-01'"},
	{"time(3)", "'-838:59:59'", "'00:00:00.1'", "'-00:00:01.5'"},
	{"datetime(6)", "'2024-03-31 02:30:00.000010'", "'1970-01-01'"},
	{"timestamp(3) NULL", "'2030-10-28 02:30:00.120'"},
	{"year", "2024"},
	{"json", `'{"bb": [1.50, 1e2, "é", null],  "a": {}}'`, "'null'", `'"123"'`},
	{"enum('a','so so')", "'so so'"},
	{"set('a','b')", "'a,b'", "''"},
	{"bit(10)", "b'101'", "0"},
	{"point", "POINT(1.5, 2)"},
}

// insertVerifiedValues returns statements that insert each value, and a row of NULLs.
func insertVerifiedValues(table string, columns [][]string, firstID int) (statements string) {
	for n := 1; n <= 4; n++ {
		statements += fmt.Sprintf("INSERT INTO %s VALUES (%d", table, firstID+n)
		for _, column := range columns {
			if n < len(column) {
				statements += ", " + column[n]
			} else {
				statements += ", NULL"
			}
		}

		statements += ");"
	}

	return statements
}

//tier:soak PostgreSQL_to_(MySQL|ClickHouse)
func TestVerifyIsCleanAfterASyncOfAllTypes(t *testing.T) {
	t.Parallel()
	pairs := []string{withinPostgres, "PostgreSQL to MySQL", "PostgreSQL to ClickHouse", "MySQL to PostgreSQL", "MySQL to SQLite", "MariaDB to MariaDB"}
	if os.Getenv("MQB_VERIFY_PAIRS") == "all" { // in make soak
		pairs = append(pairs, "PostgreSQL to MariaDB", "PostgreSQL to SQLite", "MySQL to MySQL", "MySQL to ClickHouse", "MariaDB to MySQL", "MariaDB to PostgreSQL")
	}

	for _, systems := range pairs {
		t.Run(systems, func(t *testing.T) {
			p := newVerifiedPair(t, systems)
			columns, definitions := verifiedMySQLValues, ""
			if strings.HasPrefix(systems, "PostgreSQL") {
				columns = verifiedPostgresValues
				p.source.exec("CREATE TYPE mood AS ENUM ('so so')")
			}

			for i, column := range columns {
				definitions += fmt.Sprintf(", c%d %s", i, column[0])
			}

			p.source.exec("CREATE TABLE typed (id int PRIMARY KEY" + definitions + ");" + insertVerifiedValues("typed", columns, 0))
			p.drain()
			p.source.exec(insertVerifiedValues("typed", columns, 10))
			p.copyOnce()
			p.wantClean()
		})
	}
}

func TestVerifyTellsSimilarValuesApart(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec(`CREATE TABLE same (id int PRIMARY KEY, n numeric, t text, j json, b jsonb); INSERT INTO same VALUES (1, 1.50, '', '{"a":1}', 'null');
		CREATE TABLE other (id int PRIMARY KEY, n numeric, j json, list int[], t varchar(9), k json); INSERT INTO other VALUES
			(1, 1.5, '{"b":1.0, "a":[2]}', '{1,NULL}', '', 'null'), (2, 15, '{"a":[1,2]}', '{1,NULL}', '', 'null');
		CREATE TABLE shifted (a text, b text); INSERT INTO shifted VALUES ('x', ''), ('twice', ''), ('twice', '')`)
	p.target.exec(`CREATE TABLE same (b jsonb, id int PRIMARY KEY, own int, n numeric, t text, j json); INSERT INTO same VALUES (NULL, 1, 7, 1.5, NULL, '{"a": 1}');
		CREATE TABLE other (id bigint PRIMARY KEY, n numeric(9,3), j jsonb, list numeric(3,1)[], t text, k jsonb); INSERT INTO other VALUES
			(1, 1.5, '{"a":[2], "b":1}', '{1,NULL}', '', 'null'), (2, 1.5, '{"a":[2,1]}', '{1,0}', NULL, NULL);
		CREATE TABLE shifted (a text, b text); INSERT INTO shifted VALUES ('', 'x')`)

	p.wantFindings(withRepair, true, "other: 1 changed id=2 n,j,list,t,k", "same: 1 changed id=1 n,t,j,b",
		`shifted: 1 extra a="", b="x"`, `shifted: 1 missing a="x", b=""`, `shifted: 2 missing a="twice", b=""`)
	p.wantClean()
}

func TestVerifyReportsValuesThatTheTargetCannotHold(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec("CREATE TABLE items (id bigint PRIMARY KEY, price numeric); INSERT INTO items VALUES (1, 1.005), (2, 2), (3000000000, 3)")
	p.target.exec("CREATE TABLE items (id int PRIMARY KEY, price numeric(5,2)); INSERT INTO items VALUES (1, 1.01)")

	report := p.wantFindings(withRepair, false, "items: 1 changed id=1 price", "items: 1 missing id=2", "items: 1 missing id=3000000000").Tables[0]
	if report.Repaired != 1 || !strings.Contains(report.Refusal, "doesn't fit") {
		t.Errorf("the report is %+v", report)
	}

	var rounding verify.Options
	rounding.Values.OnInexact = "round"
	p.wantFindings(rounding, false, "items: 1 missing id=3000000000")
}

//tier:soak
func TestVerifyComparesTheJSONNumbersOfMySQLByValue(t *testing.T) {
	p := newVerifiedPair(t, "MySQL to MySQL")
	p.source.exec("CREATE TABLE t (id int PRIMARY KEY, doc json); INSERT INTO t VALUES (1, JSON_OBJECT('price', 12.50))")
	p.drain()
	p.source.exec("INSERT INTO t VALUES (2, JSON_ARRAY(12.50, 3.00))")
	p.copyOnce()
	p.wantClean()

	p.source.exec("INSERT INTO t VALUES (3, JSON_ARRAY(0.10000000000000000001))")
	p.target.exec("INSERT INTO t VALUES (3, '[0.1]')")
	p.wantFindings(verify.Options{}, false, "t: 1 changed id=3 doc")
}

//tier:soak
func TestVerifyComparesTheJSONOfMariaDBAsText(t *testing.T) {
	p := newVerifiedPair(t, "MariaDB to MariaDB")
	p.source.exec("CREATE TABLE t (id int PRIMARY KEY, doc json); INSERT INTO t VALUES (1, '[12.50]'), (2, '[12.50]')")
	p.target.exec("CREATE TABLE t (id int PRIMARY KEY, doc json); INSERT INTO t VALUES (1, '[12.50]'), (2, '[12.5]')")
	p.wantFindings(verify.Options{}, false, "t: 1 changed id=2 doc")
}
