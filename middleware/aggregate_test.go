package middleware_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// aggregated returns what a new aggregate makes of payloads.
func aggregated(t *testing.T, config string, payloads ...string) (*message.Batch, error) {
	t.Helper()
	p := &partition{stage: stageOf(t, `aggregate: {store: "memory://`+rand.Text()+`", key: "${payload:k}", into: s, `+config+`}`, "stop"), id: "p"}
	b := records(0, payloads...)
	return b, p.open(t, 0).Process(t.Context(), b)
}

var readings = []string{`{"k":1,"x":10,"t":1000}`, `{"k":1,"x":"20","t":1060}`, `{"k":1,"x":40,"t":1030}`, `{"k":2,"x":5,"t":1000}`, `{"k":1,"x":5,"t":1120}`}

func TestAggregates(t *testing.T) {
	for config, want := range map[string][]string{
		"fields: {n: count, s: sum(x), lo: min(x), hi: max(x), l: last(x), m: mean(x)}": {
			`{"hi":10,"l":10,"lo":10,"m":10,"n":1,"s":10}`, `{"hi":20,"l":20,"lo":10,"m":15,"n":2,"s":30}`,
			`{"hi":40,"l":40,"lo":10,"m":23.333333333333332,"n":3,"s":70}`, `{"hi":5,"l":5,"lo":5,"m":5,"n":1,"s":5}`, `{"hi":40,"l":5,"lo":5,"m":18.75,"n":4,"s":75}`,
		},
		`fields: {v: variance(x), e: "ema(x, 0.1)", ev: "ema_variance(x, 0.1)"}`: {
			`{"e":10,"ev":null,"v":null}`, `{"e":15.2631578947,"ev":50,"v":50}`, `{"e":24.3911439114,"ev":238.191881889,"v":233.333333333}`, `{"e":5,"ev":null,"v":null}`, `{"e":18.7525443443,"ev":254.170149436,"v":239.583333333}`,
		},
		`time: t, fields: {l: last(x), e: "ema(x, 1m)", es: "ema_stddev(x, 1m)", dc: decayed_count(1m), ds: "decayed_sum(x, 1m)"}`: {
			`{"dc":1,"ds":10,"e":10,"es":null,"l":10}`, `{"dc":1.5,"ds":25,"e":16.6666666667,"es":7.07106781187,"l":20}`, `{"dc":2.20710678119,"ds":53.2842712475,"e":24.1421356237,"es":14.4422520322,"l":20}`,
			`{"dc":1,"ds":5,"e":5,"es":null,"l":5}`, `{"dc":2.10355339059,"ds":31.6421356237,"e":15.0422308106,"es":15.4662888502,"l":5}`,
		},
		`emit: previous, time: t, fields: {n: count, e: "ema(x, 1m)", dc: decayed_count(1m)}`: {
			`null`, `{"dc":0.5,"e":10,"n":1}`, `{"dc":1.5,"e":16.6666666667,"n":2}`, `null`, `{"dc":1.10355339059,"e":24.1421356237,"n":3}`,
		},
		`expression: "{total: (state.total ?? 0) + number(x), c: (state.c ?? 0) + 1}", output: "state.total / state.c"`: {`10`, `15`, `23.3333333333`, `5`, `18.75`},
		`emit: previous, expression: "(state ?? 0) + number(x)"`:                                                        {`null`, `10`, `30`, `null`, `70`},
	} {
		b, err := aggregated(t, config, readings...)
		if err != nil {
			t.Errorf("%s: %v", config, err)
			continue
		}

		if b.Len() != len(want) {
			t.Fatalf("%s: got %d messages, want %d", config, b.Len(), len(want))
		}

		for i := range b.Len() {
			_, got, _ := strings.Cut(string(b.Payload(i)), `,"s":`)
			if got = strings.TrimSuffix(got, "}"); !sameNumbers(got, want[i]) {
				t.Errorf("%s, message %d:\ngot  %s\nwant %s", config, i, got, want[i])
			}
		}
	}
}

// sameNumbers compares texts whose numbers may differ after the tenth digit.
func sameNumbers(a, b string) bool {
	split := func(s string) []string {
		return strings.FieldsFunc(s, func(r rune) bool { return strings.ContainsRune(`{},:`, r) })
	}
	x, y := split(a), split(b)
	if len(x) != len(y) {
		return false
	}

	for i := range x {
		var p, q float64
		_, errP := fmt.Sscan(x[i], &p)
		_, errQ := fmt.Sscan(y[i], &q)
		if errP != nil || errQ != nil {
			if x[i] != y[i] {
				return false
			}
		} else if d := p - q; d > 1e-8*q || d < -1e-8*q {
			return false
		}
	}

	return true
}

