package binlog

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"strconv"
	"unicode/utf8"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Row has the values of a row as JSON. It is filled from the log or from a query, with the same result.
//
// Integers, floating-point numbers, BIT and JSON keep their form. Other values become strings, and so
// does DECIMAL, since many readers would round it. Binary values are base64.
type Row struct {
	text    []byte
	values  []value
	scratch []byte

	inflater io.ReadCloser
	packed   bytes.Reader
	inflated bytes.Buffer
}

// value is text[start:end]. If the key is sorted by something else, that is text[end:sortEnd].
type value struct {
	start, end, sortEnd int
	isNull              bool // SQL's NULL
}

// Value returns a value as JSON. It is empty if the log has left the column out.
func (r *Row) Value(column int) []byte { return r.text[r.values[column].start:r.values[column].end] }

// IsNull reports whether a value is SQL's NULL.
func (r *Row) IsNull(column int) bool { return r.values[column].isNull }

// IsJSONNull reports whether a value is the null of JSON, and not that of SQL.
func (r *Row) IsJSONNull(column int) bool {
	return !r.values[column].isNull && string(r.Value(column)) == "null"
}

// SortValue returns what finds a value of the key again. That is the number of an ENUM or SET, x'…' with
// the bytes of a text that UTF-8 may not give back, and otherwise Value.
func (r *Row) SortValue(column int) []byte {
	if at := r.values[column]; at.sortEnd > at.end {
		return r.text[at.end:at.sortEnd]
	}

	return r.Value(column)
}

// Complete takes the values that the log has left out from another version of the row.
func (r *Row) Complete(other *Row) {
	for i, from := range other.values {
		if len(r.Value(i)) == 0 {
			shift := len(r.text) - from.start
			r.text = append(r.text, other.text[from.start:from.sortEnd]...)
			r.values[i] = value{from.start + shift, from.end + shift, from.sortEnd + shift, from.isNull}
		}
	}
}

func (r *Row) reset() { r.text, r.values = r.text[:0], r.values[:0] }

// endValue ends the value that begins at start.
func (r *Row) endValue(start int) {
	r.values = append(r.values, value{start: start, end: len(r.text), sortEnd: len(r.text)})
}

func (r *Row) addNull() {
	start := len(r.text)
	r.text = append(r.text, "null"...)
	r.endValue(start)
	r.values[len(r.values)-1].isNull = true
}

// Decode reads the first row of an event's data, and returns the rest. logged has a bit for each column
// that the row has.
func (r *Row) Decode(columns []Column, logged, data []byte) (rest []byte, err error) {
	if len(logged)*8 < len(columns) {
		return nil, errMalformed
	}

	count := 0
	for i := range columns {
		if isSet(logged, i) {
			count++
		}
	}

	in := input{rest: data}
	nulls := in.take((count + 7) / 8)
	if in.failed {
		return nil, errMalformed
	}

	r.reset()
	count = 0
	for i := range columns {
		if !isSet(logged, i) {
			r.endValue(len(r.text))
			continue
		}

		if isSet(nulls, count) {
			r.addNull()
		} else {
			r.decodeValue(&columns[i], &in)
		}

		if count++; in.failed {
			return nil, fmt.Errorf("column %s: %w", columns[i].Name, errMalformed)
		}
	}

	return in.rest, nil
}

var integerBytes = [256]int{
	gomysql.MYSQL_TYPE_TINY: 1, gomysql.MYSQL_TYPE_SHORT: 2, gomysql.MYSQL_TYPE_INT24: 3, gomysql.MYSQL_TYPE_LONG: 4, gomysql.MYSQL_TYPE_LONGLONG: 8,
}

func (r *Row) decodeValue(c *Column, in *input) {
	start := len(r.text)
	switch c.Type {
	case gomysql.MYSQL_TYPE_STRING, gomysql.MYSQL_TYPE_VARCHAR, gomysql.MYSQL_TYPE_BLOB, gomysql.MYSQL_TYPE_GEOMETRY, gomysql.MYSQL_TYPE_VECTOR:
		r.decodeString(c, in)
		return
	case gomysql.MYSQL_TYPE_ENUM, gomysql.MYSQL_TYPE_SET:
		r.decodeLabels(c, in.little(c.Length))
		return
	case gomysql.MYSQL_TYPE_TINY, gomysql.MYSQL_TYPE_SHORT, gomysql.MYSQL_TYPE_INT24, gomysql.MYSQL_TYPE_LONG, gomysql.MYSQL_TYPE_LONGLONG:
		if c.IsUnsigned {
			r.text = strconv.AppendUint(r.text, in.little(integerBytes[c.Type]), 10)
		} else {
			r.text = strconv.AppendInt(r.text, in.signed(integerBytes[c.Type]), 10)
		}
	case gomysql.MYSQL_TYPE_YEAR:
		year := in.little(1)
		if year > 0 {
			year += 1900
		}

		r.text = strconv.AppendUint(r.text, year, 10)
	case gomysql.MYSQL_TYPE_BIT:
		r.text = strconv.AppendUint(r.text, in.big((c.Length+7)/8), 10)
	case gomysql.MYSQL_TYPE_FLOAT:
		r.text = appendFloat(r.text, c, float64(math.Float32frombits(uint32(in.little(4)))))
	case gomysql.MYSQL_TYPE_DOUBLE:
		r.text = appendFloat(r.text, c, math.Float64frombits(in.little(8)))
	case gomysql.MYSQL_TYPE_NEWDECIMAL:
		r.text = append(appendDecimal(append(r.text, '"'), in, c.Length, c.Scale), '"')
	case gomysql.MYSQL_TYPE_JSON:
		r.text = appendDocument(r.text, in, int(in.little(c.Length)))
	default:
		r.text = append(appendTemporal(append(r.text, '"'), in, c), '"')
	}

	r.endValue(start)
}

