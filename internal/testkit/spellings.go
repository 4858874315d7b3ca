package testkit

// PathSpellings are paths, each with a payload in which it leads to the value "HIT". Tests run them
// through each setting that reads a field.
var PathSpellings = []struct{ Path, Payload string }{
	{`a.b.0.c`, nestedPayload}, {`a.b[0].c`, nestedPayload}, {`$.a.b[0].c`, nestedPayload}, {`$.a.b.0.c`, nestedPayload}, {`/a/b/0/c`, nestedPayload},
	{`a["b"][0]["c"]`, nestedPayload}, {`$['a']['b'][0]['c']`, nestedPayload}, {`["a"].b[0].c`, nestedPayload},
	{`c`, topPayload}, {`$.c`, topPayload}, {`/c`, topPayload}, {`$["c"]`, topPayload},
	{`a\.c`, dottedPayload}, {`["a.c"]`, dottedPayload}, {`/a.c`, dottedPayload}, {`a.c`, dottedPayload},
	{`/a~1b/~0c`, `{"a/b":{"~c":"HIT"}}`},
	{`/c`, `{"/c":"HIT"}`},
}

const (
	nestedPayload = `{"a":{"b":[{"c":"HIT"},{"c":"miss"}]},"c":"miss"}`
	topPayload    = `{"a":{"c":"miss"},"c":"HIT"}`
	dottedPayload = `{"a.c":"HIT","c":"miss"}`
)

// TimeSpellings are texts with the time that they mean, if the zone is UTC. Tests run them through each setting
// that reads a time.
var TimeSpellings = map[string]string{
	"2026-04-03T10:05:00Z":          fivePastTen,
	"2026-04-03t10:05:00z":          fivePastTen,
	"2026-04-03T10:05:00.000":       fivePastTen,
	"2026-04-03T10:05":              fivePastTen,
	"2026-04-03 10:05:00+00":        fivePastTen, // PostgreSQL
	"2026-04-03 10:05:00+00:00":     fivePastTen, // Python
	"2026-04-03T12:05:00+0200":      fivePastTen,
	"2026-04-03 04:35:00,000-05:30": fivePastTen,
	"2026-04-03 10:05:00 UTC":       fivePastTen,
	"2026-04-03 11:05:00 +0100":     fivePastTen,
	"2026/04/03 10:05:00":           fivePastTen,
	"2026.04.03 10:05 AM":           fivePastTen,
	"2026-4-3 10:5:0":               fivePastTen,
	"20260403T100500Z":              fivePastTen,
	"20260403T1205+02":              fivePastTen,
	"2026-04-02 23:30:00.000000-11": "2026-04-03T10:30:00Z",
	"2026-04-03":                    "2026-04-03T00:00:00Z",
}

const fivePastTen = "2026-04-03T10:05:00Z"
