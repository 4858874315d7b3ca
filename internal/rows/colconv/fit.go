package colconv

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Fit converts a value to the type of a column. The result has that type, with two exceptions. Text that
// only the server can read has TypeUnknown. A time without a zone stays a Timestamp in a column of
// instants, so that it gets the zone of the session.
//
// A text column gets the value as the payload spells it. A column of TypeUnknown takes each value as it is.
// In SQLite, the result has the type in which the value is stored; see fitSQLite.
func (c *Converter) Fit(v Value, to *message.Column) (Value, error) {
	if v.From.HasUnit() && v.isNumber() {
		var err error
		if v, err = c.applyUnit(v, to); err != nil {
			return Value{}, err
		}
	}

	switch {
	case v.IsNull(), to.Type == message.TypeUnknown && c.Target != message.SystemSQLite:
		return v, nil
	case v.isEmptyCell() && !holdsEmpty(to, v.From):
		return Value{From: v.From}, nil
	case v.isInvalidText() && c.Target != message.SystemSQLite && to.Type != message.TypeBytes && to.Type != message.TypeUnknown:
		return Value{}, fmt.Errorf("has bytes that are not UTF-8 text, which %s can't hold (make the column binary)", typeName(to))
	case v.Type == message.TypeJSON && !v.isContainer() && takesScalar(to.Type):
		return c.fitJSONScalar(v, to)
	case c.Target == message.SystemSQLite:
		return c.fitSQLite(v, to)
	}

	fitted, err := c.fitType(v, to)
	switch {
	case err != nil:
	case c.Target == message.SystemMySQL:
		err = c.checkMySQL(fitted, to)
	case c.Target == message.SystemPostgres:
		err = c.checkPostgres(fitted, to)
	}

	if err != nil {
		return Value{}, err
	}

	return fitted, nil
}

func (c *Converter) fitType(v Value, to *message.Column) (Value, error) {
	switch to.Type {
	case message.TypeBool:
		return fitBool(v, to)
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		return c.fitNumber(v, to)
	case message.TypeText:
		return fitText(v, to)
	case message.TypeBytes:
		return c.fitBytes(v, to)
	case message.TypeBits:
		return c.fitBits(v, to)
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		return c.fitMoment(v, to)
	case message.TypeTime, message.TypeInterval:
		return c.fitClock(v, to)
	case message.TypeUUID:
		return c.fitUUID(v), nil
	case message.TypeJSON:
		return c.fitJSON(v), nil
	case message.TypeEnum:
		return c.fitEnum(v, to)
	case message.TypeArray:
		if v.Type == message.TypeArray || v.containsJSONArray() {
			return v.as(message.TypeArray, v.Text), nil
		}
	case message.TypeOther:
		if v.From != nil && v.From.InUTC && isZonedTime(to) { // the server would assume the zone of the session
			c.fitted = append(append(c.fitted[:0], v.spelled...), "+00"...)
			return v.as(message.TypeUnknown, c.fitted), nil
		}
	}

	return v.forServer(), nil
}

func (v Value) isInvalidText() bool {
	return v.From != nil && v.From.Spelling == message.SpellingInvalidText
}

func (v Value) isEmptyCell() bool {
	return v.From != nil && v.From.Spelling == message.SpellingCell && len(bytes.TrimSpace(v.Text)) == 0
}

// holdsEmpty reports whether an empty cell is a value of a column, and not NULL.
func holdsEmpty(to, cell *message.Column) bool {
	switch to.Type {
	case message.TypeText, message.TypeUnknown:
		return true
	case message.TypeBytes, message.TypeBits, message.TypeOther:
		return cell.Nullable // the file writes NULL in another way
	}

	return slices.Contains(to.Labels, "")
}

// isContainer reports whether a JSON value is an object or an array.
func (v Value) isContainer() bool {
	text := bytes.TrimLeft(v.Text, " \t\r\n")
	return len(text) > 0 && (text[0] == '{' || text[0] == '[')
}

// containsJSONArray reports whether the value is a JSON array, or a text with one, as in a CSV file.
func (v Value) containsJSONArray() bool {
	if len(v.Text) == 0 || v.Text[0] != '[' {
		return false
	}

	return v.raw[0] == '[' && v.Type == message.TypeJSON || (v.isText() || v.Type == message.TypeJSON) && jsontext.Valid(v.Text)
}

// takesScalar reports whether a column gets the content of a JSON value, and not its text.
func takesScalar(typ message.Type) bool {
	return typ != message.TypeJSON && typ != message.TypeText && typ != message.TypeBytes && typ != message.TypeUnknown
}

// fitJSONScalar converts the 5 or "2024-01-31" of a JSON column like a field without a column.
func (c *Converter) fitJSONScalar(v Value, to *message.Column) (Value, error) {
	text := bytes.TrimSpace(v.Text)
	if !jsontext.Valid(text) { // SQLite doesn't check its JSON columns
		return c.Fit(v.forServer(), to)
	}

	return c.convertPart(text, to)
}

