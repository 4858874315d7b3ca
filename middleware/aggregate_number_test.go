package middleware_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/big"
	mathrand "math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

const exactFields = "fields: {hi: max(x), l: last(x), lo: min(x), s: sum(x)}"

// foldExactly returns the result for each value, and the log. Each value is a batch, so its state passes the store.
func foldExactly(t *testing.T, values ...string) (results []gjson.Result, logged string) {
	t.Helper()
	return foldWith(t, "exact_sums: true, ", values)
}

func foldWith(t *testing.T, settings string, values []string) (results []gjson.Result, logged string) {
	t.Helper()
	var log bytes.Buffer
	stage := stageOf(t, `aggregate: {store: "memory://`+rand.Text()+`", key: all, into: s, on_error: fail, `+settings+exactFields+`}`, "stop")
	m, err := stage.Open(t.Context(), connectors.Claim{Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}

	for i, value := range values {
		b := records(int64(i), `{"x":`+value+`}`)
		if err := m.Process(t.Context(), b); err != nil {
			t.Fatalf("%.60s: %v", value, err)
		}

		results = append(results, gjson.Parse(string(b.Payload(0))).Get("s"))
	}

	return results, log.String()
}

func TestSumsAndExtremesAreExactTo38Digits(t *testing.T) {
	t.Parallel()
	nines := strings.Repeat("9", 38)
	for _, c := range []struct {
		values, want string // want has max, last, min and sum
		warnings     int
	}{
		{`0.1 0.2`, `0.2 0.2 0.1 0.3`, 0},
		{`9007199254740993 9007199254740992`, `9007199254740993 9007199254740992 9007199254740992 18014398509481985`, 0},
		{`"0.10000000000000000001" 0.1`, `0.10000000000000000001 0.1 0.1 0.20000000000000000001`, 0},
		{`0.30000000000000004 1000`, `1000 1000 0.30000000000000004 1000.30000000000000004`, 0},
		{nines + ` -1`, nines + ` -1 -1 ` + nines[1:] + `8`, 0},
		{nines + ` 1`, nines + ` 1 1 1e+38`, 0},
		{`1e300 1e280`, `1e+300 1e+280 1e+280 1.00000000000000000001e+300`, 0},
		{`-1e-300 -1e-280`, `-1e-300 -1e-280 -1e-280 -1.00000000000000000001e-280`, 0},

		// Floats were right for these.
		{`12.0 1.50`, `12 1.5 1.5 13.5`, 0},
		{`1e21 1E21`, `1e+21 1e+21 1e+21 2e+21`, 0},
		{`0.0000001 "+.0000001"`, `1e-7 1e-7 1e-7 2e-7`, 0},
		{`-0.00000000000000000000`, `-0 -0 -0 0`, 0},
		{`0e999999999`, `0 0 0 0`, 0},
		{`"0x1.8000000000000p1" "5."`, `5 5 3 8`, 0},

		{`1e-20 1e20 1e-20`, `100000000000000000000 1e-20 1e-20 100000000000000000000`, 1},
		{`1e37 0.5`, `1e+37 0.5 0.5 1e+37`, 1},
		{`1e37 1.5`, `1e+37 1.5 1.5 10000000000000000000000000000000000002`, 1},
		{`1 1e-999999999`, `1 0 0 1`, 1},
		{`0.` + strings.Repeat("3", 1<<20), strings.TrimSpace(strings.Repeat(`0.3333333333333333 `, 4)), 1},
	} {
		results, logged := foldExactly(t, strings.Fields(c.values)...)
		got := strings.Join(lists.Map(results[len(results)-1].Get("@values").Array(), func(r gjson.Result) string { return r.Raw }), " ")
		if got != c.want || strings.Count(logged, "is rounded") != c.warnings {
			t.Errorf("%.80s:\ngot  %s\nwant %s\n%s", c.values, got, c.want, logged)
		}
	}
}

func TestASumOfFloatsStaysAFloatUnlessAValueIsLonger(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		values, want string
		warnings     int
	}{
		{`0.30000000000000004 19.99 100 5`, `125.28999999999999`, 1},
		{`0.333333333333333 1000`, `1000.3333333333334`, 1},
		{`0.30000000000000004 1000 0.100000000000000000001 1`, `1001.400000000000000040001`, 1},
		{`19.989999999999998 1.998999999999999844e+01`, `39.98`, 1},
		{`0.30000000000000004 -0.3`, `5.551115123125783e-17`, 1},
		{`0.000000001 0.000000002`, `3e-9`, 0},
		{`0.1 0.2`, `0.3`, 0},
		{`1234567890123456 0.00000001`, `1234567890123456.00000001`, 0},
		{`9007199254740992 1`, `9007199254740993`, 0},
	} {
		results, logged := foldWith(t, "", strings.Fields(c.values))
		if got := results[len(results)-1].Get("s").Raw; got != c.want || strings.Count(logged, "exact_sums") != c.warnings {
			t.Errorf("%s: got %s, want %s\n%s", c.values, got, c.want, logged)
		}
	}
}

