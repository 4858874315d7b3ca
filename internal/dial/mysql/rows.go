package mysql

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unsafe"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/mqbridge/mqb/internal/jsontext"
)

// Column is a column of a table.
type Column struct {
	Name string
	// Type is that of the binary log (MYSQL_TYPE_…).
	Type       byte
	IsUnsigned bool
	// Charset is the character set of a text. "binary" means that the value is not text.
	Charset string
	// Labels are the values of an ENUM or SET.
	Labels []string
	// Length is that of a BINARY column, or the number of digits after the seconds of a TIME. The
	// binary log leaves out zeros at the end.
	Length int
}

// RowEncoder writes rows as flat JSON objects. The values are those of the binary log.
//
// Integers, floating-point numbers and JSON keep their form. Other values become strings, and so
// does DECIMAL, since many readers would round it. Binary values are base64.
type RowEncoder struct{ fields []rowField }

type rowField struct {
	Column
	prefix  []byte            // `,"name":`
	decoder *encoding.Decoder // nil for UTF-8
}

// encodings are the names that browsers use for the server's character sets.
var encodings = map[string]string{
	"latin1": "windows-1252", "latin2": "iso-8859-2", "latin5": "windows-1254", "latin7": "iso-8859-13",
	"greek": "iso-8859-7", "hebrew": "iso-8859-8", "tis620": "windows-874", "macroman": "macintosh",
	"cp1250": "windows-1250", "cp1251": "windows-1251", "cp1256": "windows-1256", "cp1257": "windows-1257", "cp866": "ibm866",
	"koi8r": "koi8-r", "koi8u": "koi8-u", "ucs2": "utf-16be", "utf16": "utf-16be", "utf16le": "utf-16le",
	"big5": "big5", "gbk": "gbk", "gb2312": "gbk", "gb18030": "gb18030", "euckr": "euc-kr",
	"sjis": "shift_jis", "cp932": "shift_jis", "ujis": "euc-jp", "eucjpms": "euc-jp",
}

// NewRowEncoder returns an encoder for rows with these columns.
func NewRowEncoder(columns []Column) (*RowEncoder, error) {
	e := &RowEncoder{fields: make([]rowField, len(columns))}
	for i, column := range columns {
		field := &e.fields[i]
		field.Column = column
		field.prefix = append(jsontext.AppendString([]byte{','}, []byte(column.Name)), ':')
		switch column.Charset {
		case "", "binary", "utf8mb4", "utf8mb3", "utf8", "ascii":
			continue
		}

		known, err := htmlindex.Get(encodings[column.Charset])
		if err != nil {
			return nil, fmt.Errorf("column %s has the character set %s, which is not supported (use utf8mb4)", column.Name, column.Charset)
		}

		field.decoder = known.NewDecoder()
		for i, label := range column.Labels {
			if text, err := field.decoder.String(label); err == nil {
				field.Labels[i] = text
			}
		}
	}

	return e, nil
}

// AppendField appends one field with a comma before it. jsontext.CloseObject ends the object.
func (e *RowEncoder) AppendField(dst []byte, i int, value any) []byte {
	return e.fields[i].appendValue(append(dst, e.fields[i].prefix...), value)
}

// AppendValue appends only the value of a field.
func (e *RowEncoder) AppendValue(dst []byte, i int, value any) []byte {
	return e.fields[i].appendValue(dst, value)
}

func (f *rowField) appendValue(dst []byte, value any) []byte {
	switch value := value.(type) {
	case nil:
		return append(dst, "null"...)
	case int8:
		if f.IsUnsigned {
			return strconv.AppendUint(dst, uint64(uint8(value)), 10)
		}

		return strconv.AppendInt(dst, int64(value), 10)
	case int16:
		if f.IsUnsigned {
			return strconv.AppendUint(dst, uint64(uint16(value)), 10)
		}

		return strconv.AppendInt(dst, int64(value), 10)
	case int32:
		switch {
		case f.IsUnsigned && f.Type == gomysql.MYSQL_TYPE_INT24:
			return strconv.AppendUint(dst, uint64(uint32(value)&0xFFFFFF), 10)
		case f.IsUnsigned:
			return strconv.AppendUint(dst, uint64(uint32(value)), 10)
		}

		return strconv.AppendInt(dst, int64(value), 10)
	case int64:
		return f.appendInt64(dst, value)
	case uint64:
		return strconv.AppendUint(dst, value, 10)
	case int: // YEAR
		return strconv.AppendInt(dst, int64(value), 10)
	case float32:
		return strconv.AppendFloat(dst, float64(value), 'g', -1, 32)
	case float64:
		if f.Type == gomysql.MYSQL_TYPE_FLOAT {
			return strconv.AppendFloat(dst, value, 'g', -1, 32)
		}

		return strconv.AppendFloat(dst, value, 'g', -1, 64)
	case string:
		return f.appendText(dst, unsafe.Slice(unsafe.StringData(value), len(value)))
	case []byte:
		return f.appendText(dst, value)
	}

	return jsontext.AppendString(dst, fmt.Append(nil, value))
}

// appendInt64 appends a BIGINT, BIT, ENUM or SET.
func (f *rowField) appendInt64(dst []byte, value int64) []byte {
	switch {
	case f.Type == gomysql.MYSQL_TYPE_ENUM:
		if value < 1 || value > int64(len(f.Labels)) {
			return append(dst, `""`...) // the server stores 0 for a wrong value
		}

		return jsontext.AppendString(dst, []byte(f.Labels[value-1]))
	case f.Type == gomysql.MYSQL_TYPE_SET:
		var labels []string
		for i, label := range f.Labels {
			if value&(1<<i) != 0 {
				labels = append(labels, label)
			}
		}

		return jsontext.AppendString(dst, []byte(strings.Join(labels, ",")))
	case f.IsUnsigned || f.Type == gomysql.MYSQL_TYPE_BIT:
		return strconv.AppendUint(dst, uint64(value), 10)
	}

	return strconv.AppendInt(dst, value, 10)
}

func (f *rowField) appendText(dst, value []byte) []byte {
	switch {
	case f.Type == gomysql.MYSQL_TYPE_JSON:
		if len(value) == 0 {
			return append(dst, "null"...)
		}

		return jsontext.AppendCompact(dst, value)
	case f.Charset == "binary":
		if missing := f.Length - len(value); missing > 0 {
			value = append(value[:len(value):len(value)], make([]byte, missing)...)
		}

		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), value), '"')
	case f.Type == gomysql.MYSQL_TYPE_TIME2 && f.Length > 0 && bytes.IndexByte(value, '.') < 0:
		value = append(append(value[:len(value):len(value)], '.'), "000000"[:f.Length]...)
	case f.decoder != nil:
		if text, err := f.decoder.Bytes(value); err == nil {
			value = text
		}
	}

	return jsontext.AppendString(dst, value)
}
