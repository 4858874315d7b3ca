package expr_test

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/expr"
)

func TestExpression(t *testing.T) {
	t.Parallel()
	payload := `{"id":"17","name":" Ada ","big":1234567890123456789,"f":1.10,"huge":1e400,"z":null,"ok":true,"a":{"b":"x","c.d":1},"l":[1,2],"j":"{\"k\":[1.50]}","k.x":2,"max":9223372036854775807}`
	b := one(payload, "kind", "test")
	for expression, want := range map[string]string{
		`{id: number(id), name: trim(name)}`:                                          `{"id":17,"name":"Ada"}`,
		`{big: big, f: f, huge: huge, z: z, ok: ok, a: a, l: l}`:                      `{"big":1234567890123456789,"f":1.10,"huge":1e400,"z":null,"ok":true,"a":{"b":"x","c.d":1},"l":[1,2]}`,
		`{next: big + 1, less: big - 1, neg: -big, half: f / 2}`:                      `{"next":1234567890123456790,"less":1234567890123456788,"neg":-1234567890123456789,"half":0.55}`,
		`{f: number(f), s: string(f), t: string(ok), n: string(z)}`:                   `{"f":1.10,"s":"1.1","t":"true","n":"null"}`,
		`{a: max + 1, b: max * 2, c: max - -1, d: max % 10}`:                          `{"a":9223372036854775808,"b":18446744073709551614,"c":9223372036854775808,"d":7}`,
		`{none: none, more: none ?? 1 + 1}`:                                           `{"none":null,"more":2}`,
		`{d: none ?? "d", e: a.b ?? "d", n: z ?? id ?? 1}`:                            `{"d":"d","e":"x","n":"17"}`,
		`{v: ok && f > 1 ? upper(a.b) : "no", w: number(id) > 20 ? 1 : 2}`:            `{"v":"X","w":2}`,
		`{list: [id, meta.kind, {x: 1}], dotted: a["c.d"], root: $root["k.x"]}`:       `{"list":["17","test",{"x":1}],"dotted":1,"root":2}`,
		`{j: json(j), len: len(name), n: len(l)}`:                                     `{"j":{"k":[1.50]},"len":5,"n":2}`,
		`{c: concat(id, "-", f, "-", ok), r: replace(id, "1", "x")}`:                  `{"c":"17-1.1-true","r":"x7"}`,
		`{a: abs(-5), f: floor(-1.5), c: ceil(1.2), r: round(2.5), same: round(big)}`: `{"a":5,"f":-2,"c":2,"r":3,"same":1234567890123456789}`,
		`{'quoted "name"': "a	b<é"}`:                                                  `{"quoted \"name\"":"a\tb<é"}`,
		`a`:                                                                           `{"b":"x","c.d":1}`,
		`ok ? a : {}`:                                                                 `{"b":"x","c.d":1}`,
		`{n: not ok, e: f == 1.1, m: meta.none}`:                                      `{"n":false,"e":true,"m":null}`,
		`{}`:                                                                          `{}`,
		`upper(a.b)`:                                                                  `"X"`,
		`{a: l[1], b: map(l, {n: #, k: meta.kind})}`:                                  `{"a":2,"b":[{"n":1,"k":"test"},{"n":2,"k":"test"}]}`,
		`{[a.b]: meta}`:                                                               `{"x":{"kind":"test"}}`,
	} {
		x, err := expr.CompileExpression(expression)
		if err != nil {
			t.Errorf("%s: %v", expression, err)
			continue
		}

		got, err := x.Append([]byte("#"), []byte(payload), b, 0)
		if err != nil || string(got) != "#"+want {
			t.Errorf("%s: %v\ngot  %s\nwant #%s", expression, err, got, want)
		}

		if x.UsesPayload() && want == `{}` {
			t.Errorf("%s uses the payload?", expression)
		}
	}
}

func TestExpressionRefuses(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		`{(a): 1}`:              "write a name here",
		`{a: trimm(b)}`:         `did you mean "trim"?`,
		`{a: now()}`:            "no function now",
		`{a: json(b, c)}`:       "takes 1",
		`{a: 1`:                 "character",
		`{a: d(b).frmat("%Y")}`: "no method frmat",
		`{a: b + 1e99}`:         "too large",
	} {
		if _, err := expr.CompileExpression(expression); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", expression, err, want)
		}
	}

	b := one(`{"n":5,"l":[1],"huge":1e400,"tiny":1e-999999999,"t":"("}`)
	for expression, want := range map[string]string{
		`{a: n ? 1 : 2}`:               "n: needs true or false, not a number",
		`{a: huge + 1}`:                "too large to calculate with",
		`{a: number(huge) + tiny}`:     "too large to calculate with",
		`{a: n ^ 99999}`:               "too large to calculate with",
		`{a: matches(t, t)}`:           "matches(t, t): needs a valid pattern",
		`{a: map([1..9999999999], #)}`: "more than 100000 numbers",
	} {
		x, err := expr.CompileExpression(expression)
		if err != nil {
			t.Fatal(err)
		}

		if got, err := x.Append(nil, b.Payload(0), b, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %s, %v, want %q", expression, got, err, want)
		}
	}

	x, _ := expr.CompileExpression("{a: a}")
	if _, err := x.Append(nil, []byte("[1]"), b, 0); err == nil {
		t.Error("a list passed for an object")
	}
}

