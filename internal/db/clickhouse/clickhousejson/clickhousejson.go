// Package clickhousejson writes values for the JSON formats of ClickHouse, exactly or not at all.
package clickhousejson

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Encoder writes values for JSONEachRow. It checks them first, because the server refuses
// little: 256 wraps around in a UInt8, 1960 becomes 1970 in a DateTime, and null becomes 0.
type Encoder struct {
	colconv.Converter
	// IsFromClickHouse means that the native types of the values are those of ClickHouse.
	IsFromClickHouse bool
	// Field is the place of the next value in the output of a route. It is nil in a sync.
	Field *colconv.Field
	Wide  WideTypes

	moments map[string]*clickhouse.MomentParts // by type
}

// WideTypes says which types of a server are known to hold the years 1 to 9999.
type WideTypes struct{ Date32, DateTime64 bool }

func (w WideTypes) has(column *message.Column) bool {
	const maxScale = 7 // with more digits, 64 bits end earlier
	base := clickhouse.BaseType(column)
	return w.Date32 && base == "Date32" || w.DateTime64 && base == "DateTime64" && column.Scale <= maxScale
}

func (e *Encoder) fit(value colconv.Value, to *message.Column) (colconv.Value, error) {
	if e.Field == nil {
		return e.Fit(value, to)
	}

	return e.FitField(value, to, *e.Field)
}

// maxDimensions bounds the recursion into arrays.
const maxDimensions = 32

// AppendValue appends a value for a column, or for an element of it at a depth.
func (e *Encoder) AppendValue(dst []byte, value colconv.Value, to *message.Column, depth int) ([]byte, error) {
	if value.Type == message.TypeBits && to.Type == message.TypeText && to.Size == 0 {
		return AppendString(dst, value.Text), nil // there is no type for bits, and the inputs spell them differently
	}

	target := to
	if to.Type == message.TypeText {
		asBytes := stringColumn(to, value)
		target = &asBytes
	}

	fitted, err := e.fit(value, target)
	switch {
	case err != nil:
		return dst, err
	case fitted.IsNull() && !to.Nullable && e.OnInexact != "round":
		return dst, &colconv.RefusalError{
			Reason: "is null, which " + to.Native + " would store as its default", IsInexact: true,
			Remedy: "make the column Nullable, give it a DEFAULT, or set on_inexact: round",
		}
	case fitted.IsNull():
		return append(dst, "null"...), nil
	}

	if err := checkUnits(value.From, to); err != nil {
		return dst, err
	}

	switch to.Type {
	case message.TypeBool, message.TypeInt, message.TypeDecimal, message.TypeFloat, message.TypeArray:
		if fitted.Type != to.Type {
			return dst, colconv.Unfit(value, to)
		}
	case message.TypeDate, message.TypeInstant:
		return e.appendMoment(dst, fitted, to)
	case message.TypeTime:
		if whole, _, _ := bytes.Cut(bytes.TrimPrefix(fitted.Text, []byte("-")), []byte(".")); len(whole) > len("59") && jsontext.IsNumber(fitted.Text) {
			return dst, fmt.Errorf("%w; write times as hh:mm:ss", colconv.Unfit(value, to))
		}
	}

	switch {
	case fitted.Type == message.TypeArray:
		return e.appendArray(dst, fitted.Text, fitted.Element(), to, depth+1)
	case fitted.Type == message.TypeFloat && !fitted.IsFinite():
		return jsontext.AppendString(dst, fitted.Text), nil
	case fitted.Type == message.TypeJSON:
		return e.appendNested(dst, fitted.Text, value.From, to)
	case fitted.Type == message.TypeBool, fitted.Type == message.TypeInt,
		fitted.Type == message.TypeDecimal, fitted.Type == message.TypeFloat:
		return append(dst, fitted.Text...), nil
	case to.Type == message.TypeJSON && len(fitted.Text) > 0 && !to.Nullable && jsontext.Valid(fitted.Text):
		return e.appendNested(dst, fitted.Text, value.From, to) // a text that contains the map or tuple
	}

	return AppendString(dst, fitted.Text), nil
}

func checkUnits(from, to *message.Column) error {
	if cmp.Or(to.Element, to).Type != message.TypeJSON {
		return nil
	}

	if part := clickhouse.MisreadPart(from, to.Native); part != nil {
		return fmt.Errorf("has a part that counts %s, which %s would misread (make that part an integer, or convert it with the step cast)", part.Unit, to.Native)
	}

	return nil
}

// IsNull reports whether a value is NULL for a column, as an empty cell is unless the column has text.
func (e *Encoder) IsNull(value colconv.Value, to *message.Column) bool {
	if len(bytes.TrimSpace(value.Text)) > 0 {
		return false
	}

	fitted, err := e.Fit(value, to)
	return err == nil && fitted.IsNull()
}

// stringColumn returns what a String or FixedString is for a value. They hold bytes, whether text or not.
func stringColumn(to *message.Column, value colconv.Value) message.Column {
	column := *to
	if to.Size > 0 || value.Type == message.TypeBytes {
		column.Type, column.Padded = message.TypeBytes, to.Size > 0
	}

	return column
}

// AppendString appends any bytes as a string. The server doesn't ask for UTF-8.
func AppendString(dst, text []byte) []byte {
	dst = append(dst, '"')
	for _, b := range text {
		if b < ' ' || b == '"' || b == '\\' {
			dst = jsontext.AppendEscape(dst, b)
		} else {
			dst = append(dst, b)
		}
	}

	return append(dst, '"')
}

