// Package debezium reads and writes the change events of Debezium, in the JSON of Kafka Connect.
//
// A Decoder turns an event into a described row (message.Row), and an Encoder does the reverse. Both plan
// once for each table, and then allocate nothing. A value arrives exactly, or its message is refused.
package debezium

import (
	"crypto/md5" // #nosec G501 -- Debezium derives the placeholder of a UUID with it
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

// The names of connectors in the source of an event.
const (
	connectorPostgres = "postgresql"
	connectorMySQL    = "mysql"
	connectorMariaDB  = "mariadb"
)

// opLetters are the values of an event's op.
var opLetters = [...]byte{message.OpRead: 'r', message.OpInsert: 'c', message.OpUpdate: 'u', message.OpDelete: 'd', message.OpTruncate: 't'}

const null = "null"

// isNull reports whether a JSON value is null or missing.
func isNull(value []byte) bool { return len(value) == 0 || value[0] == 'n' }

// placeholders are the JSON values that stand for a large value which an update has left unchanged.
type placeholders struct {
	text, bytes, hex, hstore, texts, numbers, uuids string
}

func newPlaceholders(word string) placeholders {
	numbers := make([]string, len(word))
	for i := range numbers {
		numbers[i] = strconv.Itoa(int(int8(word[i])))
	}

	id := md5.Sum([]byte(word)) // #nosec G401 -- a UUID of version 3
	id[6], id[8] = id[6]&0x0F|0x30, id[8]&0x3F|0x80

	text := quote(word)
	return placeholders{
		text:    text,
		bytes:   quote(base64.StdEncoding.EncodeToString([]byte(word))),
		hex:     quote(hex.EncodeToString([]byte(word))),
		hstore:  quote("{" + text + ":" + text + "}"),
		texts:   "[" + text + "]",
		numbers: "[" + strings.Join(numbers, ",") + "]",
		uuids:   fmt.Sprintf(`["%x-%x-%x-%x-%x"]`, id[:4], id[4:6], id[6:8], id[8:10], id[10:]),
	}
}

// match reports whether a value is a placeholder of any type, since an event may come without types.
func (p *placeholders) match(value []byte) bool {
	switch view(value) {
	case p.text, p.bytes, p.hex, p.hstore, p.texts, p.numbers, p.uuids:
		return true
	}

	return false
}

// of returns the placeholder for a field, or "" if Debezium has none.
func (p *placeholders) of(field *format) string {
	switch {
	case field.kind == connect.KindBytes:
		return p.bytes
	case field.base == connect.String, field.kind == connect.KindAny:
		return p.text
	case field.kind != connect.KindArray:
		return ""
	case field.element.name == connect.NameUUID:
		return p.uuids
	case field.element.base == connect.String:
		return p.texts
	case field.element.kind == connect.KindInt:
		return p.numbers
	}

	return ""
}

func quote(text string) string { return string(jsontext.AppendString(nil, []byte(text))) }

// unquote returns the content of a JSON string, or "" for another value.
func unquote(value []byte) string {
	if len(value) == 0 || value[0] != '"' {
		return ""
	}

	return string(jsontext.AppendUnescaped(nil, value[1:len(value)-1]))
}

// shown returns the start of a value, for an error.
func shown(value []byte) string {
	const maxShown = 60
	if len(value) <= maxShown {
		return string(value)
	}

	end := maxShown
	for end > 0 && !utf8.RuneStart(value[end]) {
		end--
	}

	return string(value[:end]) + "…"
}

// copyMetadata gives the last message of out the metadata of message i.
func copyMetadata(out, in *message.Batch, i int) {
	for j := range in.MetaLen(i) {
		name, value := in.MetaAt(i, j)
		out.AddMeta(view(name), value)
	}
}

// view returns bytes as a string that must not be kept. A conversion would allocate for more than 32 bytes.
func view(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }

// rowFields finds the value of each column in a row. Its memory is reused.
type rowFields struct {
	// values has the JSON text of each column, or nil if the row lacks it.
	values [][]byte
	// others has the fields without a column, each after a comma.
	others []byte
	// otherName is the name of one of them, still escaped.
	otherName []byte
	name      []byte
}

// zeroed returns count zero elements in the memory of a buffer.
func zeroed[T any](buffer []T, count int) []T {
	buffer = slices.Grow(buffer[:0], count)[:count]
	clear(buffer)
	return buffer
}

// read takes a valid JSON object apart. It returns false for another value.
func (f *rowFields) read(row []byte, columns []column, indexes map[string]int) bool {
	f.values, f.others = zeroed(f.values, len(columns)), f.others[:0]
	members, isObject := jsontext.NewMembers(row)
	for next := 0; members.Next(); next++ {
		// Fields mostly have the order of the columns.
		if next >= len(columns) || columns[next].escapedName() != string(members.Name) {
			f.name = jsontext.AppendUnescaped(f.name[:0], members.Name)
			at, isColumn := indexes[string(f.name)]
			if !isColumn {
				f.others = append(append(append(append(f.others, `,"`...), members.Name...), `":`...), members.Value...)
				f.otherName = members.Name
				continue
			}

			next = at
		}

		f.values[next] = members.Value
	}

	return isObject
}

// readInOrder checks and reads a row in one pass. It returns false unless the row is as inputs write it: valid JSON
// with all columns in their order, and without spaces around them.
func (f *rowFields) readInOrder(row []byte, columns []column) bool {
	f.values, f.others = f.values[:0], f.others[:0]
	at, separator := 0, byte('{')
	for i := range columns {
		start := at + len(columns[i].prefix)
		if start >= len(row) || row[at] != separator || view(row[at+1:start]) != columns[i].prefix[1:] || jsontext.IsSpace(row[start]) {
			return false
		}

		end, problem := jsontext.Skip(row, start)
		if problem != jsontext.OK {
			return false
		}

		f.values = append(f.values, row[start:end:end])
		at, separator = end, ','
	}

	return at > 0 && view(row[at:]) == "}"
}

// column is a field of the rows in an event.
type column struct {
	format
	prefix string // `,"name":`
	// fallback is the JSON text of the column's default, or "".
	fallback string
	// isText means that an Encoder has nothing to convert in its strings.
	isText bool
}

func newColumn(name string, field format) column {
	return column{format: field, prefix: "," + quote(name) + ":"}
}

func (c *column) escapedName() string { return c.prefix[len(`,"`) : len(c.prefix)-len(`":`)] }

func indexColumns(columns []message.Column) map[string]int {
	indexes := make(map[string]int, len(columns))
	for i := range columns {
		indexes[columns[i].Name] = i
	}

	return indexes
}
