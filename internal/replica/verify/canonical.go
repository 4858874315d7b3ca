package verify

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// rule says how the values of a column are compared.
type rule struct {
	to *message.Column
	// isSameType means that the target must have exactly the source's value. isVerbatim means that both sides
	// also have their system's own form of it, so the bytes can be compared.
	isSameType, isVerbatim bool
}

func newRule(from, to *db.Table, column int) rule {
	source, target := &from.Columns[column].Column, &to.Columns[column].Column
	isSameType := from.System == to.System && source.Type == target.Type && source.Native == target.Native
	return rule{to: target, isSameType: isSameType, isVerbatim: isSameType && from.Spell != nil && to.Spell != nil}
}

// canonicalizer removes from a value what its column in the target doesn't keep, such as the last 0 of 1.50.
// It allocates nothing once its buffers have grown.
type canonicalizer struct {
	// converter is not the one of the whole value, whose text it would overwrite.
	converter     colconv.Converter
	elements      *canonicalizer
	text, printed []byte
	members       []member
}

// append takes a value that was read from a column of the target, or fitted to it.
func (c *canonicalizer) append(dst []byte, value colconv.Value, to *message.Column, isSameType bool) []byte {
	if value.IsNull() {
		return append(dst, tagNull)
	}

	dst = append(dst, tagValue)
	text, typ := value.Text, cmp.Or(to.Type, value.Type)
	if value.Type == message.TypeBool { // SQLite stores it as a number in any column
		if text[0] == 't' {
			return appendNumber(dst, []byte("1"))
		}

		return appendNumber(dst, []byte("0"))
	}

	switch typ {
	case message.TypeInt, message.TypeDecimal:
		return appendNumber(dst, text)
	case message.TypeFloat:
		if to.Type == message.TypeUnknown {
			return appendNumber(dst, text)
		}

		return appendFloat(dst, text, to.Size, isSameType)
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		return c.appendMoment(dst, value, to)
	case message.TypeTime, message.TypeInterval:
		if bytes.IndexByte(text, '.') >= 0 {
			text = bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
		}
	case message.TypeUUID:
		if id, ok := colconv.ParseUUID(text); ok {
			return append(dst, id[:]...)
		}
	case message.TypeText:
		if to.Padded {
			text = bytes.TrimRight(text, " ")
		}
	case message.TypeBytes:
		if to.Padded {
			text = bytes.TrimRight(text, "\x00")
		}
	case message.TypeJSON:
		if text = bytes.TrimSpace(text); c.normalizesJSON(to) && jsontext.Valid(text) {
			return binary.LittleEndian.AppendUint64(dst, c.hashJSON(text, isSameType))
		}
	case message.TypeArray:
		if value.Type == message.TypeArray && to.Element != nil {
			return c.appendArray(dst, text, value.Element(), to.Element)
		}
	}

	return append(dst, text...)
}

// appendNumber appends 1.50, 01.5 and 15e-1 in the same way. Other texts, such as NaN, stay as they are.
func appendNumber(dst, text []byte) []byte {
	start := len(dst)
	rest, isNegative := bytes.CutPrefix(text, []byte("-"))
	exponent, hasPoint, hasDigit := 0, false, false
	for i, char := range rest {
		if char|0x20 == 'e' {
			written, err := strconv.Atoi(string(rest[i+1:]))
			exponent, hasDigit = exponent+written, hasDigit && err == nil
			break
		}

		switch {
		case char == '.' && !hasPoint:
			hasPoint = true
			continue
		case char < '0' || char > '9':
			return append(dst[:start], text...)
		case char != '0' || len(dst) > start:
			dst = append(dst, char)
		}

		if hasDigit = true; hasPoint {
			exponent--
		}
	}

	switch {
	case !hasDigit:
		return append(dst[:start], text...)
	case len(dst) == start:
		return append(dst, '0')
	}

	for dst[len(dst)-1] == '0' {
		dst, exponent = dst[:len(dst)-1], exponent+1
	}

	if isNegative {
		dst = append(dst, '-')
	}

	return strconv.AppendInt(append(dst, 'e'), int64(exponent), 10)
}

func appendFloat(dst, text []byte, bits int, isSameType bool) []byte {
	number, err := strconv.ParseFloat(string(text), cmp.Or(bits, 64))
	switch {
	case err != nil:
		return append(dst, text...)
	case number == 0 && !isSameType: // not every system keeps the sign of zero
		number = 0
	}

	return binary.LittleEndian.AppendUint64(dst, math.Float64bits(number))
}

