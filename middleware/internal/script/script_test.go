package script

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// defaults are those of the step.
var defaults = Limits{Steps: 10_000_000, Bytes: 16 << 20}

// body returns a script whose function has these lines, and r as the payload.
func body(lines string) string {
	return "def process(msg):\n  r = msg.payload\n  " + strings.ReplaceAll(lines, "\n", "\n  ") + "\n"
}

func run(source string, limits Limits, in Message) ([]Message, error) {
	program, err := Compile(source, limits, map[string]string{"site": "shop"})
	if err != nil {
		return nil, err
	}

	return program.NewRunner().Run(context.Background(), in)
}

// payloads returns the results in lines, or the error.
func payloads(source, payload string) string {
	results, err := run(source, defaults, Message{Payload: []byte(payload)})
	if err != nil {
		return "error: " + err.Error()
	}

	var lines []string
	for _, result := range results {
		lines = append(lines, string(result.Payload))
	}

	return strings.Join(lines, "\n")
}

func TestExpressionsGiveTheirValues(t *testing.T) {
	t.Parallel()
	const record = `{"one":1.0,"price":19.90,"id":9007199254740993,"at":"2024-02-29T10:11:12Z","no":null,"zero":0.00,"huge":1e999999}`
	for _, c := range [][2]string{
		{`[0.1 + 0.2, 2.50 * 2, r["price"] * 3, r["id"] + 1, -r["price"], .5, 1e2, ~5]`, `[0.3,5.00,59.70,9007199254740994,-19.90,0.5,100,-6]`},
		{`[1 / 3, 6 / 2, 5.00 / 2, 1 / 1024, -7 // 2, -7.0 // 2, -7.5 % 2]`, `[0.3333333333333333333333333333,3,2.50,0.0009765625,-4,-4,0.5]`},
		{`[r["one"] == 1, 1 == r["one"], 1 != 1.0, 2 > 1.5, 1.5 >= 2, [1] == [1.0], {"a": 1} == {"a": 1.0}, (1, 2) < (1.0, 2.5)]`, `[true,true,false,true,false,true,true,true]`},
		{`[1.0 in [1], 1 not in (1.0,), 2.0 in range(3), {1: "a"}[1.00], [5, 1.0].index(1), len(set([1, 1.0, "1"]))]`, `[true,false,true,"a",1,2]`},
		{`[sorted([2, 1.5, 1]), max(1, 1.5), min([3, 2.5], key=lambda x: -x), max([], default=0), sorted(["b", "a"], reverse=True)]`, `[[1,1.5,2],1.5,3,0,["b","a"]]`},
		{`[sum([1e30, 1e-30]), number(" 1.50 "), float("2"), int(-2.9), int("ff", 16), round(2.345, 2), [7, 8][floor(1.5)]]`,
			`[1000000000000000000000000000000.000000000000000000000000000001,1.50,2,-2,255,2.35,8]`},
		{`[bool(r["zero"]), bool(r["huge"]), r["huge"], type(1.5), type(r), str(r["price"]), str([1.50, {"a": None}])]`, `[false,true,1e999999,"decimal","dict","19.90","[1.50, {\"a\": None}]"]`},
		{`["%s-%05d|%.2f|%-3s|%x%%" % ("a", -42, 2.345, "é", 255), "{} {n}".format(1.50, n="x"), "0" * 3, [0] * 2]`, `["a--0042|2.35|é  |ff%","1.50 x","000",[0,0]]`},
		{`[d(r["at"]).add(1, "year"), d(r["at"]) > d("2024-01-01"), d(r["no"]), d("soon").isValid(), d("Europe/Berlin").isValid()]`, `["2025-02-28T10:11:12Z",true,null,false,false]`},
		{`[d(1700000000900), d(0).endOf("day"), "ΟΔΟΣ".lower(), "ß".upper()]`, `["2023-11-14T22:13:20.9Z","1970-01-01T23:59:59Z","οδος","SS"]`},
		{`[left(sha256("abc"), 8), extract("id-42", "id-([0-9]+)")[1], merge([{"a": 1}, {"b": 1.50}]), json('{"a": 1.0}'), toJSON({"a": [True]})]`,
			`["ba7816bf","42",{"a":1,"b":1.50},{"a": 1.0},"{\"a\":[true]}"]`},
		{`[filter([1, 2], lambda x: x > 1), flatMap([1, 2], lambda x: [x, 0]), count([1, 2], bool), all([1, 2], lambda x: x > 1), any([0, 1]), one([1], bool)]`, `[[2],[1,0,2,0],2,false,true,true]`},
		{`[{k: v for k, v in zip(["a", "b"], [1, 2]) if v > 1}, dict(a=1) | {"b": 2}, list(enumerate(["x"])), ",".join(reversed("a b".split()))]`, `[{"b":2},{"a":1,"b":2},[[0,"x"]],"b,a"]`},
		{`[set([1, 2]) - set([1]), set([1]) | set([3]), set([1, 2]) & set([2]), params["site"], max(*[1, 2]), dict(**{"a": 1}), "abc"[::-1]]`, `[[2],[1,3],[2],"shop",2,{"a":1},"cba"]`},
	} {
		if got := payloads(body(`return {"v": `+c[0]+"}"), record); got != `{"v":`+c[1]+"}" {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

func TestFieldsKeepTheirSpellingAndOrder(t *testing.T) {
	t.Parallel()
	const record = ` {"z": 1.50, "\u0061":"\u00e9\/", "l":[ -0, "\u0041", {"x": 1E3} ], "o":{ "b":1,"a":2 }} `
	for _, c := range [][2]string{
		{`x = [r["a"], r["l"][1], r["l"][2]["x"] + 1, r["o"].items(), str(r)]`, record},
		{`r["new"] = r["a"] + str(r["l"][0])`, `{"z":1.50,"\u0061":"\u00e9\/","l":[ -0, "\u0041", {"x": 1E3} ],"o":{ "b":1,"a":2 },"new":"é/-0"}`},
		{`r["l"].append(r.pop("z"))`, `{"\u0061":"\u00e9\/","l":[-0,"\u0041",{"x": 1E3},1.50],"o":{ "b":1,"a":2 }}`},
		{`r["l"].pop()`, `{"z":1.50,"\u0061":"\u00e9\/","l":[-0,"\u0041"],"o":{ "b":1,"a":2 }}`},
		{`r["l"][2]["x"] += 1; r["o"]["b"] *= 2.5`, `{"z":1.50,"\u0061":"\u00e9\/","l":[-0,"\u0041",{"x":1001}],"o":{"b":2.5,"a":2}}`},
		{"for k in r:\n  if k != 'o': r.pop(k)", `{"o":{ "b":1,"a":2 }}`},
		{`msg.payload = r | {"z": 2}`, `{"z":2,"\u0061":"\u00e9\/","l":[ -0, "\u0041", {"x": 1E3} ],"o":{ "b":1,"a":2 }}`},
		{`msg.payload = r["o"]`, `{ "b":1,"a":2 }`},
		{`msg.text = msg.text.strip()[:4]`, `{"z"`},
	} {
		if got := payloads(body(c[0]+"\nreturn msg"), record); got != c[1] {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
	}

	if got := payloads(body(`r.pop("secret")`+"\nreturn msg"), `{"secret":1,"a":2,"s\u0065cret":3}`); got != `{"a":2}` {
		t.Errorf("a name that is there twice stays: %s", got)
	}
}

func TestAWideObjectIsSearchedByItsIndex(t *testing.T) {
	t.Parallel()
	lines := "d = {str(i): i for i in range(40)}\nfor i in range(39): d.pop(str(i))\nd['0'] = '1' in d\nd['39'] += 1\nreturn d"
	if got := payloads(body(lines), `{}`); got != `{"39":40,"0":false}` {
		t.Error(got)
	}
}

func TestAScriptSplitsAndDropsWithKeysAndMetadata(t *testing.T) {
	t.Parallel()
	meta := []Field{{"hop", "a"}, {"hop", "b"}, {"old", "x"}}
	in := Message{Payload: []byte(`{"items":[1,2]}`), Key: []byte("k"), Meta: meta, Time: 7, HasTime: true}
	results, err := run(body("out = []\nmsg.meta.pop('old')\nfor i in r.pop('items'):\n  r['i'] = i\n  msg.meta['n'] = i\n  out.append(msg.copy(key=msg.key + str(i)))\n"+
		"msg.key = None\nreturn out + [{'at': msg.time}]"), defaults, in)

	part := func(payload string, key []byte, n string) Message {
		return Message{Payload: []byte(payload), Key: key, Meta: []Field{meta[0], meta[1], {"n", n}}, Time: 7, HasTime: true}
	}

	if want := []Message{part(`{"i":1}`, []byte("k1"), "1"), part(`{"i":2}`, []byte("k2"), "2"), part(`{"at":7}`, nil, "2")}; !reflect.DeepEqual(results, want) {
		t.Errorf("got %q, %v", fmt.Sprint(results), err)
	}

	if results, err := run(body("return []"), defaults, in); len(results) != 0 || err != nil {
		t.Errorf("dropping gave %v, %v", results, err)
	}
}

func TestErrorsNameTheLineAndAWayOut(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{`r["a"] = 1`, "line 1: process returned nothing"},
		{"x = 1\nreturn r['b']", `line 4: the dict has no key "b" (if it may be missing`},
		{`return {"a": r["n"] * 100}`, "line 3: can't calculate string * int (convert with number()"},
		{`return {"a": r["n"] > 1}`, "line 3: can't compare string with int"},
		{`return {"a": 1 / 0.0}`, "line 3: division by zero"},
		{"x = 1\nreturn {'a': 'é'[:1]}", `line 4: field "a": a text is not valid UTF-8`},
		{`return {1: 2}`, "line 3: the name of a field needs a text"},
		{`return [msg, 1]`, "line 3: result 2: a result needs a message or a dict"},
		{"out = []\nfor i in [1, 2]:\n  r['i'] = i\n  out.append(r)\nreturn out", "line 7: result 2 is the same object"},
		{`return {"a": d(0) == "1970-01-01"}`, "can't compare a date with a text"},
		{`return {"a": d("soon")}`, "needs a date such as"},
		{`return {"a": d()}`, "a script has no clock"},
		{`return {"a": year("now")}`, "a script has no clock"},
		{`return {"a": type(r) == dict}`, "can't compare a function"},
		{"sorted([1, 2], key=lambda x:\n  fail('no', x))", "line 4: no 1"},
		{`r["r"] = r; return msg`, "a value contains itself"},
	} {
		if got := payloads(body(c[0]), `{"n":"10"}`); !strings.HasPrefix(got, "error: line ") || !strings.Contains(got, c[1]) {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

func TestErrorsHideParameters(t *testing.T) {
	t.Parallel()
	params := map[string]string{"key": `s3"cret` + strings.Repeat("-tail", 30)}
	for _, source := range []string{`int(params["key"])`, body(`number(params["key"])`), body(`r[params["key"]]`), body(`fail(params)`), body(`return {params["key"]: len}`)} {
		program, err := Compile(source, defaults, params)
		if err == nil {
			_, err = program.NewRunner().Run(t.Context(), Message{Payload: []byte("{}")})
		}

		if text := fmt.Sprint(err); strings.Contains(text, "cret") || strings.Contains(text, "tail") || !strings.Contains(text, "<params.key>") {
			t.Errorf("%s gave %s", source, text)
		}
	}
}

func TestCompileFindsMistakes(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{body("return (msg"), "want ')'"},
		{body("return mgs"), "line 3: undefined: mgs"},
		{body("return rand(3)"), "no random numbers"},
		{body("return getattr(r, 'x')"), "line 3: undefined: getattr"},
		{body("return d(r).isToday()"), "line 3: no value has a method isToday"},
		{body("return r.total"), `write ["total"]`},
		{body("return type(r) in ('object', 'list')"), `no value has the type "object"`},
		{"load('x', 'y')", "line 1: a script can't load"},
		{"def f(**all): pass", "line 1: a function can't have a parameter with **"},
		{"x = 1", "def process(msg)"},
		{"x = 1\nwhile True: pass", "steps"},
		{"def f():\n  def g(): return g\n  return g\nx = f()", "the top level can't keep x"},
		{"t = ()\nfor i in range(99): t = (t, t)", "the top level can't keep t"},
		{"x = 1" + strings.Repeat("+1", 2000), "more than 1000 levels"},
	} {
		if _, err := Compile(c[0], Limits{Steps: 1e5, Bytes: 1e6}, nil); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.80s\n got %v\nwant %s", c[0], err, c[1])
		}
	}
}

func TestAScriptRemembersNothing(t *testing.T) {
	t.Parallel()
	const top = "L = []\nD = json('{\"a\": [1.5]}')\nS = set()\ndef keep(x, seen={}): seen[x] = 1\n" +
		"def outer():\n  box = []\n  return lambda x: box.append(x)\nput = outer()\n"
	for _, change := range []string{"L.append(1)", "x = L; x += [1]", "D['b'] = 1", "D['a'].pop()", "D.pop('a')", "D.update(b=1)", "S.add(1)", "keep(1)", "put(1)", "params['a'] = '1'"} {
		if got := payloads(top+body(change+"\nreturn msg"), `{}`); !strings.Contains(got, "remembers nothing") {
			t.Errorf("%s gave %s", change, got)
		}
	}

	program, err := Compile(top+body(`return {"v": D["a"][0] * r, "d": D}`), defaults, nil)
	if err != nil {
		t.Fatal(err)
	}

	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			if results, err := program.NewRunner().Run(t.Context(), Message{Payload: []byte("2")}); err != nil || string(results[0].Payload) != `{"v":3.0,"d":{"a": [1.5]}}` {
				t.Errorf("got %s, %v", fmt.Sprint(results), err)
			}
		})
	}

	workers.Wait()
}

func TestAnEndedContextIsNoVerdict(t *testing.T) {
	t.Parallel()
	program, _ := Compile(body("while r: pass\nreturn msg"), Limits{Steps: 1e15, Bytes: 1e6}, nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	runner := program.NewRunner()
	if _, err := runner.Run(ctx, Message{Payload: []byte("true")}); err != context.Canceled {
		t.Errorf("got %v", err)
	}

	if results, err := runner.Run(t.Context(), Message{Payload: []byte("false")}); len(results) != 1 {
		t.Errorf("the next record gave %v", err)
	}
}

func TestEachPureFunctionOfExpressionsIsThere(t *testing.T) {
	t.Parallel()
	library := expr.PureLibrary()
	for name := range library.Functions {
		if !globals.Has(name) {
			t.Errorf("%s is missing", name)
		}
	}

	// predicate treats a name that it doesn't know as filter.
	if got := strings.Join(library.Predicates, " "); got != "all count filter flatMap map none one some" {
		t.Errorf("the predicates are now %s", got)
	}
}

func FuzzAScriptGivesJSONOrAnError(f *testing.F) {
	f.Add(`r["a"] += [1.5 / 3, "%5s" % r]`, `{"a":["\u00e9",{"b":-0}]}`)
	f.Add(`r = {k: sorted(v) for k, v in r.items()}`, `{"a":[2,1e3]}`)
	f.Add(`r["x"] = d(r["a"]).add(1, "day").format("%F").split("-")[::-1]`, `{"a":0}`)
	f.Fuzz(func(t *testing.T, lines, payload string) {
		// msg.text may be any text, as TestFieldsKeepTheirSpellingAndOrder pins.
		if strings.Contains(lines, "text") {
			return
		}

		limits := Limits{Steps: 1e4, Bytes: 1e6}
		results, err := run(body(lines+"\nmsg.payload = r\nreturn msg"), limits, Message{Payload: []byte(payload)})
		_, again := run(body(lines+"\nmsg.payload = r\nreturn msg"), limits, Message{Payload: []byte(payload)})
		if fmt.Sprint(err) != fmt.Sprint(again) || errors.Is(err, context.Canceled) {
			t.Errorf("first %v, then %v", err, again)
		}

		for _, result := range results {
			if !jsontext.Valid(result.Payload) {
				t.Errorf("got %s", result.Payload)
			}
		}
	})
}

func BenchmarkReshape(b *testing.B) {
	program, err := Compile(body(`return {"id": r["id"], "name": r["first"] + " " + r["last"].upper(), "total": r["price"] * r["qty"], "big": r["qty"] > 2}`), defaults, nil)
	if err != nil {
		b.Fatal(err)
	}

	runner, in := program.NewRunner(), Message{Payload: []byte(`{"id":123456,"first":"Ann","last":"Lee","price":19.90,"qty":3,"tags":["a","b"]}`)}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := runner.Run(b.Context(), in); err != nil {
			b.Fatal(err)
		}
	}
}
