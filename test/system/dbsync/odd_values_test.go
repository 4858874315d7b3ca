//go:build servers

package dbsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/test/harness"
)

func oddRounds() int {
	rounds, _ := strconv.Atoi(os.Getenv("MQB_ODD_ROUNDS"))
	return max(rounds, 1)
}

func newOddRandom(t *testing.T) *rand.Rand {
	seed, _ := strconv.ParseUint(os.Getenv("MQB_ODD_SEED"), 10, 64)
	if oddRounds() > 1 { // only a soak draws new cases
		seed = cmp.Or(seed, rand.Uint64())
	}

	t.Logf("MQB_ODD_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func drawOne[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// finishUnverified leaves the comparison of the rows to the test.
func (p *pair) finishUnverified(onStep func(string)) ([]db.Mismatch, error) {
	return p.finishUntil(p.t.Context(), onStep)
}

func (p *pair) finishUntil(ctx context.Context, onStep func(string)) (remaining []db.Mismatch, err error) {
	err = p.with(func(s *replica.Sync) error {
		remaining, err = s.Finisher().Finish(ctx, finish.Options{
			Drain:  func(context.Context) (int64, error) { return 0, p.tryDrain() },
			Verify: func(context.Context) error { return nil },
			OnStep: onStep,
		})
		return err
	})

	return remaining, err
}

// repairAll returns the number of rows that differed.
func (p *pair) repairAll() (found int64) {
	p.t.Helper()
	defer p.follow()()

	report := (&verifiedPair{pair: p}).verify(withRepair)
	if !report.IsClean() {
		p.t.Fatalf("the repair has left %+v", report)
	}

	for _, table := range report.Tables {
		found += table.Found()
	}

	return found
}

// oddColumns has what applications write without a strict mode. The server decides what it makes of each value.
var oddColumns = []struct{ name, typ, values string }{
	{"d", "date NOT NULL DEFAULT '0000-00-00'", "'0000-00-00'|'2024-00-00'|'2024-00-07'|'2023-02-31'|'0000-01-01'|'0000-02-30'|'9999-12-31'"},
	{"dt", "datetime(3) NOT NULL DEFAULT '2024-02-00'", "0|'0000-00-00 10:00:00.5'|'2024-04-31 23:59:59.999'|'0001-01-00'|'0000-12-31 01:00:00'"},
	{"ts", "timestamp NOT NULL DEFAULT 0", "0|'1960-01-01'|'2038-01-19 03:14:07'"},
	{"e", "enum('a', '0', 'b\\\\c', 'it''s') NOT NULL", "'a'|''|'none'|2|3|4"},
	{"f", "enum('2', '1')", "NULL|0|1|2"},
	{"s", "set('a', 'b')", "''|'a,none'|3"},
	{"y", "year NOT NULL", "0|'0'|1800|2155"},
	{"tm", "time(1)", "'-900:00:00'|'-00:00:00.1'|'24:00:00'"},
	{"c", "char(4) NOT NULL", `''|' '|'a  '|' a'|'a\0'|'too long'`},
	{"v", "varchar(4) CHARACTER SET latin1", `NULL|''|'  '|'\\'|'\\''"'|'\0\Z\n'|x'81ff'|'?'`},
	{"b", "binary(2)", `''|x'5c'|x'ff27'|' '`},
	{"n", "decimal(4,1) unsigned", "-1|1e9|0.05"},
	{"r", "float", "1e39|-1e39|1e-45|0.1"},
}

var oddModes = []string{"TRADITIONAL", "ANSI", "NO_BACKSLASH_ESCAPES", "PAD_CHAR_TO_FULL_LENGTH", "HIGH_NOT_PRECEDENCE", "NO_UNSIGNED_SUBTRACTION"}

//tier:soak
func TestOddValuesArriveWithinMySQLInAnyMode(t *testing.T) {
	t.Parallel()
	run := func(name string, start func(*testing.T) *harness.MySQLAccess, ownModes ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, random := start(t), newOddRandom(t)
			for range oddRounds() {
				t.Run("round", func(t *testing.T) {
					h := oddHistory{newMySQLPair(t, server, false), random, slices.Concat(oddModes, ownModes)}
					h.run()
				})
			}
		})
	}

	run("8.0", func(t *testing.T) *harness.MySQLAccess { return &harness.StartMySQL8(t).MySQLAccess }, "TIME_TRUNCATE_FRACTIONAL")
	run("MariaDB", func(t *testing.T) *harness.MySQLAccess { return &harness.StartMariaDB(t).MySQLAccess }, "EMPTY_STRING_IS_NULL", "ORACLE", "TIME_ROUND_FRACTIONAL")
	if oddRounds() > 1 {
		run("8.4", func(t *testing.T) *harness.MySQLAccess { return &harness.StartMySQL84(t).MySQLAccess })
	}
}

// oddHistory changes tables with odd values outside the key, inside it, and without one.
type oddHistory struct {
	*mysqlPair
	random *rand.Rand
	modes  []string
}

var oddTables = []string{"counted", "keyed", "keyless"}