func (c *canonicalizer) appendMoment(dst []byte, value colconv.Value, to *message.Column) []byte {
	if value.Type == message.TypeText { // SQLite gets the text as it is, and the target's side has parsed it
		c.text = jsontext.AppendString(c.text[:0], value.Text)
		if read, err := c.converter.Read(c.text, to); err == nil {
			value = read
		}
	}

	at, ok := value.Moment()
	if !ok {
		return append(dst, value.Text...)
	}

	for _, part := range [...]int{at.Year, at.Month, at.Day, at.Hour, at.Minute, at.Second, at.Nanosecond} {
		dst = binary.AppendVarint(dst, int64(part))
	}

	return dst
}

func (c *canonicalizer) appendArray(dst, array []byte, from, to *message.Column) []byte {
	if c.elements == nil {
		c.elements = &canonicalizer{converter: colconv.Converter{Settings: c.converter.Settings, Target: c.converter.Target}}
	}

	dst = append(dst, '[')
	for elements, _ := jsontext.NewElements(array); elements.Next(); {
		start := len(dst)
		if elements.Value[0] == '[' && to.Type != message.TypeJSON {
			dst = c.appendArray(dst, elements.Value, from, to)
		} else if value, err := c.converter.Convert(elements.Value, from, to); err == nil {
			dst = c.elements.append(dst, value, to, false)
		} else {
			dst = append(append(dst, tagUnreadable), elements.Value...)
		}

		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(dst)-start))
	}

	return dst
}

// normalizesJSON reports whether a column forgets spaces and the order of members. PostgreSQL's json and
// MariaDB's, which is a longtext, keep the text.
func (c *canonicalizer) normalizesJSON(to *message.Column) bool {
	switch c.converter.Target {
	case message.SystemPostgres:
		return to.Native != "json"
	case message.SystemMySQL:
		return to.Native == "json"
	}

	return c.converter.Target == message.SystemClickHouse
}

// member has the hashes of a member of an object.
type member struct{ name, value uint64 }

// hashJSON takes valid JSON without space around it.
func (c *canonicalizer) hashJSON(text []byte, isSameType bool) uint64 {
	switch first := text[0]; {
	case first == '{':
		return c.hashObject(text, isSameType)
	case first == '[':
		hash := uint64('[')
		for elements, _ := jsontext.NewElements(text); elements.Next(); {
			hash = hashPair(hash, c.hashJSON(elements.Value, isSameType))
		}

		return hash
	case first == '"':
		return c.hashString(text[1 : len(text)-1])
	case first > '9', isSameType && c.converter.Target != message.SystemMySQL: // MySQL reads its own 12.50 back as 12.5
		return xxh3.Hash(text)
	}

	if c.converter.Target == message.SystemMySQL && !isSameType && !jsontext.IsWhole(text) { // it stores a double
		if number, err := strconv.ParseFloat(string(text), 64); err == nil {
			c.printed = strconv.AppendFloat(c.printed[:0], number, 'e', -1, 64)
			text = c.printed
		}
	}

	c.text = appendNumber(c.text[:0], text)
	return xxh3.Hash(c.text)
}

func (c *canonicalizer) hashString(escaped []byte) uint64 {
	c.text = jsontext.AppendUnescaped(append(c.text[:0], '"'), escaped)
	return xxh3.Hash(c.text)
}

// hashObject keeps the last of several members with one name, as the servers do.
func (c *canonicalizer) hashObject(text []byte, isSameType bool) uint64 {
	start := len(c.members)
	for members, _ := jsontext.NewMembers(text); members.Next(); {
		next := member{name: c.hashString(members.Name), value: c.hashJSON(members.Value, isSameType)}
		c.members = append(c.members, next)
	}

	own := c.members[start:]
	slices.SortStableFunc(own, func(a, b member) int { return cmp.Compare(a.name, b.name) })

	hash := uint64('{')
	for i, next := range own {
		if i == len(own)-1 || own[i+1].name != next.name {
			hash = hashPair(hashPair(hash, next.name), next.value)
		}
	}

	c.members = c.members[:start]
	return hash
}

func hashPair(first, second uint64) uint64 {
	var pair [16]byte
	binary.LittleEndian.PutUint64(pair[:], first)
	binary.LittleEndian.PutUint64(pair[8:], second)
	return xxh3.Hash(pair[:])
}
