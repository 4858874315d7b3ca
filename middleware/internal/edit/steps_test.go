package edit_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// These are results of sha256sum, and case 2 of RFC 4231.
const (
	hashOf42  = `"73475cb40a568e8da8a045ced110137e159f890ac4da883b6b17dc651b3a8049"`
	hashOfAbc = `"ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"`
	hmacInput = `{"a":"what do ya want for nothing?"}`
	hmacWant  = `{"a":"5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"}`
)

func TestPathsSelectEachSpellingOfAField(t *testing.T) {
	t.Parallel()
	check(t, nil, []example{
		{`drop: a`, `{"n": 9007199254740993, "a": 1, "\u00e4": [1.50, "\/"]}`, `{"n": 9007199254740993, "\u00e4": [1.50, "\/"]}`},
		{`drop: a, b`, `{"a":1,"b":2}`, `{}`},
		{`drop: a`, `{"a":1,"\u0061":2,"b":3,"a":4}`, `{"b":3}`},
		{`drop: [u.s]`, `{"u":{"s":1},"u":[{"s":2,"t":3},[{"s":4}],5],"u.s":6,"s":7}`, `{"u":{},"u":[{"t":3},[{}],5],"s":7}`},
		{`drop: ['u\.s']`, `{"u":{"s":1},"u.s":2}`, `{"u":{"s":1}}`},
		{`drop: ['$.u["a.b"]', 'l[0]', l.2]`, `{"u":{"a.b":1},"l":[0,1,2,3]}`, `{"u":{},"l":[1,3]}`},
		{`drop: [m.*.s, m.x.t]`, `{"m":{"x":{"s":1,"t":2},"y":{"s":3,"t":4}}}`, `{"m":{"x":{},"y":{"t":4}}}`},
		{`drop: [No. of items, 'Price [EUR]', Größe]`, `{"No. of items":1,"Price [EUR]":2,"Gr\u00f6ße":3}`, `{}`},
		{`drop: a`, "[{\"a\":1},\r\n{\"b\":2}]\n", `[{},{"b":2}]`},
		{`drop: a`, `"s3cret"`, `bad: not an object`},
		{`hash: a`, `{"a":"s3cret"} {"a":1}`, `bad: not JSON`},
		{`mask: a`, "{\"a\":\"s3cret\xff\"}", `bad: not JSON`},
		{`drop: a`, strings.Repeat("[", 65) + strings.Repeat("]", 65), `bad: more than 64`},
		{`drop: {fields: a, on_missing: fail}`, `{"A":"s3cret"}`, `bad: field a is missing`},
		{`keep: [u.n, id, v.n, w.n]`, `{"x":0,"id":1,"u":{"s":2,"n":3},"v":"s3cret","w":null}`, `{"id":1,"u":{"n":3},"w":null}`},
	})
}

func TestRenameAndSet(t *testing.T) {
	t.Parallel()
	check(t, nil, []example{
		{`rename: {a: b, b: a}`, `{"a":1,"x":0,"b":2}`, `{"b":1,"x":0,"a":2}`},
		{`rename: {a: b}`, `{"b":2,"a":1}`, `bad: field b exists already`},
		{`rename: {a: b}`, `{"b":{"a":2}}`, `{"b":{"a":2}}`},
		{`rename: {l.a: l.b}`, `{"l":[{"a":1},{"b":2}],"l.a":3}`, `{"l":[{"b":1},{"b":2}],"l.b":3}`},
		{`rename: {u.z: z, c: p.q.c}`, `{"c":1,"u":{"z":2}}`, `{"u":{},"z":2,"p":{"q":{"c":1}}}`},
		{`rename: {u.z: z}`, `{"u.z":1,"x":2}`, `{"z":1,"x":2}`},
		{`rename: {u.z: z}`, `{"u":{"z":1},"z":2}`, `bad: field z exists already`},
		{`rename: {u.z: z}`, `{"u":[{"z":1}]}`, `bad: out of a list`},
		{`rename: {a: 'Sum (incl. "VAT")'}`, `{"a":1}`, `{"Sum (incl. \"VAT\")":1}`},
		{`set: {a: x, n: 9007199254740993, z: "01", l: [1, null], o: {value: {k: true}}}`, `{"a":1,"\u0061":2}`,
			`{"a":"x","\u0061":"x","n":9007199254740993,"z":"01","l":[1,null],"o":{"k":true}}`},
		{`set: {a: "${payload:b}", b: "${payload:a}!", c: "${payload:none}!"}`, `{"a":"\"","b":1.50}`, `{"a":1.50,"b":"\"!","c":null}`},
		{`set: {t: {expression: p * q}}`, `{"p":1.5,"q":3}`, `{"p":1.5,"q":3,"t":4.5}`},
		{`set: {t: {expression: p * q}}`, `{"p":"s3cret","q":3}`, `bad: field t`},
		{`set: {l.*.c: 1, u.c: 2, f.c: 3, none.*.c: 4}`, `{"l":[{ },{"c":0}],"u":null,"f.c":0}`, `{"l":[{"c":1},{"c":1}],"u":{"c":2},"f.c":3}`},
		{`set: {u.c: 1}`, `{"u":5}`, `bad: not an object`},
		{`set: {l.1: 1}`, `{"l":[0]}`, `bad: too short`},
	})
}