// Whatever an expression makes of valid JSON is valid JSON.
// TestAnExpressionOnBytesThatAreNotUTF8 pins a payload that is not UTF-8.
func FuzzExpression(f *testing.F) {
	for _, s := range []string{`{a: x, b: number(y) + 1, c: [meta.k, json(z)]}`, `x ?? {a: -y}`, `{a: concat(x, "<>") , b: y % 3, c: y / 7}`, `{a: len(x) > 1 ? lower(x) : $root["a.b"]}`, "{a: map([x, y], `${#}`), b: x[0:1]}"} {
		f.Add(s, `{"x":"A","y":17,"z":"[1]","a.b":1e3}`)
	}

	f.Fuzz(func(t *testing.T, s, payload string) {
		x, err := expr.CompileExpression(s)
		if err != nil || !json.Valid([]byte(payload)) {
			return
		}

		got, err := x.Append(nil, []byte(payload), one(payload, "k", "v\xff"), 0)
		if err == nil && (!json.Valid(got) || utf8.ValidString(payload) && !utf8.Valid(got)) {
			t.Errorf("%q of %q made %q", s, payload, got)
		}
	})
}

// A header value may contain any bytes. Copying them into a payload unchanged would produce invalid JSON.
func TestBinaryMetadataDoesNotMakeJSONThatNobodyReads(t *testing.T) {
	t.Parallel()
	b := one(`{}`, "bin", "\xffa\xc3", "nul", "\x00\b")
	for expression, want := range map[string]string{
		`{k: meta.bin}`: `{"k":"` + "\ufffda\ufffd" + `"}`,
		`{k: concat(meta.bin, "x"), l: trim(meta.bin)}`: `{"k":"` + "\ufffda\ufffdx" + `","l":"` + "\ufffda\ufffd" + `"}`,
		`{k: meta.nul}`: `{"k":"\u0000\b"}`,
	} {
		x, err := expr.CompileExpression(expression)
		if err != nil {
			t.Fatal(err)
		}

		got, err := x.Append(nil, []byte(`{}`), b, 0)
		if err != nil || string(got) != want || !json.Valid(got) {
			t.Errorf("%s: %q, %v", expression, got, err)
		}
	}

	template, err := expr.CompileTemplate(`{"k":"${metadata:bin}"}`)
	if err != nil {
		t.Fatal(err)
	}

	if got, _ := template.Append(nil, b, 0, expr.RenderOptions{JSON: true}); string(got) != `{"k":"`+"\ufffda\ufffd"+`"}` {
		t.Errorf("template: %q", got)
	}
}

// Regression: the check in json() was recursive, and a stack overflow can't be recovered.
func TestATextOfNothingButBracketsDoesNotEndTheProcess(t *testing.T) {
	t.Parallel()
	x, err := expr.CompileExpression(`{k: json(x)}`)
	if err != nil {
		t.Fatal(err)
	}

	payload := []byte(`{"x":"` + strings.Repeat("[", 16<<20) + `"}`)
	if got, err := x.Append(nil, payload, one(string(payload)), 0); err == nil {
		t.Errorf("%.40s, %v", got, err)
	}
}

func TestAnExpressionOnBytesThatAreNotUTF8(t *testing.T) {
	t.Parallel()
	const payload = "{\"x\":\"a\xff\",\"o\":[\"\xff\"]}"
	for expression, want := range map[string]string{`{k: x}`: "{\"k\":\"a\xff\"}", `{k: o}`: "{\"k\":[\"\xff\"]}", `{k: x + "b"}`: "{\"k\":\"a\ufffdb\"}"} {
		x, err := expr.CompileExpression(expression)
		if err != nil {
			t.Fatal(err)
		}

		if got, err := x.Append(nil, []byte(payload), one(payload), 0); err != nil || string(got) != want {
			t.Errorf("%s: %+q, %v", expression, got, err)
		}
	}
}
