package message

import (
	"cmp"
	"slices"
	"strconv"
	"sync"
)

// Table describes the fields of payloads that are rows. An input makes one Table for each version of
// a table and never changes it, so outputs may cache what they derive from it by its address.
type Table struct {
	// System is where the rows come from. Within one system, Column.Native is a valid type.
	System       System
	Schema, Name string
	Columns      []Column
	// Key has the indexes of the columns that identify a row, in the order of the key. It is nil if
	// there is no key, or if a middleware has removed or changed a part of it.
	Key []int
	// Rest describes all fields without a column, such as those of a document. nil means plain JSON.
	Rest *Column
	// FullBefore means that changes report the old values of all columns, not only those of the key.
	FullBefore bool
	// HasImmediateKey means that two rows never have the same key, not even within a statement. Only the table of an
	// input has it (see Source), and false may mean that it is unknown.
	HasImmediateKey bool
	// IsPartition means that the table holds only a part of the rows of a larger table.
	IsPartition bool

	source *Table // see Source

	mu      sync.Mutex
	subsets map[string]*Table // by the columns that are left; see subset
}

// System names a kind of database, or a format with a schema.
type System string

// The systems whose inputs describe their rows. MariaDB counts as MySQL.
const (
	SystemPostgres   System = "PostgreSQL"
	SystemMySQL      System = "MySQL"
	SystemSQLite     System = "SQLite"
	SystemMongoDB    System = "MongoDB"
	SystemClickHouse System = "ClickHouse"
)

// The formats whose schemas describe rows.
const (
	SystemParquet    System = "Parquet"
	SystemAvro       System = "Avro"
	SystemProtobuf   System = "Protobuf"
	SystemJSONSchema System = "JSON Schema"
)

// Column describes one field of a row, or a column that an output writes to.
type Column struct {
	Name string
	Type Type
	// Size is the bits of an Int or a Float, the digits of a Decimal, and the greatest length of Text
	// (in characters), Bytes and Bits. 0 means no limit.
	Size int
	// Scale is the digits after the point of a Decimal with a Size, or those of the seconds of a Time,
	// Timestamp, Instant or Interval.
	Scale    int
	Unsigned bool
	// Padded means that the system fills shorter values up to Size, as in char(3) and binary(16).
	Padded   bool
	Nullable bool
	// Labels are the values of an Enum, in their order.
	Labels []string
	// Element describes the elements of an Array, in all of its dimensions.
	Element *Column
	// Nested describes the inside of a JSON value. nil means any JSON.
	Nested *Nested
	// Native is the type in the words of its system, such as "numeric(12,2)".
	Native   string
	Spelling Spelling
	// Notation says how a SpellingCell writes numbers and dates. nil means a decimal point and ISO 8601.
	Notation *Notation
	// Unit is set if the numbers of the column stand for times, such as a duration in microseconds.
	Unit Unit
	// InUTC means that a Time is in UTC, although its values have no offset.
	InUTC bool

	origin int // 1 + the index in the input's table, or 0 if this is that table
}

// Type is the kind of values in a column, in terms that all systems share.
type Type uint8

// The types. Each comment gives the value in a payload with SpellingPlain.
const (
	TypeUnknown   Type = iota // any JSON value, which the output interprets
	TypeBool                  // true
	TypeInt                   // 42, or "42"
	TypeDecimal               // "1.50", 1.50, "NaN"
	TypeFloat                 // 1.5, "NaN", "-Infinity"
	TypeText                  // "text"
	TypeBytes                 // a string with these bytes
	TypeBits                  // "0101"
	TypeDate                  // "2024-01-31", "0044-03-15 BC", "infinity"
	TypeTime                  // "12:00:00.5", and "-838:59:59" in MySQL
	TypeTimestamp             // "2024-01-31 12:00:00.5", without a time zone
	TypeInstant               // "2024-01-31 12:00:00.5+01"; without an offset it is in UTC
	TypeInterval              // "1 day 02:00:00"
	TypeUUID                  // "0b5e2a1c-…"
	TypeJSON                  // the JSON value itself; see Row.IsJSONNull
	TypeEnum                  // "label"
	TypeArray                 // a JSON array of elements or of arrays; or a string with the server's text
	TypeOther                 // a string with the server's text
)

var typeNames = [...]string{
	"unknown", "boolean", "integer", "decimal", "float", "text", "bytes", "bits", "date", "time", "timestamp",
	"timestamp with time zone", "interval", "uuid", "json", "enum", "array", "other",
}

