package middleware_test

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// stepResult returns the payloads that a step makes, and the key and the metadata of the first.
func stepResult(t *testing.T, step string, records ...string) string {
	t.Helper()
	b, step := batch(records...), strings.Replace(step, "STORE", rand.Text(), 1)
	if err := (&partition{stage: stageOf(t, step, "stop"), id: "p"}).open(t, 0).Process(t.Context(), b); err != nil || b.Len() == 0 {
		return fmt.Sprint("nothing: ", err)
	}

	result := payloads(b) + " key=" + string(b.Key(0))
	for n := range b.MetaLen(0) {
		name, value := b.MetaAt(0, n)
		result += fmt.Sprintf(" %s=%s", name, value)
	}

	return result
}

// withPath puts a path into a step, in which it stands within single quotes.
func withPath(step, path string) string {
	return strings.ReplaceAll(step, "PATH", strings.ReplaceAll(path, "'", "''"))
}

const aggregateOf = `aggregate: {store: "memory://STORE", on_error: fail, into: s, `

func TestEachSettingReadsEachSpellingOfAPath(t *testing.T) {
	t.Parallel()
	for _, setting := range []struct{ step, value, want string }{
		{`drop: ['PATH']`, `"secret"`, ""},
		{`keep: ['PATH']`, `"kept"`, `"kept"`},
		{`mask: ['PATH']`, `"secret"`, `"***`},
		{`hash: ['PATH']`, `"abc"`, `"ba7816bf`},
		{`cast: {'PATH': int}`, `"12"`, `:12`},
		{`parse_date: ['PATH']`, `"2026/04/03 10:00"`, `"2026-04-03T10:00:00Z"`},
		{`format_date: {fields: ['PATH'], format: "%d.%m."}`, `"2026-04-03"`, `"03.04."`},
		{`parse: {format: logfmt, from: 'PATH'}`, `"got=yes"`, `"got":"yes"`},
		{`replace: {fields: ['PATH'], pattern: secret, with: gone}`, `"secret"`, `"gone"`},
		{`split: 'PATH'`, `[11,12]`, `:12`},
		{`set: {got: '${payload:PATH}'}`, `12`, `"got":12`},
		{`set_metadata: {got: '${payload:PATH}'}`, `12`, `got=12`},
		{`set_key: 'PATH'`, `12`, `key=12`},
		{`id: '${payload:PATH}'`, `12`, `mqb.id=12`},
		{`transform: {mapping: {got: 'PATH'}}`, `12`, `{"got":12}`},
		{`transform: {mapping: {got: {path: 'PATH', default: 0}}}`, `12`, `{"got":12}`},
		{`transform: {mapping: {got: 'n${payload:PATH}'}}`, `12`, `{"got":"n12"}`},
		{`lookup: {from: {response: {}}, payload: '[${payload:PATH}]', into: got}`, `12`, `"got":[12]`},
		{aggregateOf + `key: k, fields: {got: 'sum(PATH)'}}`, `12`, `"got":12`},
		{aggregateOf + `key: '${payload:PATH}', fields: {got: count}}`, `12`, `"got":1`},
		{aggregateOf + `key: k, time: 'PATH', fields: {got: count}}`, `12`, `"got":1`},
	} {
		for _, spelling := range testkit.PathSpellings {
			step := withPath(setting.step, spelling.Path)
			got := stepResult(t, step, strings.Replace(spelling.Payload, `"HIT"`, setting.value, 1))

			keepsOthers := !strings.HasPrefix(step, "keep") && !strings.HasPrefix(step, "transform")
			hasOthers := strings.Count(got, "miss") >= strings.Count(spelling.Payload, "miss")
			if !strings.Contains(got, setting.want) || strings.Contains(got, "secret") || keepsOthers && !hasOthers || !keepsOthers && strings.Contains(got, "miss") {
				t.Errorf("%s with %s: got %s, want %s", step, spelling.Payload, got, setting.want)
			}
		}
	}
}

func TestRenameReadsEachSpellingOfAPath(t *testing.T) {
	t.Parallel()
	for _, spelling := range testkit.PathSpellings {
		step := withPath(`rename: {'PATH': got}`, spelling.Path)
		if spelling.Payload == testkit.PathSpellings[0].Payload { // a field can't leave its list
			step = withPath(`rename: {'PATH': a.b.0.got}`, spelling.Path)
		}

		if got := stepResult(t, step, spelling.Payload); !strings.Contains(got, `"got":"HIT"`) || strings.Count(got, "HIT") != 1 {
			t.Errorf("%s with %s: got %s", step, spelling.Payload, got)
		}
	}
}