func fitBool(v Value, to *message.Column) (Value, error) {
	text := v.Text
	if v.Type == message.TypeBits && len(text) > 1 && bytes.IndexByte(text[:len(text)-1], '1') < 0 {
		text = text[len(text)-1:]
	}

	if canonical, ok := parseBool(text); ok && v.Type != message.TypeBytes {
		return v.as(message.TypeBool, canonical), nil
	}

	if v.isText() {
		return v.forServer(), nil
	}

	return Value{}, Unfit(v, to)
}

func fitText(v Value, to *message.Column) (Value, error) {
	text := v.spelled
	if to.Size > 0 && len(text) > to.Size {
		counted := text
		if to.Padded && v.From != nil && v.From.Padded { // the spaces at its end mean nothing
			counted = bytes.TrimRight(text, " ")
		}

		// Servers cut spaces at the end without an error.
		if utf8.RuneCount(counted) > to.Size {
			return Value{}, Unfit(v, to)
		}
	}

	return v.as(message.TypeText, text), nil
}

func (c *Converter) fitBytes(v Value, to *message.Column) (Value, error) {
	data := v.spelled
	switch {
	case v.Type == message.TypeBytes:
		data = v.Text
	case v.Type == message.TypeBits:
		c.fitted = AppendPackedBits(c.fitted[:0], v.Text)
		data = c.fitted
	case v.Type == message.TypeUUID && to.Size == uuidBytes:
		id, ok := ParseUUID(v.Text)
		if !ok {
			return Value{}, Unfit(v, to)
		}

		c.fitted = append(c.fitted[:0], id[:]...)
		data = c.fitted
	case v.isText():
		var err error
		if data, err = c.decodeBySetting(v); err != nil {
			return Value{}, err
		}
	}

	switch {
	case to.Size > 0 && len(data) > to.Size:
		return Value{}, Unfit(v, to)
	case to.Padded && len(data) < to.Size && !c.rounds():
		return Value{}, Inexact(v, to) // the server would add zeros
	}

	return v.as(message.TypeBytes, data), nil
}

// Base64Text is the Native of a text that a binary column decodes, whatever the setting bytes says.
const Base64Text = "string in base64"

// decodeBySetting returns the bytes of a text, by the setting bytes.
func (c *Converter) decodeBySetting(v Value) ([]byte, error) {
	if v.From != nil && v.From.Native == Base64Text {
		if data, ok := c.decode(v.Text, message.SpellingBase64); ok {
			return data, nil
		}

		return nil, fmt.Errorf("has the value %s, which is not base64", v.shown())
	}

	spelling := message.SpellingPlain
	switch c.Bytes {
	case "hex":
		spelling = message.SpellingHex
	case "base64":
		spelling = message.SpellingBase64
	}

	data, ok := c.decode(v.Text, spelling)
	if !ok {
		return nil, fmt.Errorf("has the value %s, which is not %s (correct the setting bytes)", v.shown(), c.Bytes)
	}

	return data, nil
}

// LittleEndianBits is the Native of bytes that hold bits with the lowest byte first, as Debezium sends them.
const LittleEndianBits = "little-endian bits"

func (c *Converter) fitBits(v Value, to *message.Column) (Value, error) {
	// A BIT of MySQL is a number, so its width means nothing. A BIT of PostgreSQL is a string.
	isNumeric := c.Target != message.SystemPostgres
	switch {
	case v.Type == message.TypeBits:
		c.digits = append(c.digits[:0], v.Text...)
		isNumeric = isNumeric || v.From != nil && v.From.Spelling != message.SpellingPlain && v.From.Spelling != message.SpellingQuoted
	case v.Type == message.TypeBool:
		c.digits = append(c.digits[:0], boolDigit(v)...)
	case v.Type == message.TypeBytes && v.From != nil && v.From.Native == LittleEndianBits:
		if !isNumeric && !to.Padded { // bytes don't say how many bits there were
			return Value{}, Unfit(v, to)
		}

		c.digits, isNumeric = c.digits[:0], true
		for i := range slices.Backward(v.Text) {
			c.digits = appendBits(c.digits, v.Text[i:i+1])
		}
	case v.Type == message.TypeBytes:
		c.digits = appendBits(c.digits[:0], v.Text)
	case isNumeric && v.isText() && (bytes.EqualFold(v.Text, textTrue) || bytes.EqualFold(v.Text, textFalse)):
		c.digits = append(c.digits[:0], boolDigit(v)...)
	case v.Type == message.TypeInt || isNumeric && (v.isNumber() || v.isText() && c.Bytes != "hex" && c.Bytes != "base64"):
		number, err := strconv.ParseUint(string(v.Text), 10, 64)
		if err != nil {
			return Value{}, Unfit(v, to)
		}

		c.digits, isNumeric = strconv.AppendUint(c.digits[:0], number, 2), true
	case isNumeric && v.isText():
		data, err := c.decodeBySetting(v)
		if err != nil {
			return Value{}, err
		}

		c.digits = appendBits(c.digits[:0], data)
	default:
		return v.forServer(), nil
	}

	width := len(c.digits)
	if isNumeric && to.Size > 0 && (to.Padded || c.Target != message.SystemPostgres || width > to.Size) {
		width = to.Size
	}

	var fits bool
	if c.fitted, fits = appendWidened(c.fitted[:0], c.digits, width); !fits || to.Size > 0 && width > to.Size {
		return Value{}, Unfit(v, to)
	}

	return v.as(message.TypeBits, c.fitted), nil
}