func TestValuesChangeExactlyOrNotAtAll(t *testing.T) {
	t.Parallel()
	check(t, nil, []example{
		{`cast: {a.*: int}`, `{"a":["9007199254740993","+007",1e3,2.0,null]}`, `{"a":[9007199254740993,7,1000,2,null]}`},
		{`cast: {a: int}`, `{"a":1.5}`, `bad: can't be converted to int`},
		{`cast: {a: int}`, `{"a":"9223372036854775808"}`, `bad: field a`},
		{`cast: {a: int}`, `{"a":"s3cret"}`, `bad: field a`},
		{`cast: {a: int}`, `{"a":"NaN"}`, `bad: field a`},
		{`cast: {a: float}`, `{"a":9007199254740993}`, `bad: field a`},
		{`cast: {a.*: float}`, `{"a":["0.1",".5","+2","NaN"]}`, `{"a":[0.1,0.5,2,"NaN"]}`},
		{`cast: {a: decimal, b: "decimal(4,2)"}`, `{"a":"123456789012345678901234.50","b":"1.500"}`, `{"a":123456789012345678901234.50,"b":1.50}`},
		{`cast: {a: "decimal(4,2)"}`, `{"a":100}`, `bad: field a`},
		{`cast: {a.*: bool}`, `{"a":["Yes",0,"f"]}`, `{"a":[true,false,false]}`},
		{`cast: {a.*: string}`, `{"a":[1.50,true,{"b": 1}]}`, `{"a":["1.50","true","{\"b\":1}"]}`},
		{`cast: {a: json}; drop: a.s`, `{"a":" {\"s\":1,\n\"t\":2}"}`, `{"a":{"t":2}}`},
		{`cast: {a: json}`, `{"a":"1,\"admin\":true"}`, `bad: doesn't contain JSON`},
		{`cast: {d: date, t: timestamp, z: timestamptz}`, `{"d":"1969-7-20","t":"2026-01-02 03:04","z":"2026-01-02T00:00:00+01:00"}`,
			`{"d":"1969-07-20","t":"2026-01-02T03:04:00","z":"2026-01-01T23:00:00Z"}`},
		{`cast: {d: date}`, `{"d":"2026-01-02 03:04"}`, `bad: field d`},
		{`cast: {u: uuid}`, `{"u":"0B5E2A1C-0000-4000-8000-00000000000A"}`, `{"u":"0b5e2a1c-0000-4000-8000-00000000000a"}`},
		{`hash: a.*`, `{"a":[42,"42","\u0061bc",null]}`, `{"a":[` + hashOf42 + "," + hashOf42 + "," + hashOfAbc + `,null]}`},
		{`hash: {fields: a, key: Jefe}`, hmacInput, hmacWant},
		{`mask: {fields: a.*, keep_first: 1, keep_last: 2}`, `{"a":["ärger\ud83d\ude00\"","abc",12345,true,["s3cret"],null]}`,
			`{"a":["ä****😀\"","****","1****45","****","****",null]}`},
		{`replace: {fields: a.*, pattern: '(\d)\d', with: '$1_"$$'}`, `{"a":["x12y34",567,"\/"]}`, `{"a":["x1_\"$y3_\"$","5_\"$7","\/"]}`},
		{`replace: {fields: a, pattern: x}`, `{"a":["s3cret"]}`, `bad: is not text`},
	})

	cells := &message.Table{Rest: &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true, DateOrder: "DMY"}}}
	check(t, cells, []example{
		{`cast: {a: decimal, b: int, d: date}`, `{"a":"1.234,50","b":"","d":"03.04.2026"}`, `{"a":1234.50,"b":null,"d":"2026-04-03"}`},
		{`replace: {fields: a, pattern: ' €'}; rename: {a: b}; cast: {b: int}`, `{"a":"1.234 €"}`, `{"b":1234}`},
		{`hash: a; parse_date: b`, `{"a":"","b":""}`, `{"a":"","b":null}`},
		{`split: a`, `{"a":"[1,2]"}`, `{"a":1} {"a":2}`},
	})
}