func (h oddHistory) run() {
	defer h.change("SET GLOBAL sql_mode = DEFAULT")

	var columns string
	for _, column := range oddColumns {
		columns += ", " + column.name + " " + column.typ
	}

	harness.MariaDBExec(h.t, h.target, "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'")
	h.change(fmt.Sprintf(`SET sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO';
		CREATE TABLE counted (id int AUTO_INCREMENT PRIMARY KEY, other int %s, KEY (e, d), UNIQUE (other));
		CREATE TABLE keyed (id int, other int %[1]s, PRIMARY KEY (d, e, dt, ts, y)); CREATE TABLE keyless (id int, other int %[1]s);
		CREATE TABLE labels (e enum('a') PRIMARY KEY, f enum('a')); INSERT INTO labels VALUES ('', 'a');
		CREATE TABLE days (d date PRIMARY KEY, f enum('a')); INSERT INTO days VALUES (0, 'a'), ('2023-02-31', 'a')`, columns))
	h.write("the copy", "DO 0")
	h.write("the log", "UPDATE labels SET f = ''; UPDATE days SET f = ''; INSERT INTO keyless SELECT a.* FROM keyless a, keyless b, days, days d")
	h.write("an alteration", "ALTER TABLE counted ADD added date NOT NULL DEFAULT '0000-00-00', MODIFY other bigint, MODIFY f enum('2', '1', '3')")
	h.write("a rebuild", "ALTER TABLE keyed MODIFY other varchar(9); ALTER TABLE keyless MODIFY other varchar(9)")

	harness.MariaDBExec(h.t, h.target, "UPDATE counted SET d = '2000-01-01', e = 'a'; UPDATE IGNORE keyed SET y = 1999; DELETE FROM keyless LIMIT 9; INSERT INTO keyless SELECT * FROM keyless")
	h.repairAll()
	h.compare("a repair")

	h.change("REPLACE INTO counted (id, e) VALUES (0, '')")
	if _, err := h.finishUnverified(func(string) {}); err != nil {
		h.t.Fatal(err)
	}

	h.compare("the finish")
}

func (h oddHistory) write(phase, statements string) {
	modes := slices.DeleteFunc(slices.Clone(h.modes), func(string) bool { return h.random.IntN(2) == 0 })
	statements += "; SET GLOBAL sql_mode = '" + strings.Join(modes, ",") + "'; BEGIN"
	h.t.Log(phase, "has the modes", modes)

	for range 90 {
		table, values := drawOne(h.random, oddTables...), fmt.Sprint("id = ", h.random.IntN(20), ", other = ", h.random.IntN(40))
		for _, column := range oddColumns {
			values += ", " + column.name + " = " + drawOne(h.random, strings.Split(column.values, "|")...)
		}

		insert, where := "REPLACE INTO "+table+" SET "+values, fmt.Sprint(" WHERE id = ", h.random.IntN(20), " LIMIT 1")
		statements += "; " + drawOne(h.random, insert, insert, "UPDATE IGNORE "+table+" SET "+values+where, "DELETE FROM "+table+where)
	}

	h.change(statements + "; COMMIT")
	h.drain()
	h.compare(phase)
}

func (h oddHistory) compare(phase string) {
	columns := "id, other, e + 0, f + 0, r + 0e0"
	for _, column := range oddColumns {
		columns += ", hex(concat(" + column.name + "))"
	}

	for _, table := range oddTables {
		h.wantSame(table, columns)
	}

	h.wantSame("labels", "e + 0, f + 0")
	if h.wantSame("days", "d, f + 0"); h.t.Failed() {
		h.t.Fatal("the rows differ after", phase)
	}
}

func TestOddDatesOfOtherSystemsObeyTheModeOfMySQL(t *testing.T) {
	p := newVerifiedPair(t, "PostgreSQL to MySQL")
	p.source.exec("CREATE TABLE t (id int PRIMARY KEY, d text); INSERT INTO t VALUES (1, NULL)")
	p.target.exec("CREATE TABLE t (id int PRIMARY KEY, d date)")

	for _, date := range []string{"2024-02-31", "0000-00-00"} {
		p.source.exec("UPDATE t SET d = '" + date + "'")
		p.wantUnfit(date)
	}
}

// These values don't fit, and the invalid enum beside them needs the server's lenient mode.
//
//tier:soak
func TestOddValuesHideNoTruncation(t *testing.T) {
	t.Parallel()
	fromMySQL(t, false, func(t *testing.T, p *mysqlPair) {
		for i, test := range []struct{ from, to, value string }{
			{"text CHARACTER SET utf8mb4", "text CHARACTER SET latin1", "'日本'"},
			{"text", "tinytext CHARACTER SET latin1", "repeat('x', 300)"},
			{"datetime", "timestamp NULL", "'2023-02-31'"},
			{"datetime", "timestamp NULL", "'2024-00-00'"},
			{"enum('', 'a')", "enum('a')", "''"},
			{"enum('🙂') CHARACTER SET utf8mb4", "enum('🙃') CHARACTER SET utf8mb4", "'🙂'"},
		} {
			table := fmt.Sprint("t", i)
			create := "CREATE TABLE " + table + " (id int PRIMARY KEY, e enum('a'), value "
			harness.MariaDBExec(t, p.target, create+test.to+")")
			p.change("SET sql_mode = 'ALLOW_INVALID_DATES'; " + create + test.from + "); INSERT INTO " + table + " VALUES (1, '', " + test.value + ")")

			p.Selection.Tables = []string{table}
			if err := p.tryDrain(); !errors.Is(err, db.ErrValue) {
				t.Errorf("%s into %s returned %v, want ErrValue", test.value, test.to, err)
			}
		}
	})
}