func boolDigit(v Value) []byte {
	if v.Text[0]|0x20 == 't' {
		return textOne
	}

	return textZero
}

func appendBits(dst, data []byte) []byte {
	for _, b := range data {
		for shift := 7; shift >= 0; shift-- {
			dst = append(dst, '0'+b>>shift&1)
		}
	}

	return dst
}

// appendWidened appends bits with zeros added or removed at the left, so that there are width of them.
// A width of 0 keeps them as they are.
func appendWidened(dst, bits []byte, width int) (_ []byte, fits bool) {
	if surplus := len(bits) - width; width > 0 && surplus > 0 {
		return append(dst, bits[surplus:]...), bytes.IndexByte(bits[:surplus], '1') < 0
	}

	for range width - len(bits) {
		dst = append(dst, '0')
	}

	return append(dst, bits...), true
}

// AppendPackedBits appends the text of Bits as bytes, with zeros at the left of the first one.
func AppendPackedBits(dst, bits []byte) []byte {
	var next byte
	for i, bit := range bits {
		next = next<<1 | bit&1
		if (len(bits)-1-i)%8 == 0 {
			dst, next = append(dst, next), 0
		}
	}

	return dst
}

const uuidBytes = 16

func (c *Converter) fitUUID(v Value) Value {
	if v.Type == message.TypeBytes && len(v.Text) == uuidBytes {
		c.fitted = appendUUID(c.fitted[:0], v.Text)
		return v.as(message.TypeUUID, c.fitted)
	}

	if _, ok := ParseUUID(v.spelled); ok {
		return v.as(message.TypeUUID, v.spelled)
	}

	return v.forServer()
}

// uuidGroups are the bytes between the hyphens.
var uuidGroups = [...]int{4, 2, 2, 2, 6}

func appendUUID(dst, id []byte) []byte {
	for _, size := range uuidGroups {
		dst, id = append(hex.AppendEncode(dst, id[:size]), '-'), id[size:]
	}

	return dst[:len(dst)-1]
}

// ParseUUID returns the bytes of a UUID that is written with its four hyphens.
func ParseUUID(text []byte) (id [uuidBytes]byte, ok bool) {
	if len(text) != 2*uuidBytes+len(uuidGroups)-1 {
		return id, false
	}

	at := 0
	for _, size := range uuidGroups {
		if _, err := hex.Decode(id[at:], text[:2*size]); err != nil || len(text) > 2*size && text[2*size] != '-' {
			return id, false
		}

		text, at = text[min(len(text), 2*size+1):], at+size
	}

	return id, true
}

func (c *Converter) fitJSON(v Value) Value {
	switch {
	case v.Type == message.TypeJSON:
		return v
	case v.From != nil && v.From.Spelling == message.SpellingExtendedJSON:
		return v.as(message.TypeJSON, v.raw)
	case v.Type == message.TypeUnknown || v.Type == message.TypeText:
		return v.forServer() // it contains the JSON
	case v.Type == message.TypeBool || v.isNumber() && jsontext.IsNumber(v.Text):
		return v.as(message.TypeJSON, v.Text)
	case v.Type == message.TypeOther && v.Element() != nil && v.Element().Type != message.TypeJSON:
		var ok bool // an array with bounds stays a string
		if c.fitted, ok = c.appendArrayAsJSON(c.fitted[:0], v.Text, v.Element().Type); ok {
			return v.as(message.TypeJSON, c.fitted)
		}
	}

	return v.as(message.TypeJSON, v.raw)
}

// fitEnum checks the label, since MySQL would take another letter case, and a number as an index.
// PostgreSQL checks exactly, and may have got new labels meanwhile.
func (c *Converter) fitEnum(v Value, to *message.Column) (Value, error) {
	if len(to.Labels) > 0 && c.Target != message.SystemPostgres && !c.isLabel(v.spelled, to) {
		return Value{}, Unfit(v, to)
	}

	return v.as(message.TypeEnum, v.spelled), nil
}

func (c *Converter) isLabel(text []byte, to *message.Column) bool {
	return slices.ContainsFunc(to.Labels, func(label string) bool {
		return label == string(text) || c.Target == message.SystemMySQL && isListedAs(text, label)
	})
}