func TestDates(t *testing.T) {
	t.Parallel()
	const berlin = `format: "%d.%m.%Y %R", timezone: Europe/Berlin`
	for step, examples := range map[string][]example{
		"parse_date": {
			{berlin, `"3.7.2026 12:00"`, `"2026-07-03T10:00:00Z"`},
			{berlin, `"29.03.2026 03:00"`, `"2026-03-29T01:00:00Z"`},
			{berlin, `"29.03.2026 02:30"`, `bad: skip`},
			{berlin, `"25.10.2026 02:30"`, `bad: twice`},
			{berlin + ", on_clock_change: earlier", `"29.03.2026 02:30"`, `"2026-03-29T00:30:00Z"`},
			{berlin + ", on_clock_change: later", `"29.03.2026 02:30"`, `"2026-03-29T01:30:00Z"`},
			{berlin + ", on_clock_change: earlier", `"25.10.2026 02:30"`, `"2026-10-25T00:30:00Z"`},
			{berlin + ", on_clock_change: later", `"25.10.2026 02:30"`, `"2026-10-25T01:30:00Z"`},
			{berlin, `"29.02.2026 12:00"`, `bad: is not a date`},
			{berlin, `"1.2.26 12:00"`, `bad: is not a date`},
			{`format: "%Y%m%d"`, `2026111`, `bad: is not a date`},
			{`format: ["%Y%m%d", "%B %e, %y"]`, `"MARCH  3, 69"`, `"1969-03-03"`},
			{`format: "%D %I:%M:%S%.f %p"`, `"12/25/26 12:05:00.25 am"`, `"2026-12-25T00:05:00.25"`},
			{`format: "%d/%b/%Y:%T %z"`, `"10/Oct/2000:13:55:36 -0730"`, `"2000-10-10T21:25:36Z"`},
			{`format: unix`, `-1.25`, `"1969-12-31T23:59:58.75Z"`},
			{`format: unix`, `1700000000000`, `bad: is not a date`},
			{`format: unix_ns`, `"1700000000123456789"`, `"2023-11-14T22:13:20.123456789Z"`},
			{`timezone: Asia/Tokyo`, `"2026-01-01 09:00"`, `"2026-01-01T00:00:00Z"`},
			{`timezone: Asia/Tokyo`, `"2026-01-01T09:00:00Z"`, `"2026-01-01T09:00:00Z"`},
			{`format: iso`, `"soon"`, `bad: is not a date`},
		},
		"format_date": {
			{berlin, `"2026-07-03T22:30:00Z"`, `"04.07.2026 00:30"`},
			{`format: "%e|%-e"`, `"2026-07-03"`, `" 3| 3"`},
			{`format: "%-d %b", timezone: America/New_York`, `"2026-07-03"`, `"3 Jul"`},
			{`timezone: Asia/Kolkata`, `"2026-01-01T00:00:00.5Z"`, `"2026-01-01T05:30:00.5+05:30"`},
			{`format: '%G-W%V "%3f" %.f %:z %%'`, `"2027-01-01T00:00:00.1234Z"`, `"2026-W53 \"123\" .123400 +00:00 %"`},
			{`format: unix_ms`, `"1969-12-31T23:59:58.75Z"`, `-1250`},
			{`format: unix_ns`, `"2300-01-01"`, `bad: too far`},
			{`format: unix`, `1700000000`, `bad: parse_date first`},
		},
	} {
		for _, e := range examples {
			if !strings.HasPrefix(e.want, "bad: ") {
				e.want = `{"a":` + e.want + `}`
			}

			check(t, nil, []example{{step + ": {fields: a, " + e.steps + "}", `{"a":` + e.in + `}`, e.want}})
		}
	}
}

