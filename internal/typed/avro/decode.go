package avro

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/spell"
)

// decoder converts binary values to JSON.
type decoder struct {
	cursor
	maxBytes   int
	maxLength  int // of dst
	emptyItems int64
	// offsets is a stack with the starts of the fields of all open resolved records.
	offsets []int
	// field is the index of the field that was begun last, or -1. jsonNulls has those of the outermost record
	// whose null is the JSON value.
	field     int
	jsonNulls []int
	notes     *branchNotes // nil if nobody needs them
}

// decode appends at most maxBytes of JSON for the value at the start of data, and returns the value's size.
func (d *decoder) decode(dst, data []byte, plan *node, maxBytes int) (_ []byte, size int, _ error) {
	*d = decoder{
		cursor: cursor{data: data}, maxBytes: maxBytes, maxLength: len(dst) + min(maxBytes, math.MaxInt-len(dst)),
		offsets: d.offsets[:0], jsonNulls: d.jsonNulls[:0], field: -1, notes: d.notes,
	}
	if d.notes != nil {
		d.notes.reset()
	}

	out := d.appendValue(dst, plan)
	if d.hasFailed(len(out)) {
		out = dst
	}

	d.data = nil

	return out, d.at, d.err
}

// hasFailed checks the length of the output, and reports whether there is any error.
func (d *decoder) hasFailed(length int) bool {
	if length > d.maxLength {
		d.failTooLarge()
	}

	return d.err != nil
}

func (d *decoder) failTooLarge() {
	d.fail(fmt.Errorf("the record is larger than %d bytes as JSON", d.maxBytes))
}

func (d *decoder) appendValue(dst []byte, n *node) []byte {
	if n.kind == kindUnion {
		index, ok := d.readIndex(n, len(n.branches))
		if !ok {
			return dst
		}

		if n.notedBranches != nil {
			n = n.notedBranches[index]
		} else {
			n = n.branches[index]
		}
	}

	switch n.kind {
	case kindNull:
		return append(dst, "null"...)
	case kindBoolean:
		return d.appendBoolean(dst)
	case kindInt, kindLong:
		return strconv.AppendInt(dst, d.readInteger(n.base), 10)
	case kindFloat:
		return spell.Float32(dst, math.Float32frombits(d.readUint32()))
	case kindDouble:
		return spell.Float64(dst, d.readDouble())
	case kindString:
		return d.appendText(dst, d.readBytes())
	case kindBytes, kindFixed:
		if data := d.readContent(n); !d.hasFailed(len(dst) + len(data)/3*4) {
			return spell.Base64(dst, data)
		}
	case kindEnum:
		return d.appendSymbol(dst, n)
	case kindRecord, kindResolvedRecord, kindArray, kindMap:
		return d.appendNested(dst, n)
	case kindDecimal, kindBigDecimal, kindVariableDecimal:
		return d.appendDecimal(dst, n)
	case kindUUID:
		if id := d.readFixed(uuidBytes); id != nil {
			return spell.UUID(dst, [uuidBytes]byte(id))
		}
	case kindDate, kindTime, kindTimestamp, kindInstant:
		units := d.readInteger(n.base)
		if n.legacyZone != nil {
			var err error
			if units, err = n.fromLegacyCalendar(units); err != nil {
				d.fail(err)
			}
		}

		return appendTime(dst, n, units)
	case kindDuration:
		months, days, millis := int64(d.readUint32()), int64(d.readUint32()), int64(d.readUint32())
		return spell.Interval(dst, months, days, millis/1e3, millis%1e3*1e6)
	case kindJSON:
		return d.appendJSON(dst, d.readBytes())
	case kindNoted:
		start := len(dst)
		if dst = d.appendValue(dst, n.element); d.err == nil && d.notes != nil {
			d.notes.add(n, dst[start:])
		}
	case kindPromoted:
		return d.appendPromoted(dst, n)
	case kindMismatch:
		d.fail(n.mismatch)
	}

	return dst
}

func (d *decoder) appendBoolean(dst []byte) []byte {
	data := d.readFixed(1)
	if data == nil {
		return dst
	}

	if data[0] > 1 {
		d.fail(fmt.Errorf("the byte %d is not a boolean (check that the data was written with this schema)", data[0]))
	}

	return strconv.AppendBool(dst, data[0] == 1)
}

func (d *decoder) appendText(dst, text []byte) []byte {
	if fields.TextExceeds(text, d.maxLength-len(dst)) {
		d.failTooLarge()
		return dst
	}

	dst, ok := spell.Text(dst, text)
	if !ok {
		d.fail(fields.ErrNotUTF8)
	}

	return dst
}

// appendJSON keeps other text as a string, since Debezium puts a placeholder into unchanged large values.
func (d *decoder) appendJSON(dst, text []byte) []byte {
	if d.hasFailed(len(dst)+len(text)) || !jsontext.Valid(text) {
		return d.appendText(dst, text)
	}

	if d.depth == 1 && d.field >= 0 && text[jsontext.SkipSpace(text, 0)] == 'n' {
		d.jsonNulls = append(d.jsonNulls, d.field)
	}

	return jsontext.AppendCompact(dst, text)
}

func (r *fileReader) JSONNulls() []int {
	if r.table == nil {
		return nil
	}

	return r.decoder.jsonNulls
}

func (d *decoder) appendSymbol(dst []byte, n *node) []byte {
	index, ok := d.readIndex(n, len(n.symbols))
	if !ok {
		return dst
	}

	if n.symbols[index] == "" {
		d.fail(fmt.Errorf("the reader's schema lacks the symbol %s (add it, or give the enum a default)", n.column.Labels[index]))
	}

	return append(dst, n.symbols[index]...)
}