func appendFloat(dst []byte, c *Column, number float64) []byte {
	bits := 64
	if c.Type == gomysql.MYSQL_TYPE_FLOAT {
		bits = 32
	}

	if number == 0 && c.hasOneZero {
		return append(dst, '0')
	}

	if math.IsNaN(number) || math.IsInf(number, 0) { // only a client's binary protocol can store them
		return append(strconv.AppendFloat(append(dst, '"'), number, 'g', -1, bits), '"')
	}

	return strconv.AppendFloat(dst, number, 'g', -1, bits)
}

func (r *Row) decodeString(c *Column, in *input) {
	lengthBytes := c.Length
	if c.Type == gomysql.MYSQL_TYPE_STRING || c.Type == gomysql.MYSQL_TYPE_VARCHAR {
		if lengthBytes = 1; c.Length > 255 || c.Length == 255 && c.IsCompressed {
			lengthBytes = 2
		}
	}

	stored := in.take(int(in.little(lengthBytes)))
	switch {
	case c.IsCompressed:
		var err error
		if stored, err = r.inflate(stored); err != nil {
			in.fail()
		}

	case c.Type == gomysql.MYSQL_TYPE_STRING && c.Charset == nil: // the log leaves out zeros at the end
		r.scratch = append(append(r.scratch[:0], stored...), make([]byte, max(0, c.Length-len(stored)))...)
		stored = r.scratch
	}

	if c.Alias == "" {
		r.addString(c, stored)
		return
	}

	start := len(r.text)
	r.text = append(appendAliased(append(r.text, '"'), c.Alias, stored), '"')
	r.endValue(start)
}

// inflate returns the value of a compressed column. Its first byte is 0 if compression didn't pay.
// Otherwise it says how many bytes the length has, and whether zlib's header is left out.
func (r *Row) inflate(stored []byte) ([]byte, error) {
	in := input{rest: stored}
	header := in.little(1)
	if header == 0 {
		return in.rest, nil
	}

	size := int64(in.big(int(header & 7)))
	if header&8 == 0 {
		in.take(2)
	}

	r.packed.Reset(in.rest)
	if r.inflater == nil {
		r.inflater = flate.NewReader(&r.packed)
	} else if err := r.inflater.(flate.Resetter).Reset(&r.packed, nil); err != nil {
		return nil, err
	}

	r.inflated.Reset()
	_, err := io.CopyN(&r.inflated, r.inflater, size)
	return r.inflated.Bytes(), err
}

// addString adds bytes, or a text in its column's character set.
func (r *Row) addString(c *Column, stored []byte) {
	start := len(r.text)
	if c.Charset == nil {
		r.text = append(base64.StdEncoding.AppendEncode(append(r.text, '"'), stored), '"')
		r.endValue(start)
		return
	}

	r.text = jsontext.AppendString(r.text, r.toUTF8(c, stored))
	r.endValue(start)
	if c.IsKey && (!c.Charset.isUTF8() || !utf8.Valid(stored)) {
		r.text = append(hex.AppendEncode(append(r.text, "x'"...), stored), '\'')
		r.values[len(r.values)-1].sortEnd = len(r.text)
	}
}

func (r *Row) toUTF8(c *Column, text []byte) []byte {
	if c.Charset == nil || c.Charset.isUTF8() {
		return text
	}

	r.scratch = c.Charset.appendDecoded(r.scratch[:0], text)
	return r.scratch
}

// decodeLabels adds an ENUM or SET. For a wrong value, the server stores 0, which is an empty text.
func (r *Row) decodeLabels(c *Column, number uint64) {
	r.scratch = r.scratch[:0]
	if c.Type == gomysql.MYSQL_TYPE_SET {
		for i, label := range c.Labels {
			if number&(1<<i) == 0 {
				continue
			}

			if len(r.scratch) > 0 {
				r.scratch = append(r.scratch, ',')
			}

			r.scratch = append(r.scratch, label...)
		}
	} else if number > 0 && number <= uint64(len(c.Labels)) {
		r.scratch = append(r.scratch, c.Labels[number-1]...)
	}

	r.addLabels(r.scratch, number)
}

func (r *Row) addLabels(text []byte, number uint64) {
	start := len(r.text)
	r.text = jsontext.AppendString(r.text, text)
	r.endValue(start)
	r.text = strconv.AppendUint(r.text, number, 10)
	r.values[len(r.values)-1].sortEnd = len(r.text)
}