func TestMetadataAndKeys(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]string{
		`set_metadata: {X-A: "${payload:u.id}", b: "${metadata:X-A}", n: 5}`: "key=k mqb.id=i X-A=7 b=2 n=5",
		`set_metadata: {X-A: "${payload:none}"}; set_key: u.id`:              "key=7 mqb.id=i",
		`remove_metadata: x-a; set_key: {expression: u.id + 1}`:              "key=8 mqb.id=i",
		`remove_metadata: ["*"]; remove_key`:                                 "mqb.id=i",
	} {
		b := batchOf(`{"u":{"id":7}}`)
		b.SetKey([]byte("k"))
		b.AddText("X-A", "1")
		b.AddText("X-A", "2")
		b.AddText("mqb.id", "i")

		equal(t, steps, open(t, steps).result(b)+" "+labels(b, 0), `{"u":{"id":7}} `+want)
	}

	check(t, nil, []example{{`set_key: id`, `{"id":null}`, "bad: id is missing"}, {`drop: a`, ``, "bad: not JSON"}})

	tombstone := batchOf("")
	tombstone.SetKey([]byte("k"))
	tombstone.AddText("mqb.kafka.tombstone", "true")
	equal(t, "tombstone", open(t, "set: {a: 1}; split: a; set_key: a").result(tombstone)+labels(tombstone, 0), "key=k mqb.kafka.tombstone=true")
}

func TestAValueThatMayLeakGetsOneWarning(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]string{
		`mask: [user.emial]`: `did you mean \"user.email\"`, `hash: user.email`: "the key of a message still contains",
		`set: {a: "${payload:emial}"}`: "template of a", `drop: {fields: x, on_missing: ignore}`: "", `drop: rare`: "",
	} {
		c := open(t, steps)
		for range 2 {
			b := batchOf(`{"rare":1}`, `{"user":{"email":"s3cret@example.com"}}`)
			b.SetKey([]byte("s3cret@example.com"))
			c.run(b)
		}

		if log := c.log.String(); !strings.Contains(log, want) || strings.Count(log, "\n") != min(len(want), 1) || strings.Contains(log, "s3cret") {
			t.Errorf("%s logs %s, want %s", steps, log, want)
		}
	}
}

func TestMistakesAreRefused(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]string{
		`drop`: "is required", `drop: []`: "must not be empty", `drop: a,`: "needs the name", `rename: a`: "must be a mapping",
		`cast: {a: json, a.b: int}`: "overlap", `rename: {a: c, b: c}`: "overlap", `rename: {l.*.a: a}`: "only the last name",
		`cast: {a: decimal(4,2)}`: "a comma needs quotes", `set: {a: {expr: b}}`: "{expression: …}",
		`hash: {fields: a, key: ""}`: "is empty", `hash: {fields: a, key: }`: "is empty", `replace: [a]`: "pattern",
		`replace: {fields: a, pattern: (a), with: $2}`: "no group 2", `set_metadata: {mqb.src.part: 1}`: "identifies the message",
		`parse_date: {fields: a, format: YYYY-MM-DD}`: "is not a format", `parse_date: {fields: a, format: "%Y-%M-%d"}`: "%m is the month",
		`parse_date: {fields: a, format: unix, timezone: CET}`: "no effect", `format_date: {fields: a, timezone: Local}`: "not a time zone",
		`parse_date: {fields: a, format: "%b %T"}`: "a year or a day", `parse_date: {fields: a, format: "%F %y"}`: "at most one year",
		`format_date: {fields: a, format: "%Y%"}`: "not supported", `split: {flatten: true}`: "need a field", `set_key`: "needs either",
	} {
		if _, err := decode(steps); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", steps, err, want)
		}
	}
}

func TestOnlyTheKeyOfHashIsASecret(t *testing.T) {
	t.Parallel()
	spec, err := decode(`drop: [password, first]; rename: {token: second}; hash: {fields: [secret, third], key: s3cret}`)
	must(t, err)
	equal(t, "masked", spec.MaskText("first second third s3cret"), "first second third "+route.Mask)

	file := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(file, []byte("Jefe\n"), 0o600))
	check(t, nil, []example{{`hash: {fields: a, key: "${secret:file:` + file + `}"}`, hmacInput, hmacWant}})
}