func (d *decoder) appendDecimal(dst []byte, n *node) []byte {
	if n.base == kindLong {
		return spell.Decimal(dst, d.readLong(), n.column.Scale)
	}

	scale := int64(n.column.Scale)
	if n.kind == kindVariableDecimal {
		scale = d.readLong()
	}

	unscaled := d.readContent(n)
	if n.kind == kindBigDecimal {
		inner := cursor{data: unscaled}
		unscaled, scale = inner.readBytes(), inner.readLong()
		if inner.err != nil || inner.at < len(inner.data) {
			d.fail(errors.New("the bytes are not a big-decimal"))
		}
	}

	dst, err := fields.AppendDecimal(dst, unscaled, scale)
	if err != nil {
		d.fail(err)
	}

	return dst
}

// hasInfinity follows package scalar, except that Debezium also has infinite nanoseconds.
func (n *node) hasInfinity() bool { return n.kind != kindTime && (n.isDebezium || n.perSecond < 1e9) }

func appendTime(dst []byte, n *node, units int64) []byte {
	seconds, nanos := units/n.perSecond, units%n.perSecond*(1e9/n.perSecond)

	switch infinity := n.infinityOf(units); {
	case n.kind == kindTime:
		return spell.Time(dst, seconds, nanos)
	case infinity != "":
		return append(append(append(dst, '"'), infinity...), '"')
	case n.kind == kindDate:
		return spell.Date(dst, units)
	case n.kind == kindTimestamp:
		return spell.Timestamp(dst, seconds, nanos)
	}

	return spell.Instant(dst, seconds, nanos)
}

// appendPromoted reads a number of the writer's base type as the reader's float or double.
func (d *decoder) appendPromoted(dst []byte, n *node) []byte {
	if n.base == kindFloat {
		return spell.Float64(dst, float64(math.Float32frombits(d.readUint32())))
	}

	mantissaBits := 53
	if n.column.Size == 32 {
		mantissaBits = 24
	}

	number := d.readInteger(n.base)
	if size := uint64(max(number, -number)); bits.Len64(size)-bits.TrailingZeros64(size) > mantissaBits {
		d.fail(fmt.Errorf("the reader's %s can't hold %d exactly (read it as a long)", n.column.Native, number))
	}

	return spell.Float64(dst, float64(number))
}

func (d *decoder) appendNested(dst []byte, n *node) []byte {
	if !d.descend() {
		return dst
	}

	switch n.kind {
	case kindRecord:
		dst = append(d.appendFields(append(dst, '{'), n), '}')
	case kindResolvedRecord:
		dst = append(d.appendReaderFields(append(dst, '{'), n), '}')
	case kindArray:
		dst = append(d.appendItems(append(dst, '['), n), ']')
	default:
		dst = append(d.appendEntries(append(dst, '{'), n), '}')
	}

	d.depth--

	return dst
}

func (d *decoder) appendFields(dst []byte, record *node) []byte {
	for i := range record.fields {
		f := &record.fields[i]
		d.field = i
		if dst = append(dst, f.prefix...); d.notes == nil {
			dst = d.appendValue(dst, f.node)
		} else {
			dst = d.appendNotedField(dst, f.node, f.name)
		}

		if d.hasFailed(len(dst)) {
			d.err = fields.InField(f.name, d.err)
			break
		}
	}

	return dst
}

// appendReaderFields finds the writer's fields, and then decodes them in the reader's order.
func (d *decoder) appendReaderFields(dst []byte, record *node) []byte {
	first := len(d.offsets)
	for i := range record.fields {
		d.offsets = append(d.offsets, d.at)
		if d.skip(record.fields[i].node); d.err != nil {
			d.err = fields.InField(record.fields[i].name, d.err)
			return dst
		}
	}

	data, end := d.data, d.at
	for i, f := range record.readerFields {
		d.field = i
		if f.writerIndex < 0 {
			d.data, d.at = f.encodedDefault, 0
		} else {
			d.data, d.at = data, d.offsets[first+f.writerIndex]
		}

		if dst = append(dst, f.prefix...); d.notes == nil {
			dst = d.appendValue(dst, f.plan)
		} else {
			dst = d.appendNotedField(dst, f.plan, f.name)
		}

		if d.hasFailed(len(dst)) {
			d.err = fields.InField(f.name, d.err)
			return dst
		}
	}

	d.data, d.at, d.offsets = data, end, d.offsets[:first]

	return dst
}

func (d *decoder) appendItems(dst []byte, array *node) []byte {
	index, isEmpty := 0, array.element.isEmpty
	for count := d.readBlockCount(isEmpty); count > 0; count = d.readBlockCount(isEmpty) {
		if isEmpty {
			if count > maxEmptyItems-d.emptyItems {
				d.fail(fmt.Errorf("the record has more than %d items that take no bytes", maxEmptyItems))
				break
			}

			d.emptyItems += count
		}

		for range count {
			if index > 0 {
				dst = append(dst, ',')
			}

			if dst = d.appendItem(dst, array.element, index, nil); d.hasFailed(len(dst)) {
				d.err = fields.InElement(index, d.err)
				return dst
			}

			index++
		}
	}

	return dst
}

func (d *decoder) appendEntries(dst []byte, n *node) []byte {
	start := len(dst)
	for count := d.readBlockCount(false); count > 0; count = d.readBlockCount(false) {
		for range count {
			if len(dst) > start {
				dst = append(dst, ',')
			}

			key := d.readBytes()
			if dst = append(d.appendText(dst, key), ':'); d.err != nil {
				return dst
			}

			if dst = d.appendItem(dst, n.element, 0, key); d.hasFailed(len(dst)) {
				d.err = fields.InField(string(key), d.err)
				return dst
			}
		}
	}

	return dst
}
