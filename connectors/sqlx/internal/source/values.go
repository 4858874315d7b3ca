package source

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// sqlRows writes the rows of MySQL and SQLite as JSON objects.
type sqlRows struct {
	table           *message.Table
	fields          []sqlField
	isText, rfc3339 bool

	// In SQLite, a column can hold values of any type. A row with such a value has a variant of the table.
	types    []byte // the message.Type of each value of the last row
	isOdd    bool   // one of them is not that of its column
	variants map[string]*message.Table
	// marksStrayBytes makes outputs refuse a blob in a column of another type, instead of storing its digits.
	marksStrayBytes bool
	scratch         []byte
}

type sqlField struct {
	prefix []byte // `,"name":`
	index  int    // of its value in a row of the query
}

func newSQLRows(cfg *config.Endpoint, table *message.Table) sqlRows {
	rows := sqlRows{table: table, isText: cfg.IsText(), rfc3339: cfg.Timestamps == "rfc3339", types: make([]byte, len(table.Columns))}
	for i, column := range table.Columns {
		rows.fields = append(rows.fields, sqlField{prefix: append(jsontext.AppendString([]byte{','}, []byte(column.Name)), ':'), index: i})
	}

	return rows
}

// appendValues appends a row. It returns an error if a text isn't UTF-8, which JSON can't hold.
func (r *sqlRows) appendValues(dst []byte, values []any) (_ []byte, err error) {
	start := len(dst)
	r.isOdd = false
	for i := range r.fields {
		column, value := &r.table.Columns[i], values[r.fields[i].index]
		dst = append(dst, r.fields[i].prefix...)

		typ, text := column.Type, []byte(nil)
		switch value := value.(type) {
		case nil:
			dst = append(dst, "null"...)
		case int64:
			dst, typ = r.quote(strconv.AppendInt(r.quote(dst), value, 10)), integerTypeIn(typ, value)
		case float32:
			dst = r.quote(strconv.AppendFloat(r.quote(dst), float64(value), 'g', -1, 32))
		case float64:
			dst, typ = r.appendFloat(dst, value, typ)
		case time.Time:
			dst, typ = r.appendSQLiteTime(dst, value, typ)
		case string:
			r.scratch = append(r.scratch[:0], value...)
			text, typ = r.scratch, textTypeIn(typ, r.scratch)
			dst = jsontext.AppendString(dst, text)
		case []byte:
			if r.isStray(typ) {
				dst, typ = append(base64.StdEncoding.AppendEncode(append(dst, '"'), value), '"'), message.TypeBytes
			} else if r.table.System == message.SystemSQLite || typ == message.TypeBytes {
				dst, typ = appendHexString(dst, value), message.TypeBytes
			} else if typ == message.TypeBits {
				dst = appendHexString(dst, value)
			} else {
				dst, text = r.appendMySQLText(dst, value, typ), value
			}
		}

		if !utf8.Valid(text) && err == nil {
			err = cause.InField(column.Name, fmt.Errorf("column %s has the text %.40q, which is not valid UTF-8 (correct it, or cast the column to bytes in a select_query)", column.Name, text))
		}

		r.types[i], r.isOdd = byte(typ), r.isOdd || typ != column.Type
	}

	return jsontext.CloseObject(dst, start), err
}

// isStray reports whether bytes in a column of a declared type get message.SpellingInvalidText.
func (r *sqlRows) isStray(declared message.Type) bool {
	return r.marksStrayBytes && declared != message.TypeBytes && declared != message.TypeUnknown
}

// quote begins or ends a number.
func (r *sqlRows) quote(dst []byte) []byte {
	if r.isText {
		return append(dst, '"')
	}

	return dst
}

func appendHexString(dst, value []byte) []byte {
	return append(hex.AppendEncode(append(dst, '"'), value), '"')
}

func (r *sqlRows) appendFloat(dst []byte, value float64, declared message.Type) ([]byte, message.Type) {
	if math.IsInf(value, 0) {
		return append(strconv.AppendFloat(append(dst, '"'), value, 'g', -1, 64), '"'), message.TypeFloat
	}

	if declared != message.TypeDecimal {
		declared = message.TypeFloat
	}

	return r.quote(strconv.AppendFloat(r.quote(dst), value, 'g', -1, 64)), declared
}