func (e *Encoder) appendArray(dst, array []byte, from, to *message.Column, depth int) ([]byte, error) {
	if depth > maxDimensions {
		return dst, fmt.Errorf("is an array with more than %d levels", maxDimensions)
	}

	dst = append(dst, '[')
	// Arrays that aren't dimensions are tuples or texts.
	hasDimensions := to.Element.Type != message.TypeJSON && (from == nil || from.Type != message.TypeJSON)
	elements, _ := jsontext.NewElements(array)
	for n := 0; elements.Next(); n++ {
		if n > 0 {
			dst = append(dst, ',')
		}

		var err error
		if elements.Value[0] == '[' && hasDimensions {
			dst, err = e.appendArray(dst, elements.Value, from, to, depth+1)
		} else if element, readErr := e.Read(elements.Value, from); readErr != nil {
			err = readErr
		} else {
			dst, err = e.AppendValue(dst, element, to.Element, depth)
		}

		if err != nil {
			return dst, err
		}
	}

	return append(dst, ']'), nil
}

// TimeRange returns the first and the last second of a type in all supported versions.
func TimeRange(column *message.Column) (first, last int64) {
	const day, year1900, year2300 = 24 * 60 * 60, -2208988800, 10413792000
	switch base := clickhouse.BaseType(column); {
	case base == "Date":
		return 0, 1<<16*day - 1
	case base == "DateTime":
		return 0, 1<<32 - 1
	case column.Scale == 9:
		return year1900, (1<<63-1)/int64(time.Second) - 1
	}

	return year1900, year2300 - 1
}

// appendMoment appends a date or a time. The server would move one outside the range of its type to the
// end of that range.
func (e *Encoder) appendMoment(dst []byte, value colconv.Value, to *message.Column) ([]byte, error) {
	if value.Type == message.TypeUnknown {
		return e.appendSinceEpoch(dst, value, to)
	}

	moment, _ := value.Moment()
	at, _ := moment.Time()
	isOwn := e.IsFromClickHouse && value.From != nil && value.From.Native == to.Native // newer servers have wider ranges
	if first, last := TimeRange(to); !isOwn && (at.Unix() < first || at.Unix() > last) && !e.Wide.has(to) {
		return dst, colconv.Unfit(value, to)
	}

	dst = append(append(dst, '"'), value.Text...)
	if value.Type == message.TypeInstant {
		dst = append(dst, 'Z')
	}

	return append(dst, '"'), nil
}

// appendSinceEpoch appends a number of days or seconds since 1970. A whole number that is too large for
// seconds counts the ticks of a DateTime64.
func (e *Encoder) appendSinceEpoch(dst []byte, value colconv.Value, to *message.Column) ([]byte, error) {
	whole, fraction, _ := bytes.Cut(value.Text, []byte("."))
	first, last := TimeRange(to)
	if len(fraction) == 0 && len(whole) > max(to.Scale, len("10413792000")) {
		if mayCountLongerTicks(whole, to.Scale) {
			return dst, colconv.UnclearTime(value, to)
		}

		whole, fraction = whole[:len(whole)-to.Scale], whole[len(whole)-to.Scale:]
	}

	number, err := strconv.ParseInt(string(whole), 10, 40)
	seconds := number
	if to.Type == message.TypeDate {
		seconds *= 24 * 60 * 60
	}

	switch fraction = bytes.TrimRight(fraction, "0"); {
	case err != nil || seconds < first || seconds > last || len(bytes.Trim(fraction, "0123456789")) > 0 || whole[0] == '-' && len(fraction) > 0:
		if jsontext.IsNumber(value.Text) {
			return dst, colconv.UnclearTime(value, to)
		}

		return dst, fmt.Errorf("%w; write times as YYYY-MM-DD hh:mm:ss", colconv.Unfit(value, to))
	case len(value.Text) == len("20240131") && isCompactDate(number):
		return dst, colconv.UnclearTime(value, to)
	case len(fraction) > to.Scale && e.OnInexact != "round":
		return dst, colconv.Inexact(value, to)
	case to.Type == message.TypeDate:
		return append(time.Unix(seconds, 0).UTC().AppendFormat(append(dst, '"'), time.DateOnly), '"'), nil
	}

	dst = time.Unix(seconds, 0).UTC().AppendFormat(append(dst, '"'), time.DateTime)
	if len(fraction) > 0 {
		dst = append(append(dst, '.'), fraction...)
	}

	return append(dst, 'Z', '"'), nil
}

// mayCountLongerTicks reports whether a number is short enough for the milliseconds or microseconds of a present
// time, although its column has finer ticks. As those, it would be a time around 1970.
func mayCountLongerTicks(number []byte, scale int) bool {
	const secondDigits = 10
	longerScale := (scale - 1) / 3 * 3

	return longerScale > 0 && len(bytes.TrimPrefix(number, []byte("-"))) <= secondDigits+longerScale
}

// isCompactDate reports whether a number looks like 20240131. As seconds, it would be a time in August 1970.
func isCompactDate(number int64) bool {
	year, month, day := number/10000, number/100%100, number%100
	return 1900 <= year && year < 2100 && 1 <= month && month <= 12 && 1 <= day && day <= 31
}
