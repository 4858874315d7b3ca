package script

import (
	"runtime"
	"strings"
	"testing"
)

// The test reads what the whole process has allocated, so it doesn't run in parallel.
func TestGrowthEndsAtALimitBeforeItIsAllocated(t *testing.T) {
	limits := Limits{Steps: 100_000, Bytes: 1 << 20}
	const (
		text   = `s = "a," * 20000` + "\n"
		shared = "t = [1]\nfor i in range(60): t = [t, t]\n"
	)

	for _, lines := range []string{
		"while True: pass", "def f(): f()\nf()", "for i in range(1 << 60): pass", "-1 in range(1 << 60)",
		`"a" * 2000000000`, "[0] * 100000000", "100000000 * (0,)", "s = 'a'\nwhile True: s += s", "l = [0]\nwhile True: l += l",
		"l = [0]\nwhile True: l.extend(l)", "l = []\nwhile True: l = [l]", "d = {}\nwhile True: d[len(d)] = 0", "n = 3\nwhile True: n *= n",
		"n = 1.5\nwhile True: n *= n", "n = 1\nwhile True: n <<= 500", `number("1e999999999")`, `int("9" * 500000)`,
		"list(range(1 << 40))", "tuple(range(1 << 40))", "sorted(range(1 << 40))", "set(range(1 << 40))", "zip(range(1 << 40))", "max(*range(1 << 40))",
		"[i for i in range(1 << 40)]", "{i: i for i in range(1 << 40)}", "[].extend(range(1 << 40))", "f = 0\nwhile True: f = lambda g=f: g",
		text + `s.replace("a", s)`, text + `replace(s, "a", s)`, text + `s.join([""] * 5000)`, text + `join([""] * 5000, s)`, text + `"".join([s] * 5000)`,
		text + `("%s" * 5000) % ((s,) * 5000)`, text + `("{0}" * 5000).format(s)`, text + `concat(*[s] * 99)`, text + `[s.split(",") for i in range(5000)]`,
		text + `[s.upper() for i in range(5000)]`, text + `[s[::-1] for i in range(5000)]`, text + `[base64Encode(s) for i in range(5000)]`,
		text + `str([s] * 5000)`, text + `str([s.codepoints()] * 5000)`, text + `return {"a": [s] * 5000}`, text + "msg.text = s\nreturn [msg.copy() for i in range(5000)]", text + "msg.key = s\nreturn [msg.copy() for i in range(5000)]",
		text + "msg.payload = [s]\n[msg.text for i in range(5000)]", text + `[msg.copy(payload=[s]) for i in range(5000)]`,
		"l = [0] * 5000\n[l[:] for i in range(5000)]", "flatten([[0] * 5000] * 5000)", "flatMap([[0] * 5000] * 5000, lambda l: l)", `json("[" + "{}," * 200000 + "0]")`,
		shared + "str(t)", shared + "t == t", shared + "fail(t)", shared + "crc32(t)", shared + "return {'t': t}",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := run(body(lines+"\nreturn msg"), limits, Message{Payload: []byte("{}")})
		runtime.ReadMemStats(&after)

		if err == nil || !strings.HasPrefix(err.Error(), "line ") || !strings.Contains(err.Error(), "more than") {
			t.Errorf("%s\ngave %.200v", lines, err)
		}

		// The total includes garbage, such as the arguments of calls and the earlier arrays of a list.
		if total := after.TotalAlloc - before.TotalAlloc; total > 8<<20 {
			t.Errorf("%s\nallocated %d KiB", lines, total>>10)
		}
	}
}

func TestTheDefaultLimitsAllowALargeRecord(t *testing.T) {
	t.Parallel()
	record := `{"items":[` + strings.Repeat(`{"sku":"A-17","price":19.90,"qty":3},`, 9_999) + `{"price":0.01,"qty":1}]}`
	if got := payloads(body(`return {"total": sum([i["price"] * i["qty"] for i in r["items"]])}`), record); got != `{"total":596940.31}` {
		t.Error(got)
	}

	deep := strings.Repeat("[", 1000) + strings.Repeat("]", 1000)
	if got := payloads("def walk(l): return [walk(i) for i in l]\n"+body("msg.payload = walk(r)\nreturn msg"), deep); got != deep {
		t.Errorf("%.200s", got)
	}
}