func TestGeneratedSumsAgreeWithFractions(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := mathrand.New(mathrand.NewPCG(seed, 0))
		// TestSumsAndExtremesAreExactTo38Digits pins longer numbers.
		whole, places := 1+random.IntN(18), random.IntN(19)
		digits := func(most int) (text string) {
			for range random.IntN(most + 1) {
				text += fmt.Sprint(random.IntN(10))
			}

			return text
		}

		values := make([]string, 30)
		for i := range values {
			values[i] = `"` + []string{"", "-"}[random.IntN(2)] + "0" + digits(whole) + "." + digits(places) + `"`
		}

		results, logged := foldExactly(t, values...)
		want := map[string]*big.Rat{"s": new(big.Rat)}
		for i, value := range values {
			x, _ := new(big.Rat).SetString(strings.Trim(value, `"`))
			want["l"], want["s"] = x, want["s"].Add(want["s"], x)
			for name, sign := range map[string]int{"hi": 1, "lo": -1} {
				if i == 0 || x.Cmp(want[name]) == sign {
					want[name] = x
				}
			}

			for name, exact := range want {
				text := results[i].Get(name).Raw
				if got, ok := new(big.Rat).SetString(text); !ok || got.Cmp(exact) != 0 || logged != "" {
					t.Fatalf("seed %d: %s of %v is %s, want %s\n%s", seed, name, values[:i+1], text, exact.FloatString(places), logged)
				}
			}
		}
	}
}

func TestAPointThatMaySeparateThousandsIsWarnedAbout(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cell                      string
		hasDecimalComma, isWarned bool
	}{{`"1.250"`, true, true}, {`"1.250"`, false, false}, {`"1250"`, true, false}, {`1.250`, true, false}} {
		var log bytes.Buffer
		stage := stageOf(t, `aggregate: {store: "memory://`+rand.Text()+`", key: all, into: s, fields: {s: sum(x)}}`, "stop")
		m, err := stage.Open(t.Context(), connectors.Claim{Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}

		b := records(0, `{"x":`+c.cell+`}`)
		b.Describe(&message.Table{Rest: &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: c.hasDecimalComma}}}, message.OpInsert)
		if err := m.Process(t.Context(), b); err != nil || strings.Contains(log.String(), "separates thousands") != c.isWarned {
			t.Errorf("%v gave %v, and the log %s", c, err, &log)
		}
	}
}

func TestASumBeyondTheRangeOfFloatsIsRefused(t *testing.T) {
	b, err := aggregated(t, "fields: {s: sum(x)}", `{"k":1,"x":1e308}`, `{"k":1,"x":1e308}`, `{"k":1,"x":-1e308}`)
	if got := payloads(b); err != nil || got != `{"k":1,"x":1e308,"s":{"s":1e+308}} {"k":1,"x":-1e308,"s":{"s":0}}` {
		t.Errorf("got %s, %v", got, err)
	}
}

// During an upgrade, nodes of both releases change the same state.
func TestAStateOfFloatsContinuesAndStaysReadable(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "state.db")
	p := &partition{stage: stageOf(t, `aggregate: {store: "sqlite://`+path+`", key: all, into: s, `+exactFields+`}`, "stop"), id: "p"}
	m := p.open(t, 0)

	// Release d8d6d1f has stored these fields for the values 0.5 and 0.2.
	harness.SQLiteExec(t, path, `INSERT INTO mqb_aggregate_r VALUES ('s:all',
		'{"fields":{"hi":{"w":1,"m":0.5},"l":{"w":1,"m":0.2},"lo":{"w":1,"m":0.2},"s":{"w":1,"m":0.7}}}', 1, 0)`)
	pass(t, m, records(0, `{"x":9007199254740993}`), `{"x":9007199254740993,"s":{"hi":9007199254740993,"l":9007199254740993,"lo":0.2,"s":9007199254740993.7}}`)

	var released struct {
		Fields map[string]struct{ W, M float64 }
	}

	stored := harness.SQLiteValue[string](t, path, `SELECT data FROM mqb_aggregate_r WHERE id = 's:all'`)
	if err := json.Unmarshal([]byte(stored), &released); err != nil || released.Fields["s"].M != 9007199254740994 || released.Fields["s"].W != 1 {
		t.Errorf("a release reads %v from %s: %v", released, stored, err)
	}
}
