//go:build servers

package dbsync

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

// expressionGrammar has the leaves and the branches of numbers, conditions and texts.
// TestExpressionsWithAnotherMeaningAreNotTranslated pins what it leaves out, such as divisions.
var expressionGrammar = map[string][2][]string{
	"$n": {
		{"i", "d", "b", "0", "1", "-2", "1.5"},
		{"($n + $n)", "($n - $n)", "($n * 3)", "(d * $n)", "(- $n)", "abs($n)", "coalesce($n, $n)", "ifnull($n, $n)", "char_length($t)", "length($t)", "$c"},
	},
	"$c": {
		{"b", "(f > 0.1)", "(f IN (0.1, 1.5))", "(born >= '2020-01-01')", "(born < seen)", "(s IS NULL)"},
		{
			"($c AND $c)", "($c OR $n)", "(NOT $c)", "(NOT $n)", "($n = $n)", "($n <> $n)", "($n <= $n)", "($n > $n)", "($n IS NOT NULL)",
			"($n BETWEEN $n AND $n)", "($n NOT BETWEEN $n AND $n)", "($n IN ($n, $n))", "($n NOT IN ($n, $n))",
		},
	},
	"$t": {{"s", "''", "' é'", `'a''\\'`}, {"concat($t, $t)", "trim($t)", "coalesce($t, $t)"}},
}

// expressionSeeds gives other expressions to each repeat of the test.
var expressionSeeds atomic.Uint64

func drawExpression(random *rand.Rand, symbol string, depth int) string {
	choices := expressionGrammar[symbol][min(depth, 1)]
	return regexp.MustCompile(`\$.`).ReplaceAllStringFunc(choices[random.IntN(len(choices))], func(part string) string {
		return drawExpression(random, part, random.IntN(depth))
	})
}

//tier:soak
func TestTranslatedExpressionsHaveTheValuesOfTheSource(t *testing.T) {
	seed := expressionSeeds.Add(1)
	intoPostgres(t, db.SchemaFull, func(t *testing.T, p translatedPair) {
		t.Log("seed", seed)
		random := rand.New(rand.NewPCG(seed, 0))

		drawn := make([]string, 90)
		for i := range drawn {
			symbol, typ := []string{"$n", "$c", "$t"}[i%3], []string{"decimal(30, 2)", "int", "varchar(99)"}[i%3]
			drawn[i] = fmt.Sprintf("g%d %s AS (%s) STORED", i, typ, drawExpression(random, symbol, 3))
		}

		p.change("CREATE TABLE t (id int PRIMARY KEY, i int, d decimal(5, 2), b bool, f float, s varchar(9), born date, seen datetime, " + strings.Join(drawn, ", ") + ")")
		p.drain()

		// MariaDB prints a nested IN or BETWEEN without parentheses. TestANestedINOfMariaDBIsListedAndNotTranslated pins that.
		left, err := p.tryMove(t.Context(), func(string) {})
		if err != nil || len(left) > len(drawn)/10 {
			t.Fatal(err, left)
		}

		// A bool is never 2 here. TestTranslatedTypesAreWidenedAsTheErrorSays pins that value.
		rows := make([]string, 40)
		for i := range rows {
			pick := func(values ...string) string { return append(values, "NULL")[random.IntN(len(values)+1)] }
			rows[i] = fmt.Sprintf("(%d, %s, %s, %s, %s, %s, %s, %s)", i, pick("0", "1", "-2147483648", "2147483647"), pick("0", "1.5", "-0.05"), pick("true", "false"),
				pick("0.1", "1.5"), pick("''", "' a '", "'🙂'"), pick("'2020-01-01'", "'2019-12-31'"), pick("'2020-01-01 00:00:00'", "'2020-01-01 00:00:01'"))
		}

		insert := "INSERT INTO t (id, i, d, b, f, s, born, seen) VALUES " + strings.Join(rows, ", ")
		p.change(insert)
		p.inTarget(insert)
		for i, definition := range drawn {
			if slices.ContainsFunc(left, func(m db.Mismatch) bool { return m.Object == fmt.Sprint("expression of public.t.g", i) }) {
				continue
			}

			if p.wantSame("t", fmt.Sprint("id, g", i)); t.Failed() {
				t.Fatal(definition, "\n", insert)
			}
		}
	})
}