// An expression has its own grammar, in which / divides.
func TestExpressionsReadDotsAndBrackets(t *testing.T) {
	t.Parallel()
	for _, spelling := range testkit.PathSpellings {
		if strings.ContainsAny(spelling.Path[:1], "/[") || strings.Contains(spelling.Payload, "a.c") {
			continue
		}

		if got := stepResult(t, withPath(`filter: 'PATH == "HIT"'`, spelling.Path), spelling.Payload); !strings.Contains(got, "HIT") {
			t.Errorf("%s: got %s", spelling.Path, got)
		}
	}
}

func TestTheFirstReadingOfAPathWins(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ step, payload, want string }{
		{`drop: [/a]`, `{"a":1,"/a":2}`, `{"a":1} `},
		{`keep: [/a]`, `{"a":1,"\/a":null}`, `{"\/a":null} `},
		{`cast: {/a.b: int}`, `{"/a":{"b":"1"},"a.b":"2"}`, `{"/a":{"b":1},"a.b":"2"} `},
		{`cast: {/a: int}`, `{"a":"1","/a":"2"}`, `{"a":"1","/a":2} `},
		{`rename: {/a: /b}`, `{"a":1,"/a":2}`, `{"a":1,"/b":2} `},
		{`rename: {/a: /b, /b: /a}`, `{"a":1,"b":2}`, `{"b":1,"a":2} `},
		{`rename: {/a: /b}`, `{"a":1,"b":2}`, `exists already`},
		{`drop: [a.b]`, `{"a":{"b":1},"a.b":2}`, `{"a":{}} `},
		{`set: {/a: 2}`, `{"a":1}`, `{"a":1,"/a":2} `},
		{`id: "${payload:$.a}"`, `{"a":1,"$":{"a":2}}`, `mqb.id=2`},
		{`id: "${payload:a[0]}"`, `{"a":[1],"a[0]":2}`, `mqb.id=2`},
		{`id: "${payload:a.b}"`, `{"a.b":1,"a":{"b":2}}`, `mqb.id=2`},
		{`set: {x: "${payload:/a}"}`, `{"a":1,"/a":null}`, `"x":null`},
		{`transform: {mapping: {x: "a[0]"}}`, `{"a[0]":1,"a":[2]}`, `{"x":2}`},
		{`transform: {mapping: {x: "a[0]"}}`, `{"a[0]":1}`, `{"x":1}`},
		{`transform: {mapping: {x: /a}}`, `{"a":1,"/a":2}`, `{"x":2}`},
	} {
		if got := stepResult(t, c.step, c.payload); !strings.Contains(got, c.want) {
			t.Errorf("%s with %s: got %s, want %s", c.step, c.payload, got, c.want)
		}
	}
}

func TestAFieldKeepsItsColumnInEachSpelling(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Columns: []message.Column{{Name: "c", Type: message.TypeDate}}}
	for _, step := range []string{
		`transform: {mapping: {x: /c}}`, `transform: {mapping: {x: '$["c"]'}}`, `set: {x: "${payload:$.c}"}`, `set: {x: "${payload:/c}"}`, `rename: {/c: x}`,
	} {
		b := batch(`{"c":"2026-04-03"}`)
		b.DescribeAll(table)
		if err := build(t, step, "stop").Process(t.Context(), b); err != nil {
			t.Fatal(err)
		}

		if got := b.Row(0).Table; got.Index("x") < 0 || got.Columns[got.Index("x")].Type != message.TypeDate {
			t.Errorf("%s: got %+v", step, got.Columns)
		}
	}

	b := batch(`{"c":"1"}`, `{"c":"1","/c":"2"}`)
	if err := build(t, `cast: {/c: int}`, "stop").Process(t.Context(), b); err != nil {
		t.Fatal(err)
	}

	for i, want := range []string{"c", "/c"} {
		if got := b.Row(i).Table.Columns; len(got) != 1 || got[0].Name != want {
			t.Errorf("cast of record %d: got %+v", i, got)
		}
	}
}

func TestOtherSpellingsOfAPathAllocateNothing(t *testing.T) {
	for _, step := range []string{`mask: [/a/b, /none]`, `transform: {mapping: {x: /a/b, y: none.z, z: "${payload:$.a.b}"}}`} {
		m, b, payload := build(t, step, "stop"), message.NewBatch(), []byte(`{"a":{"b":"secret"}}`)
		allocations := testing.AllocsPerRun(20, func() {
			b.Clear()
			for i := range int64(100) {
				b.Append(payload, i, i+1)
			}

			if err := m.Process(t.Context(), b); err != nil {
				t.Fatal(err)
			}
		})
		if allocations > 10 {
			t.Errorf("%s: %v allocations for 100 records", step, allocations)
		}
	}
}