func (r *sqlRows) appendMySQLText(dst, text []byte, typ message.Type) []byte {
	const dateLength = len(time.DateOnly)
	switch {
	case r.isText:
	case typ == message.TypeInt: // too large for int64
		return append(dst, text...)
	case (typ == message.TypeTimestamp || typ == message.TypeInstant) && len(text) >= len(time.DateTime):
		if len(text) > len(time.DateTime) {
			text = bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
		}

		// RFC 3339 has no form for dates such as 2024-00-00.
		if r.rfc3339 && !bytes.Contains(text[:dateLength], []byte("-00")) {
			dst = append(append(append(dst, '"'), text[:dateLength]...), 'T')
			return append(append(dst, text[dateLength+1:]...), `Z"`...)
		}
	}

	return jsontext.AppendString(dst, text)
}

// appendSQLiteTime appends a text that the driver has parsed. It keeps an offset, and a time in a date.
func (r *sqlRows) appendSQLiteTime(dst []byte, value time.Time, declared message.Type) ([]byte, message.Type) {
	layout, typ := "2006-01-02 15:04:05.999999999", message.TypeTimestamp
	hour, minute, second := value.Clock()
	if _, offset := value.Zone(); offset != 0 {
		layout, typ = "2006-01-02 15:04:05.999999999-07:00", message.TypeInstant
	} else if declared == message.TypeDate && hour+minute+second+value.Nanosecond() == 0 {
		layout, typ = time.DateOnly, message.TypeDate
	}

	if r.rfc3339 && typ != message.TypeDate {
		layout = time.RFC3339Nano
	}

	return append(value.AppendFormat(append(dst, '"'), layout), '"'), typ
}

// integerTypeIn returns the type of an integer in a column.
func integerTypeIn(declared message.Type, value int64) message.Type {
	if declared == message.TypeDecimal || declared == message.TypeBool && (value == 0 || value == 1) {
		return declared
	}

	return message.TypeInt
}

// timeLayouts are the forms of the texts that count as times in SQLite. Seconds may have a fraction.
var timeLayouts = map[message.Type][]string{
	message.TypeDate:      {time.DateOnly},
	message.TypeTime:      {time.TimeOnly},
	message.TypeTimestamp: {time.DateTime, "2006-01-02T15:04:05"},
	message.TypeInstant:   {"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05Z07", time.RFC3339, time.DateTime},
}

// textTypeIn returns the type of a text in a column of SQLite.
func textTypeIn(declared message.Type, text []byte) message.Type {
	var fits bool
	switch declared {
	case message.TypeText:
	case message.TypeJSON:
		fits = jsontext.Valid(text)
	case message.TypeUUID:
		_, err := uuid.ParseBytes(text)
		fits = err == nil && len(text) == 36
	default:
		fits = slices.ContainsFunc(timeLayouts[declared], func(layout string) bool {
			_, err := time.Parse(layout, string(text))
			return err == nil
		})
	}

	if fits {
		return declared
	}

	return message.TypeText
}

// maxVariants bounds the memory for the variants of a table, since its rows decide how many there are.
const maxVariants = 256

// rowTable returns the table of the last row. The columns of a variant keep their declared type as Native.
func (r *sqlRows) rowTable() *message.Table {
	if !r.isOdd || r.table.System != message.SystemSQLite {
		return r.table
	}

	if variant := r.variants[string(r.types)]; variant != nil {
		return variant
	}

	variant := &message.Table{System: r.table.System, Name: r.table.Name, Key: r.table.Key, Columns: slices.Clone(r.table.Columns)}
	for i, typ := range r.types {
		column := &variant.Columns[i]
		if column.Type == message.Type(typ) {
			continue
		}

		column.Type, column.Size, column.Scale = message.Type(typ), 0, 0
		column.Spelling = sqliteSpelling(column.Type, r.isText)
		switch column.Type {
		case message.TypeBytes:
			if r.isStray(r.table.Columns[i].Type) {
				column.Spelling = message.SpellingInvalidText
			}
		case message.TypeInt, message.TypeFloat:
			column.Size = 64
		case message.TypeTimestamp, message.TypeInstant:
			column.Scale = 9
		}
	}

	if r.variants == nil || len(r.variants) == maxVariants {
		r.variants = map[string]*message.Table{}
	}

	r.variants[string(r.types)] = variant
	return variant
}
