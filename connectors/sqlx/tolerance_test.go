//go:build servers

package sqlx_test

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/test/harness"
)

// untidyColumn draws values as JSON, each with the literal that must store the same.
type untidyColumn struct {
	typ  string
	draw func(random *rand.Rand) (raw, literal string)
}

func untidyTimes(typ, layout, literalLayout string) untidyColumn {
	return untidyColumn{typ, func(random *rand.Rand) (raw, literal string) {
		nanos := [...]int64{random.Int64N(1e9), random.Int64N(1e6)*1000 + 500, 999_999_000 + random.Int64N(1000)}
		at := time.Unix(1e6+random.Int64N(2e9), nanos[random.IntN(len(nanos))]).UTC()

		return strconv.Quote(at.Format(layout)), "'" + at.Format(literalLayout) + "'"
	}}
}

func untidyAmounts(typ string) untidyColumn {
	return untidyColumn{typ, func(random *rand.Rand) (raw, literal string) {
		raw = fmt.Sprint(float64(random.IntN(1e6))/100 - float64(random.IntN(1e6))/100)
		return raw, raw
	}}
}

func untidyFractions(typ string) untidyColumn {
	return untidyColumn{typ, func(random *rand.Rand) (raw, literal string) {
		raw = fmt.Sprintf("%d.%d", random.IntN(1000), random.Int64())
		return raw, raw
	}}
}

// compareWithServer writes each column to a table of its own, so that no type chooses the format of another.
func compareWithServer(t *testing.T, server valueServer, columns ...untidyColumn) {
	t.Helper()
	const rows = 1500
	random, epoch := rand.New(rand.NewPCG(1, 2)), uint64(0)
	for n, column := range columns {
		table := "untidy" + strconv.Itoa(n)
		var payloads, literals []string
		for id := range rows {
			raw, literal := column.draw(random)
			payloads, literals = append(payloads, fmt.Sprintf(`{"id":%d,"v":%s}`, id, raw)), append(literals, fmt.Sprintf("(%d, %s)", id, literal))
		}

		server.exec("CREATE TABLE " + table + " (id int, v " + column.typ + ")")
		server.exec("INSERT INTO " + table + " VALUES " + strings.Join(literals, ", "))
		for _, cfg := range []sqlx.Config{{Table: table, Columns: "auto"}, {InsertQuery: "INSERT INTO " + table + " VALUES (${payload:id}, ${payload:v})"}} {
			cfg.URL = server.url
			epoch++
			if err := start(t, cfg, epoch).commit(t.Context(), batchOf(rows, func(i int) string { return payloads[i] })); err != nil {
				t.Fatalf("%s: %.300v", column.typ, err)
			}
		}

		if same := server.value("SELECT CAST(count(*) AS char(4)) FROM (SELECT id FROM " + table + " GROUP BY id, v HAVING count(*) = 3) same"); same != strconv.Itoa(rows) {
			t.Errorf("%s: only %s of %d values such as %s are those of the server", column.typ, same, rows, payloads[0])
		}
	}
}

//tier:soak
func TestNegligibleDigitsAreRoundedAsByTheServer(t *testing.T) {
	t.Parallel()
	const clock, local = "15:04:05.999999999", "2006-01-02 15:04:05.999999999"
	inMySQL := []untidyColumn{
		untidyTimes("datetime(6)", time.RFC3339Nano, "2006-01-02 15:04:05.999999"), untidyTimes("datetime(6)", local, local), untidyTimes("time(6)", clock, clock),
		untidyAmounts("decimal(10,2)"), untidyAmounts("float(7,2)"), untidyFractions("float"), untidyFractions("double"),
	}

	t.Run("PostgreSQL", func(t *testing.T) {
		compareWithServer(t, postgresValues(t), untidyTimes("timestamptz", time.RFC3339Nano, time.RFC3339Nano), untidyTimes("timestamp", local, local),
			untidyTimes("time", clock, clock), untidyTimes("timetz", clock+"-07", clock+"-07"), untidyTimes("interval", clock, clock),
			untidyAmounts("numeric(10,2)"), untidyAmounts("money"), untidyFractions("real"), untidyFractions("float8"))
	})
	t.Run("MariaDB", func(t *testing.T) { compareWithServer(t, mysqlValues(t, &harness.MariaDB(t).MySQLAccess), inMySQL...) })
	t.Run("MySQL", func(t *testing.T) { compareWithServer(t, mysqlValues(t, &harness.MySQL(t).MySQLAccess), inMySQL...) })
	t.Run("SQLite", func(t *testing.T) {
		// SQLite's own parser may miss the nearest double of a long number.
		compareWithServer(t, sqliteValues(t), untidyColumn{"real", func(random *rand.Rand) (raw, literal string) {
			exact := big.NewRat(random.Int64(), 1e18)
			nearest, _ := exact.Float64()

			return exact.FloatString(18), fmt.Sprint(nearest)
		}})
	})
}

func TestKeysOfATableAreNotRounded(t *testing.T) {
	t.Parallel()
	const third, refused = `0.33333333333333333333`, "refused: rounding a key"
	for _, server := range []valueServer{postgresValues(t), mysqlValues(t, &harness.MariaDB(t).MySQLAccess), sqliteValues(t)} {
		checkValues(t, server, colconv.Settings{}, []valueExample{{"real UNIQUE", third, nil, refused}, {"real PRIMARY KEY", third, nil, refused}})
	}

	checkValues(t, postgresValues(t), colconv.Settings{}, []valueExample{
		{"real[] UNIQUE", "[" + third + "]", nil, refused},
		{"real, EXCLUDE (abs(c1) WITH =)", third, nil, refused},
		{"real, UNIQUE (id) INCLUDE (c2)", third, nil, "0.33333334"},
		{"date", `"03/25/26"`, nil, "2026-03-25"},
	})
}
