package expr

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

// keyedBatch has a message with a key and a time, one with neither, and one with a binary key.
func keyedBatch() *message.Batch {
	b := message.NewBatch()
	b.Append([]byte(`{"message":{"key":"field"},"${message:key}":"odd"}`), 0, 1)
	b.SetKey([]byte("eu-7"))
	b.SetTime(1709201472000)
	b.Append([]byte(`{}`), 1, 2)
	b.SetTime(-1)
	b.Append([]byte(`{}`), 2, 3)
	b.SetKey([]byte{0xff, 0})
	b.SetTime(0)

	return b
}

func TestExpressionsReadKeyAndTime(t *testing.T) {
	t.Parallel()
	b := keyedBatch()
	for text, want := range map[string][3]string{
		"${message:key}":                     {`"eu-7"`, "null", "not UTF-8"},
		"${ message:key | base64 }":          {`"ZXUtNw=="`, "null", `"/wA="`},
		"${message:time}":                    {"1709201472000", "null", "0"},
		"(${message:time} ?? 1) + 1":         {"1709201472001", "2", "1"},
		"d(${message:time}).year()":          {"2024", "null", "1970"},
		"`k ${message:key} ${message:time}`": {`"k eu-7 1709201472000"`, `"k null null"`, "not UTF-8"},
		"${message:time}.year":               {"null", "null", "null"},
		"message.key":                        {`"field"`, "null", "null"},
		`$root["${message:key}"]`:            {`"odd"`, "null", "null"},
		`meta["${message:key}"]`:             {"null", "null", "null"},
		`"${message:key}"`:                   {`"${message:key}"`, `"${message:key}"`, `"${message:key}"`},
	} {
		expression, err := CompileExpression(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}

		for i := range want {
			got, err := expression.Append(nil, b.Payload(i), b, i)
			if err != nil && !strings.Contains(err.Error(), want[i]) || err == nil && string(got) != want[i] {
				t.Errorf("%s of message %d: %s, %v, want %s", text, i, got, err, want[i])
			}
		}
	}

	for _, text := range []string{"${message:id}", "${payload:a}", "${message:key", "${message:time | base64}", "${message:key} = 1; 2"} {
		if _, err := CompileExpression(text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestFiltersReadKeyAndTime(t *testing.T) {
	t.Parallel()
	b := keyedBatch()
	for text, want := range map[string][3]bool{
		`${message:key} == "eu-7"`:          {true, false, false},
		`${message:key} startsWith "eu-"`:   {true, false, false},
		`${message:key} != null`:            {true, false, true},
		`${message:time} > 1700000000000`:   {true, false, false},
		`${message:time} % 1000 == 0`:       {true, false, true},
		`d(${message:time}).year() == 2024`: {true, false, false},
	} {
		filter, err := CompileFilter(text)
		if err != nil || filter.UsesPayload() || filter.Reads().Fields != nil || NeededByExpression(text) != nil ||
			!slices.ContainsFunc(filter.Reads().Metadata, func(name string) bool { return strings.Contains(text, name) }) {
			t.Fatalf("%s: %+v, %v", text, filter, err)
		}

		for i := range want {
			if got, err := filter.Match(b, i); got != want[i] || err != nil {
				t.Errorf("%s of message %d: %v, %v", text, i, got, err)
			}
		}
	}
}

func TestKeyAndTimeNeedNoAllocation(t *testing.T) {
	b, text, ok := keyedBatch(), make([]byte, 0, 64), false
	template, _ := CompileTemplate("${message:key}@${message:time}")
	filter, _ := CompileFilter(`${message:key} == "eu-7" and ${message:time} > 5`)
	allocations := testing.AllocsPerRun(10, func() {
		text, _ = template.Append(text[:0], b, 0, RenderOptions{})
		ok, _ = filter.Match(b, 0)
	})
	if allocations > 0 || !ok || string(text) != "eu-7@1709201472000" {
		t.Errorf("%v allocations for %s, %v", allocations, text, ok)
	}

	if text, ok := template.Append(nil, b, 1, RenderOptions{}); ok || string(text) != "@" {
		t.Errorf("without key and time: %s, %v", text, ok)
	}
}
