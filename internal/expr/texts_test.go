package expr

import (
	"strings"
	"testing"
)

func TestChecksumJoinLeftAndURLQuery(t *testing.T) {
	t.Parallel()
	const payload = `{"id": 42, "text": "añb", "at": "s3cret", "query": "a=%zzs3cret"}`

	for expression, want := range map[string]string{
		`crc32("123456789")`:                     "3421780262", // the check value of CRC-32
		`crc32(id) == crc32("42")`:               "true",
		`crc32({a: [1]}) == crc32('{"a":[1]}')`:  "true",
		`crc32({a: d(at)})`:                      "bad: needs a date",
		`join([], ",")`:                          `""`,
		`join([true, 1.5, "x"], "")`:             `"true1.5x"`,
		`join([[1]], ",")`:                       "bad: cannot become a text",
		`join(text, ",")`:                        "bad: needs a list",
		`[left(text, 0), left(text, 2)]`:         `["","añ"]`,
		`[left(text, 3), left(text, 1e20)]`:      `["añb","añb"]`,
		`left(none, 2)`:                          "null",
		`left(text, -1)`:                         "bad: not negative",
		`left(text, 1.5)`:                        "bad: whole number",
		`left(id, 1)`:                            "bad: needs a text",
		`urlQuery("a=%26%C3%B1&a=2&b&c=x%3Dy+")`: `{"a":"&ñ","b":"","c":"x=y "}`,
		`urlQuery(none)`:                         "{}",
		`urlQuery(query)`:                        "bad: valid escapes",
		`urlQuery("a=%ff")`:                      "bad: UTF-8",
	} {
		got, err := evaluateText(t, expression, payload)
		if problem, isBad := strings.CutPrefix(want, "bad: "); isBad {
			if err == nil || !strings.Contains(err.Error(), problem) || strings.Contains(err.Error(), "s3cret") {
				t.Errorf("%s: got %s, %v, want an error with %q", expression, got, err, problem)
			}
		} else if err != nil || got != want {
			t.Errorf("%s: got %s, %v, want %s", expression, got, err, want)
		}
	}
}