func TestATypeOfAProgramKeepsItsName(t *testing.T) {
	t.Parallel()
	own := []connectors.MiddlewareType{{
		MiddlewareType: route.MiddlewareType{
			Name: "mask", Input: true, NewConfig: func() any { return &struct{}{} },
			Capabilities: func(any) route.MiddlewareCapabilities { return route.MiddlewareCapabilities{} },
		},
	}}
	before, err := connectors.NewRegistry(nil, own).Merge(registry)
	must(t, err)

	for _, r := range []*connectors.Registry{before, registry.With(nil, own)} {
		got, _ := r.Middleware("mask")
		equal(t, "the built-in type has won", got.Output, false)

		_, err := r.Merge(connectors.NewRegistry(nil, own))
		equal(t, "a second own type is refused", err != nil, true)
	}
}

func TestExamplesOfTheGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/routes.md")
	must(t, err)

	rows := regexp.MustCompile("(?m)^\\| `(.*)` \\| `(.*)` \\| `(.*)` \\|$").FindAllStringSubmatch(string(page), -1)
	equal(t, "the page has examples", len(rows) > 10, true)

	for _, row := range rows {
		got, want := open(t, row[1]).result(batchOf(row[2])), strings.ReplaceAll(row[3], "`", "")
		if head, _, isCut := strings.Cut(want, "…"); !isCut || !strings.HasPrefix(got, head) {
			equal(t, row[1], got, want)
		}
	}
}

const order = `{"id":"9007199254740993","user":{"email":"ann@example.com","ssn":"078-05-1120"},"at":"25.12.2026 10:00","price":"12.50","items":[{"n":1},{"n":2}]}`

var hotSteps = []string{
	`drop: user.ssn`, `keep: [id, user.email]`, `rename: {id: n, user.ssn: ssn}`, `set: {a: 1, b: "${payload:id}!", c: {expression: price}}`,
	`cast: {id: int, price: decimal}`, `hash: {fields: user.email, key: k}`, `mask: {fields: user.ssn, keep_last: 4}`,
	`set: {at: "Feb 29 13:55:36,120"}; parse_date: {fields: at, format: "%b %e %T%.f"}`,
	`parse_date: {fields: at, format: ["%F", "%d.%m.%Y %R"], timezone: CET}; format_date: {fields: at, format: "%F %T%.3f %z"}`,
	`set_key: id; set_metadata: {a: "${payload:id}"}; remove_metadata: a*`, `split: {field: items, flatten: true, index: i}`,
	`flatten: _`, `drop: $..ssn; mask: $..email`,
}

// runOrders returns a function that sends 100 orders through steps. With a table, they are updates of the key.
func runOrders(t testing.TB, steps string, table *message.Table) func() {
	c, b, payload := open(t, steps), message.NewBatch(), []byte(order)

	return func() {
		b.Clear()
		for i := range int64(100) {
			if b.Append(payload, i, i+1); table != nil {
				b.Describe(table, message.OpUpdate)
				b.NoteBefore(0, []byte(`"1"`))
				b.AddText(route.MessageIDKey, "id")
			}
		}

		if bad := c.run(b); bad != nil {
			t.Fatal(bad)
		}
	}
}

func TestStepsAllocateNothing(t *testing.T) {
	orders := &message.Table{System: message.SystemPostgres, Key: []int{0}, Columns: []message.Column{{Name: "id", Type: message.TypeText}}}
	for _, steps := range hotSteps {
		for _, table := range []*message.Table{nil, orders} {
			run := runOrders(t, steps, table)
			for range 3 {
				run()
			}

			equal(t, steps, testing.AllocsPerRun(10, run), 0)
		}
	}
}

func BenchmarkSteps(b *testing.B) {
	for _, steps := range hotSteps {
		b.Run(steps[:strings.IndexByte(steps, ':')], func(b *testing.B) {
			run := runOrders(b, steps, nil)
			b.SetBytes(100 * int64(len(order)))
			for b.Loop() {
				run()
			}
		})
	}
}