var stepRegistry = connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())

func TestAPathThatIsWrittenInAnotherSpellingGetsAWarning(t *testing.T) {
	t.Parallel()
	for step, wantsWarning := range map[string]bool{
		`set: {/a/b: 1}`: true, `rename: {a: /b}`: true, `parse: {format: value, into: /v}`: true, `split: {field: a, index: /i}`: true,
		`lookup: {from: {static: x}, into: "a[0]"}`: true, `aggregate: {consistency: single_writer, key: k, into: /s, fields: {n: count}}`: true,
		`set: {a.b: 1, '["/c"]': 2, "Price [EUR]": 3, "$.d[0]": 4}`: false, `rename: {/a: /b}`: false, `split: /a`: false,
		`lookup: {from: {static: x}, into: $.a.b}`: false, `lookup: {from: {static: x}, into: $}`: false,
	} {
		file, err := route.Decode("r.yaml", []byte("routes:\n  r:\n    input:\n      static: x\n      steps:\n        - "+step), stepRegistry, route.Options{})
		if err != nil {
			t.Fatal(err)
		}

		if strings.Contains(fmt.Sprint(file.Warnings), "creates the field") != wantsWarning {
			t.Errorf("%s: got %q", step, file.Warnings)
		}
	}
}

func TestEachSettingReadsEachSpellingOfATime(t *testing.T) {
	t.Parallel()
	for text, want := range testkit.TimeSpellings {
		at, _ := time.Parse(time.RFC3339, want)
		record, seconds := fmt.Sprintf(`{"t":%q}`, text), strconv.FormatInt(at.Unix(), 10)

		for step, result := range map[string]string{
			`cast: {t: timestamptz}`: want, `parse_date: [t]`: want, `format_date: {fields: [t], format: unix}`: seconds,
			`set: {t: {expression: d(t)}}`: want, `set: {t: {expression: date(t)}}`: seconds, `filter: d("` + want + `") == t`: text,
		} {
			if got := stepResult(t, step, record); !strings.Contains(got, result) {
				t.Errorf("%s with %s: got %s, want %s", step, text, got, result)
			}
		}

		// The first record is one half-life older.
		for _, record := range []string{record, fmt.Sprintf(`{"t":{"$date":%q}}`, text)} {
			got := stepResult(t, aggregateOf+"key: k, time: t, fields: {n: decayed_count(1m)}}", fmt.Sprintf(`{"t":%d}`, at.Unix()-60), record)
			if !strings.Contains(got, `{"n":1.5}`) {
				t.Errorf("aggregate with %s: got %s", record, got)
			}
		}
	}
}

func TestStepsWarnOnceIfTheyCompareTextWithANumber(t *testing.T) {
	t.Parallel()
	const condition = "code in [10]"
	for _, step := range []string{
		`filter: %s`, `set_tombstone: %s`, `transform: {expression: '{x: %s}'}`, `set: {x: {expression: '%s'}}`, `set_metadata: {x: {expression: '%s'}}`,
		`set_key: {expression: '%s'}`, aggregateOf + `key: k, expression: '%s'}`,
	} {
		var log strings.Builder
		m, err := stageOf(t, fmt.Sprintf(step, condition), "stop").Open(t.Context(), connectors.Claim{Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err == nil {
			err = m.Process(t.Context(), batch(`{"code":"10"}`, `{"code":"20"}`))
		}

		if err != nil || strings.Count(log.String(), condition+" compares a text with a number") != 1 {
			t.Errorf("%s: %v: %s", step, err, &log)
		}
	}

	spec, err := route.DecodeRoute("r", "input: {static: x}\noutput: {switch: {when: [{if: '"+condition+"', to: {'null': {}}}]}}", stepRegistry)
	if err != nil {
		t.Fatal(err)
	}

	var log strings.Builder
	router := changes.NewRouter(spec, spec.Output.Config.(route.Composed), nil, slog.New(slog.NewTextHandler(&log, nil)))
	if chosen, err := router.Choose(batch(`{"code":"10"}`), 0); chosen != -1 || err != nil || !strings.Contains(log.String(), "number()") {
		t.Errorf("switch: %d, %v: %s", chosen, err, &log)
	}
}
