package edit_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func parseJSON(text string) (value any, ok bool) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	err := decoder.Decode(&value)

	return value, err == nil && json.Valid([]byte(text)) && utf8.ValidString(text)
}

// eachObject visits a value that is an object, or the objects in its lists.
func eachObject(value any, visit func(object map[string]any)) {
	switch value := value.(type) {
	case map[string]any:
		visit(value)
	case []any:
		for _, element := range value {
			eachObject(element, visit)
		}
	}
}

// references do to a decoded object what steps do to its text.
var references = map[string]func(object map[string]any){
	`drop: [b, a.b]`: func(object map[string]any) {
		delete(object, "b")
		delete(object, "a.b")
		eachObject(object["a"], func(inner map[string]any) { delete(inner, "b") })
	},
	`keep: [a, c]`: func(object map[string]any) {
		for name := range object {
			if name != "a" && name != "c" {
				delete(object, name)
			}
		}
	},
	`mask: b`: func(object map[string]any) {
		if object["b"] != nil {
			object["b"] = "****"
		}
	},
	`drop: c; rename: {a: c}`: func(object map[string]any) {
		delete(object, "c")
		if value, ok := object["a"]; ok {
			object["c"] = value
			delete(object, "a")
		}
	},
	`set: {b: [x]}; split: b`: func(object map[string]any) { object["b"] = "x" },
}

func FuzzStepsAgreeWithDecodedJSON(f *testing.F) {
	for _, seed := range []string{order, `{"b":1, "a":[{"b":2,"c":"1e2"},[{"\u0062":4}]] ,"a.b":5,"b":{}}`, `{"a":"2026-01-02","c":"[-.5]"}`, `[{"a":1}]`, `{"a":`} {
		f.Add(seed)
	}

	chains := map[string]*chain{}
	for steps := range references {
		chains[steps] = open(f, steps)
	}

	for _, steps := range append(hotSteps, `cast: {a: float}`, `cast: {a: date}`, `cast: {c: json}`, `keep: a.0.b`, `set: {a.*.c: 1}`, `split`, `parse_date: {fields: a, format: [iso, unix_ms]}`) {
		chains[steps] = open(f, steps)
	}

	f.Fuzz(func(t *testing.T, payload string) {
		for steps, c := range chains {
			c.t = t
			b := batchOf(payload)
			isBad := c.run(b) != nil
			want, isValid := parseJSON(payload)

			for i := range b.Len() {
				equal(t, steps+" keeps JSON valid", json.Valid(b.Payload(i)) || !isValid, true)
			}

			// TestPathsSelectEachSpellingOfAField pins deeper lists, and TestSplit a list that occurs more than once.
			if object, ok := want.(map[string]any); ok && isValid && references[steps] != nil && strings.Count(payload, "[") < 60 {
				references[steps](object)
				got, _ := parseJSON(payloads(b))
				if isRepeated := isBad && strings.Contains(steps, "split"); !isRepeated && !reflect.DeepEqual(got, want) {
					t.Errorf("%s on %s: got %v, want %v", steps, payload, got, want)
				}
			}
		}
	})
}

func FuzzPatternsAgreeWithPackageTime(f *testing.F) {
	const layout = "02 Jan 2006 03:04:05.999999999 PM -0700"
	f.Add("29 Feb 2024 12:00:59.5 AM -0130")
	f.Add("31 Apr 2024 01:00:00 PM +0000")
	c := open(f, `parse_date: {fields: a, format: "%d %b %Y %I:%M:%S%.f %p %z"}`)

	f.Fuzz(func(t *testing.T, text string) {
		c.t = t
		payload, _ := json.Marshal(map[string]string{"a": text})
		got := c.result(batchOf(string(payload)))

		// TestWhatTheFuzzTargetsLeaveOut pins the first years and the largest offsets.
		switch want, err := time.Parse(layout, text); {
		case err != nil && strings.Contains(err.Error(), "day out of range"):
			equal(t, text+" is refused", strings.HasPrefix(got, "bad: "), true)
		case err == nil && want.Format(layout) == text && want.Year() > 1 && text[len(text)-4:] < "24":
			equal(t, text, got, `{"a":"`+want.UTC().Format(time.RFC3339Nano)+`"}`)
			equal(t, text+" with a comma", c.result(batchOf(strings.Replace(string(payload), ".", ",", 1))), got)
		}
	})
}

func FuzzARecentTimeGetsItsYearBack(f *testing.F) {
	f.Add(uint32(1835438400), uint32(0)) // 29 February 2028
	f.Add(uint32(1798761599), uint32(8*24*3600))
	c := open(f, syslogStep)

	f.Fuzz(func(t *testing.T, seconds, delay uint32) {
		const day = 24 * 3600
		written := time.Unix(8*day+int64(seconds), 0).UTC()
		b := batchOf(`{"a":"` + written.Format(time.Stamp) + `"}`)
		// TestTheYearOfALineChangesAtTheAgeOf358Days pins what happens outside of this window.
		b.SetTime(1000 * (written.Unix() - 7*day + int64(delay%(365*day))))

		c.t = t
		equal(t, "the time", c.result(b), `{"a":"`+written.Format(time.RFC3339)+`"}`)
	})
}

func FuzzSettingsAreRefusedOrWork(f *testing.F) {
	for _, seed := range []string{`$.items[0]["n"]`, `user\..*`, "%-d%%%b%y%.3f", "%a%j%.f", "$1"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		quoted, _ := json.Marshal(text)
		for _, form := range []string{"drop: @", "rename: {@: b}", "rename: {id: @}", "set: {@: 1}", "split: @", "parse_date: {fields: at, format: @}",
			"set: {a: '2026-01-02'}; format_date: {fields: a, format: @}", "replace: {fields: at, pattern: (.), with: @}"} {
			steps := strings.ReplaceAll(form, "@", string(quoted))
			if _, err := decode(steps); err == nil {
				b := batchOf(order)
				open(t, steps).run(b)
				equal(t, steps+" keeps JSON valid", json.Valid(b.Payload(0)), true)
			}
		}
	})
}

func TestWhatTheFuzzTargetsLeaveOut(t *testing.T) {
	t.Parallel()
	const parse = `parse_date: {fields: a, format: "%F %R %z"}`
	check(t, nil, []example{
		{parse, `{"a":"0001-01-01 12:00 +0000"}`, `{"a":"0001-01-01T12:00:00Z"}`},
		{parse, `{"a":"0001-01-01 00:00 +0100"}`, `{"a":"0001-12-31T23:00:00Z BC"}`},
		{parse, `{"a":"0000-06-01 00:00 +0000"}`, "bad: is not a date"},
		{parse, `{"a":"2026-01-01 00:00 +2400"}`, "bad: is not a date"},
		{`mask: $..p`, strings.Repeat("[", 2000) + strings.Repeat("]", 2000), "bad: deep"},
	})
}
