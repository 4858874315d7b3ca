// Package recordname names a record as its owner knows it: by its line, offset, key or page.
//
// The message.Positioner of a batch does that, since it stays with the messages through all steps and outputs.
// Only errors ask for a name. Its values follow a comma, as in "orders, id = 17" (see connectors.BadRecord).
package recordname

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// Namer is a message.Positioner that names its records.
type Namer interface {
	// NameRecord may be called by several goroutines, and after the reader is closed. It returns "" if it doesn't
	// know the message. A step such as weak_join moves messages into a later batch.
	NameRecord(m *message.Message) string
}

// Of returns the name of a message, or "". positions may be nil.
func Of(positions message.Positioner, m *message.Message) string {
	if namer, ok := positions.(Namer); ok {
		return namer.NameRecord(m)
	}

	return ""
}

// Shifted is Of for a wrapper that has added first to the ordinals of an inner reader.
func Shifted(inner message.Positioner, m *message.Message, first int64) string {
	original := *m
	if original.Ordinal -= first; original.Ordinal < 0 {
		return ""
	}

	return Of(inner, &original)
}

// InRun names a record by its count, if the run of this epoch has numbered it. Otherwise it returns "".
func InRun(partition string, epoch uint64, ordinal int64) string {
	if first, end, _ := message.RunNumbers(epoch); first > 0 && first <= ordinal && ordinal < end {
		return fmt.Sprintf("%s message %d of this run", partition, ordinal-first+1)
	}

	return ""
}

// valuesInName matches the part of a name that is taken from the record.
var valuesInName = regexp.MustCompile(`(?s), (.* = |key |\w+ id |at |position ).*`)

// WithoutValues returns a name without the key or id of its record.
func WithoutValues(name string) string { return valuesInName.ReplaceAllString(name, "") }

// Row returns a name such as "orders, shop = 3, id = 17".
func Row(table string, columns, values []string) string {
	var name strings.Builder
	name.WriteString(table)
	for i := range min(len(columns), len(values)) {
		fmt.Fprintf(&name, ", %s = %.100s", columns[i], strings.ToValidUTF8(values[i], "\ufffd"))
	}

	return name.String()
}

// Keys has some bytes for each record of a batch, from which its name can be made.
type Keys struct {
	ordinals []int64
	ends     []int // in text
	text     []byte
}

// Reserve makes room for as much as an earlier batch has needed.
func (k *Keys) Reserve(earlier *Keys) {
	k.ordinals, k.ends, k.text = make([]int64, 0, len(earlier.ends)), make([]int, 0, len(earlier.ends)), make([]byte, 0, len(earlier.text)*9/8)
}

// Add copies the parts of a key, and ends each with a zero. Ordinals must rise.
func (k *Keys) Add(ordinal int64, parts ...[]byte) {
	for _, part := range parts {
		k.text = append(append(k.text, part...), 0)
	}

	k.ordinals, k.ends = append(k.ordinals, ordinal), append(k.ends, len(k.text))
}

// Parts returns what was added for a record, or nil.
func (k *Keys) Parts(ordinal int64) []string {
	if i, ok := slices.BinarySearch(k.ordinals, ordinal); ok {
		return Split(k.text, k.ends, i)
	}

	return nil
}

// Split returns the texts of record i, each of which ends with a zero. ends has the end of each record.
func Split(text []byte, ends []int, i int) []string {
	from := 0
	if i > 0 {
		from = ends[i-1]
	}

	return strings.Split(string(text[from:ends[i]-1]), "\x00")
}