func TestLateMessagesAreMarked(t *testing.T) {
	b, err := aggregated(t, "time: t, fields: {n: count}", readings...)
	for i, want := range []string{"", "", "s", "", ""} {
		if got, _ := b.Meta(i, "mqb.aggregate.late"); string(got) != want || err != nil {
			t.Errorf("message %d: %q, %v", i, got, err)
		}
	}
}

func TestAnAggregateShowsATimeThatItCannotRead(t *testing.T) {
	for payload, want := range map[string]string{`{"k":1,"t":"Oct 10"}`: `it is "Oct 10"`, `{"k":1,"t":["x"]}`: "it is a list", `{"k":1}`: "it is nothing"} {
		if _, err := aggregated(t, "on_error: fail, time: t, fields: {n: count}", payload); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", payload, err)
		}
	}
}

func TestWhatCannotBeAggregated(t *testing.T) {
	bad := []string{`{"k":1,"x":1}`, `{"x":1}`, `[1]`, `{"k":1}`, `{"k":1,"x":"a"}`, `{"k":1,"x":3}`}
	b, err := aggregated(t, "on_error: drop, fields: {s: sum(x)}", bad...)
	if got := payloads(b); err != nil || got != `{"k":1,"x":1,"s":{"s":1}} {"k":1,"x":3,"s":{"s":4}}` || b.Dropped != 4 {
		t.Errorf("drop: %s, %d dropped, %v", got, b.Dropped, err)
	}

	b, err = aggregated(t, "on_error: skip, fields: {s: sum(x)}", bad...)
	if note, _ := b.Meta(3, "mqb.aggregate.skipped"); err != nil || b.Len() != 6 || string(b.Payload(3)) != bad[3] || string(note) != "s" {
		t.Errorf("skip: %s, %q, %v", payloads(b), note, err)
	}

	b, err = aggregated(t, "on_error: fail, fields: {s: sum(x)}", bad...)
	var rows *connectors.RowsError
	if !errors.As(err, &rows) || rows.Rows[0].Index != 1 || b.Len() != 6 {
		t.Errorf("fail: %v", err)
	}
}

// A run is killed after it has stored the states, and before the output has the messages.
func TestAMessageThatIsReadAgainCountsOnce(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"memory://" + rand.Text(), "sled://" + t.TempDir()} {
		p := &partition{stage: stageOf(t, `aggregate: {store: "`+store+`", key: "${payload:k}", into: s, fields: {n: count}}`, "stop"), id: "p"}
		other := &partition{stage: p.stage, id: "q"}
		pass(t, p.open(t, 0), records(0, `{"k":1}`, `{"k":1}`), `{"k":1,"s":{"n":1}} {"k":1,"s":{"n":2}}`)
		pass(t, other.open(t, 0), records(0, `{"k":1}`), `{"k":1,"s":{"n":3}}`)
		pass(t, p.open(t, 0), records(1, `{"k":1}`, `{"k":1}`), `{"k":1,"s":{"n":2}} {"k":1,"s":{"n":4}}`)
	}
}

func TestReadOnlyChangesNothing(t *testing.T) {
	t.Parallel()
	config := `aggregate: {store: "memory://` + rand.Text() + `", key: "${payload:k}", into: s, fields: {n: count}%s}`
	writer := &partition{stage: stageOf(t, fmt.Sprintf(config, ""), "stop"), id: "p"}
	reader := &partition{stage: stageOf(t, fmt.Sprintf(config, ", read_only: true"), "stop"), id: "q"}
	pass(t, writer.open(t, 0), records(0, `{"k":1}`), `{"k":1,"s":{"n":1}}`)
	pass(t, reader.open(t, 0), records(0, `{"k":1}`, `{"k":1}`), `{"k":1,"s":{"n":2}} {"k":1,"s":{"n":2}}`)
	pass(t, writer.open(t, 1), records(1, `{"k":1}`), `{"k":1,"s":{"n":2}}`)
}

func TestHugeNumbersDoNotBlockAnAggregate(t *testing.T) {
	b, err := aggregated(t, "fields: {m: mean(x)}", `{"k":1,"x":1}`, `{"k":1,"x":1e200}`, `{"k":1,"x":1e999}`, `{"k":1,"x":3}`)
	if got := payloads(b); err != nil || got != `{"k":1,"x":1,"s":{"m":1}} {"k":1,"x":3,"s":{"m":2}}` {
		t.Errorf("got %s, %v", got, err)
	}
}
