// Package codectest has helpers for the tests of codecs.
package codectest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

// Describe returns the names and types of columns in one line. A question mark means nullable.
func Describe(columns []message.Column) string {
	var parts []string
	for _, column := range columns {
		parts = append(parts, column.Name+" "+describeType(&column))
	}

	return strings.Join(parts, ", ")
}

func describeType(column *message.Column) string {
	text := column.Type.String()
	switch nested := column.Nested; {
	case column.Element != nil:
		text += "<" + describeType(column.Element) + ">"
	case column.Labels != nil:
		text += fmt.Sprint(column.Labels)
	case column.Spelling == message.SpellingBase64:
		text += " in base64"
	case column.Size > 0 || column.Scale > 0:
		text += fmt.Sprintf("(%d,%d)", column.Size, column.Scale)
	case nested == nil:
	case nested.Kind == message.NestedStruct:
		text = "{" + Describe(nested.Fields) + "}"
	case nested.Kind == message.NestedList:
		text = "list<" + describeType(nested.Element) + ">"
	default:
		text = "map<" + describeType(nested.Key) + ", " + describeType(nested.Element) + ">"
	}

	if column.Unsigned {
		text = "unsigned " + text
	}

	if column.Nullable {
		text += "?"
	}

	return text
}

// Refuses checks that run fails with a text, and allocates at most so many MiB in all, garbage included.
// No other test may run meanwhile.
func Refuses(t *testing.T, text string, maxMiB uint64, run func() error) {
	t.Helper()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := run()
	runtime.ReadMemStats(&after)

	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %.500v, want %q", err, text)
	}

	if allocated := (after.TotalAlloc - before.TotalAlloc) >> 20; allocated > maxMiB {
		t.Errorf("%q: allocated %d MiB, want at most %d", text, allocated, maxMiB)
	}
}