func (t Type) String() string {
	if int(t) >= len(typeNames) {
		return "type " + strconv.Itoa(int(t))
	}

	return typeNames[t]
}

// Spelling says how a payload writes the values of a column.
type Spelling uint8

const (
	// SpellingPlain is the form that the Type describes.
	SpellingPlain Spelling = iota
	// SpellingBase64 is a string with the bytes in standard base64.
	SpellingBase64
	// SpellingHex is a string with two hexadecimal digits for each byte, after an optional \x.
	SpellingHex
	// SpellingNumber is a whole number that stands for Bits.
	SpellingNumber
	// SpellingQuoted is a string with the server's text, also for JSON and booleans.
	SpellingQuoted
	// SpellingCell is a cell of a text file, which has no type of its own. An empty cell is NULL for
	// a column that isn't text.
	SpellingCell
	// SpellingExtendedJSON is MongoDB's extended JSON, in which objects such as {"$date": …} stand for
	// typed values.
	SpellingExtendedJSON
	// SpellingInvalidText is SpellingBase64 for bytes in a column that otherwise has text. A text column
	// must refuse them, since nobody could tell their letters from a text.
	SpellingInvalidText
)

// Notation is how people have written the numbers and dates of a file.
type Notation struct {
	// DecimalComma means 1.234,5 for 1234.5.
	DecimalComma bool
	// DateOrder is "DMY" or "MDY" for dates such as 03.04.2026 and 4/3/2026, or "" if there are none.
	DateOrder string
	// AmbiguousPoint means that 1.250 is not a number, because other cells have decimal commas.
	AmbiguousPoint bool `json:",omitempty"`
}

// Index returns the index of the column with a name, or -1.
func (t *Table) Index(name string) int {
	return slices.IndexFunc(t.Columns, func(column Column) bool { return column.Name == name })
}

// QualifiedName returns the name for messages, such as "sales.orders".
func (t *Table) QualifiedName() string {
	if t.Schema == "" {
		return t.Name
	}

	return t.Schema + "." + t.Name
}

// Field is a field of a projected table. It has the values of the column with the index From.
type Field struct {
	Name string
	From int
}

// Project returns the table of rows that keep only some columns, perhaps under other names. It
// allocates, so a middleware keeps the result for each table.
func (t *Table) Project(fields []Field) *Table {
	out := &Table{
		System: t.System, Schema: t.Schema, Name: t.Name, Rest: t.Rest, FullBefore: t.FullBefore, IsPartition: t.IsPartition,
		Columns: make([]Column, len(fields)), source: t.Source(),
	}
	for i, field := range fields {
		out.Columns[i] = t.Columns[field.From]
		out.Columns[i].Name, out.Columns[i].origin = field.Name, 1+t.origin(field.From)
	}

	for _, k := range t.Key {
		at := slices.IndexFunc(fields, func(field Field) bool { return field.From == k })
		if at < 0 {
			out.Key = nil
			break
		}

		out.Key = append(out.Key, at)
	}

	return out
}

// WithColumns returns a table from the same source with other columns, which it takes over. Unlike a
// projection, it doesn't share the notes of rows: see Batch.Redescribe.
func (t *Table) WithColumns(columns []Column, key []int) *Table {
	for i := range columns {
		columns[i].origin = 0
	}

	out := t.Project(nil)
	out.Columns, out.Key = columns, key

	return out
}

// Source returns the table as the input has described it, before any middleware.
func (t *Table) Source() *Table { return cmp.Or(t.source, t) }

// origin returns the index that a column has in the input's table.
func (t *Table) origin(column int) int {
	if origin := t.Columns[column].origin; origin > 0 {
		return origin - 1
	}

	return column
}

// maxSubsets bounds the memory of a table, since the rows decide which columns a middleware changes.
const maxSubsets = 256

// subset returns the table with the columns i for which kept[i] isn't 0.
func (t *Table) subset(kept []byte) *Table {
	if !slices.Contains(kept, 0) {
		return t
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.subsets[string(kept)]; known != nil {
		return known
	}

	var fields []Field
	for i, isKept := range kept {
		if isKept != 0 {
			fields = append(fields, Field{Name: t.Columns[i].Name, From: i})
		}
	}

	if t.subsets == nil || len(t.subsets) == maxSubsets {
		t.subsets = map[string]*Table{}
	}

	out := t.Project(fields)
	t.subsets[string(kept)] = out
	return out
}
