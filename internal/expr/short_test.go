package expr

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/expr-lang/expr/ast"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// sampler makes expressions and records near the limits of the short way.
type sampler struct{ *rand.Rand }

func (g sampler) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g sampler) digits(most int) string {
	var digits strings.Builder
	for range 1 + g.IntN(most) {
		digits.WriteString(g.oneOf("0", "0", "1", "2", "3", "4", "5", "5", "7", "9", "9"))
	}

	return digits.String()
}

func (g sampler) number() string {
	if g.IntN(10) == 0 {
		return g.oneOf("0", "-0", "0.0", "-0.00", "1e3", "1e40", "1e-7", "0.000001", "0.0000001", "999999999999999", "1000000000000000", "0.30000000000000004")
	}

	most := []int{1, 2, 2, 3, 7, 16}[g.IntN(6)]
	whole, _ := strconv.ParseInt(g.digits(most), 10, 64)

	return g.oneOf("", "", "-") + strconv.FormatInt(whole, 10) + g.oneOf("", "."+g.digits(most))
}

func (g sampler) text() string {
	var text strings.Builder
	for range g.IntN([]int{3, 3, 5, 90}[g.IntN(4)]) {
		text.WriteString(g.oneOf("a", "a", "Z", "z", "A", "@", "[", "`", "{", " ", "1", ".", "ß", "ö", "Σ", "Α", "İ", "ŉ", "ΐ", "\u00a0", "😀", `"`, `\`, "\n"))
	}

	return text.String()
}

func (g sampler) value(isText bool) string {
	switch n := g.IntN(20); {
	case n == 0:
		return g.oneOf("null", "true", "false", "[1]", `{"a":1}`, `" 7"`, `"007"`, `"1_0"`, `"+1"`, `"1."`, `"\ud800\u0041"`, "\"a\xff\"", `""`, "1e999")
	case n == 1 || isText && n > 3:
		return string(jsontext.AppendString(nil, []byte(g.text())))
	case n%3 == 0:
		return `"` + g.number() + `"`
	}

	return g.number()
}

// expressionForms have N for a number, T for a text and B for a boolean.
var expressionForms = map[rune][]string{
	'N': {
		"(N + N)", "(N - N)", "(N * N)", "(N / N)", "(N % N)", "-N", "abs(N)", "round(N)", "round(N, N)", "round(N, 2)", "round(N / N, 2)",
		"round(N / N, 0)", "round(N / N, 10)", "round(N / N, 14)", "round(N / N, '2')", "number(N)", "len(T)", "len(l)", "len(l ?? s)", "(N ?? N)", "(B ? N : N)",
	},
	'T': {"(T + T)", "upper(T)", "lower(T)", "trim(T)", "concat(T, N)", "string(N)", "(T ?? T)", "(B ? T : T)", "`${s}-${a}`"},
	'B': {
		"(N < N)", "(N <= N)", "(N > N)", "(N >= N)", "(N == N)", "(N != N)", "(T < T)", "(T == T)", "(B != B)", "(B and B)", "(B or B)", "(not B)",
		"startsWith(T, T)", "endsWith(T, T)", "contains(T, T)", "contains(l, T)", "contains(l, N)", "(T in [T, T])", "(N in [N, N])",
	},
}

var expressionLeaves = map[rune][]string{
	'N': {"a", "a", "b", "b", "a", "b", "0", "2", "1.19", "2.50", "missing", "l", "meta.n"},
	'T': {"s", "s", "t", "t", `"a"`, `" "`, `""`, "meta.s"},
	'B': {"true", "false", "(a > 1)", "(s == null)"},
}

func (g sampler) expression(kind rune, depth int) string {
	if g.IntN(15) == 0 {
		kind = rune("NTB"[g.IntN(3)])
	}

	if depth == 0 {
		return g.oneOf(expressionLeaves[kind]...)
	}

	var source strings.Builder
	for _, letter := range g.oneOf(expressionForms[kind]...) {
		if expressionForms[letter] != nil {
			source.WriteString(g.expression(letter, g.IntN(depth)))
		} else {
			source.WriteRune(letter)
		}
	}

	return source.String()
}

func (g sampler) input() evalInput {
	values := []string{g.value(false), g.value(false), g.value(true), g.value(true)}
	first := g.IntN(len(values))
	list := g.oneOf("", " ") + strings.Join(values[first:first+g.IntN(len(values)-first+1)], g.oneOf(",", " , "))
	payload := fmt.Sprintf(`{"a":%s,"b":%s,"s":%s,"t":%s,"l":[%s]}`, values[0], values[1], values[2], values[3], list)
	b := message.NewBatch()
	b.Append([]byte(payload), 0, 1)
	b.AddMeta("n", []byte(g.number()))
	b.AddMeta("s", []byte(g.text()+g.oneOf("", "", "\xc3")))

	return evalInput{b: b, payload: payload}
}

func TestTheShortWayGivesWhatProgramsGive(t *testing.T) {
	t.Parallel()
	const expressions, records = 3000, 60
	g, answers := sampler{rand.New(rand.NewPCG(1, 2))}, 0

	for range expressions {
		source := g.expression(rune("NNTB"[g.IntN(4)]), 1+g.IntN(3))
		root, err := (&expressionParser{source: source}).parseAll()
		if err != nil { // such as (not a) < 2
			continue
		}

		c := expressionCompiler{source: source, numeric: numericFields{}, warning: new(mixWarning)}
		if c.warning.log.Store(slog.New(slog.DiscardHandler)); g.IntN(2) == 0 {
			ast.Walk(&root, c.numeric) // as in a filter
		}

		short, program := c.compileShort(root), c.compileProgram(root)
		if c.err != nil {
			continue
		}

		for range records {
			in := g.input()
			got, ok := short.appendJSON(nil, in)
			if !ok {
				continue
			}

			answers++
			value, err := program.run(in)
			asOperand, _ := short.operand(in)
			want := string(appendValue(nil, value))
			if err != nil || c.warning.isGiven.Load() || string(got) != want || string(asOperand.appendJSON(nil)) != want {
				t.Fatalf("%s of %s: got %s and %+v, want %s, %v (warning: %t)", source, in.payload, got, asOperand, want, err, c.warning.isGiven.Load())
			}
		}
	}

	if answers < expressions*records/3 {
		t.Errorf("the short way gave only %d answers", answers)
	}
}

func TestSmallNumbersAreReadLikeAllOthers(t *testing.T) {
	t.Parallel()
	g := sampler{rand.New(rand.NewPCG(3, 4))}
	for range 100_000 {
		text := g.oneOf("", "", "", "0", "-0", "+", " ") + g.number() + g.oneOf("", "", "", ".", "0")
		got, want := numberOf(text), anyNumberOf(text)
		if !got.exact {
			got.whole = 0
		}

		if got != want || math.Signbit(got.number) != math.Signbit(want.number) {
			t.Fatalf("%s: got %+v, want %+v", text, got, want)
		}
	}
}

func TestGoroutinesShareAnExpressionThatMakesTexts(t *testing.T) {
	t.Parallel()
	expression, err := CompileExpression(`upper(s) + "-" + lower(s)`)
	if err != nil {
		t.Fatal(err)
	}

	var group sync.WaitGroup
	for _, size := range []int{1, 20, 300, maxScratch / 10, maxScratch / 7, maxScratch} {
		group.Go(func() {
			text := strings.Repeat("Ab", size)
			want := `"` + strings.ToUpper(text) + "-" + strings.ToLower(text) + `"`
			for range 50 {
				if got, err := expression.Append(nil, []byte(`{"s":"`+text+`"}`), message.NewBatch(), 0); err != nil || string(got) != want {
					t.Errorf("%d bytes: got %.40s, %v", len(text), got, err)
					return
				}
			}
		})
	}

	group.Wait()
}
