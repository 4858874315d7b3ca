package colconv

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/message"
)

// maxCountedSeconds is about 100,000 years. Some sources write larger numbers for infinity.
const maxCountedSeconds = 100_000 * 365 * 24 * 60 * 60

func isMomentType(typ message.Type) bool {
	return typ == message.TypeDate || typ == message.TypeTimestamp || typ == message.TypeInstant
}

func isClockType(typ message.Type) bool {
	return typ == message.TypeTime || typ == message.TypeInterval
}

// isZonedTime reports whether a column has PostgreSQL's timetz.
func isZonedTime(column *message.Column) bool {
	return column.Type == message.TypeOther && strings.HasSuffix(column.Native, " with time zone")
}

// IsZonedInt96 reports whether a column has Parquet's INT96 as instants, as Spark writes them. Releases up to
// 93ac0d1 read these without a zone, and their outputs must continue. column may be nil.
func IsZonedInt96(column *message.Column) bool {
	return column != nil && column.Type == message.TypeInstant && column.Native == "INT96"
}

// applyUnit turns a number with a unit into what it stands for, if the column would read it as a time.
func (c *Converter) applyUnit(v Value, to *message.Column) (Value, error) {
	unit, wanted := v.From.Unit, to.Type
	switch {
	case unit == to.Unit:
		return v, nil
	case to.HasUnit():
		wanted = to.Unit.Type
	case isZonedTime(to):
		wanted = message.TypeTime
	case !isMomentType(wanted) && !isClockType(wanted):
		return v, nil
	}

	count, err := strconv.ParseInt(string(bytes.TrimSuffix(v.Text, []byte(".0"))), 10, 64)
	ok := err == nil && (isMomentType(unit.Type) && isMomentType(wanted) || isClockType(unit.Type) && isClockType(wanted))
	typ := unit.Type

	switch {
	case !ok:
	case to.HasUnit():
		count, ok = rescale(count, unit.Tick, to.Unit.Tick)
		c.counted, typ = strconv.AppendInt(c.counted[:0], count, 10), message.TypeInt
	case unit.Tick == message.TickMonth:
		c.counted, ok = append(strconv.AppendInt(c.counted[:0], count, 10), " mons"...), wanted == message.TypeInterval
	default:
		c.counted, ok = appendCounted(c.counted[:0], count, unit)
	}

	if !ok {
		return Value{}, v.refuse("change the column's type, or convert the number in a step", "which counts %s (%s) and doesn't fit %s", unit, typeName(v.From), typeName(to))
	}

	v.spelled = c.counted

	return v.as(typ, c.counted), nil
}

// rescale converts a count to another tick, exactly or not at all.
func rescale(count int64, from, to time.Duration) (_ int64, ok bool) {
	if from <= 0 || to <= 0 {
		return 0, false
	}

	if from < to {
		divisor := int64(to / from)
		return count / divisor, count%divisor == 0 && to%from == 0
	}

	factor := int64(from / to)

	return count * factor, count*factor/factor == count && from%to == 0
}

// appendCounted appends the Value.Text of the time that a number stands for.
func appendCounted(dst []byte, count int64, unit message.Unit) (_ []byte, ok bool) {
	var fraction int64
	if 0 < unit.Tick && unit.Tick < time.Second {
		fraction = count % int64(time.Second/unit.Tick)
	}

	nanos := fraction * int64(unit.Tick)
	seconds, ok := rescale(count-fraction, unit.Tick, time.Second)

	switch {
	case !ok:
		return dst, false
	case isMomentType(unit.Type):
		at := momentOf(time.Unix(seconds, nanos).UTC())
		return at.append(dst, unit.Type != message.TypeDate || at.HasClock()), -maxCountedSeconds < seconds && seconds < maxCountedSeconds
	case count < 0:
		dst, seconds, nanos = append(dst, '-'), -seconds, -nanos
	}

	clock := Moment{Hour: int(seconds / 3600), Minute: int(seconds / 60 % 60), Second: int(seconds % 60), Nanosecond: int(nanos)}

	return clock.appendClock(dst), seconds >= 0 && int64(clock.Hour) == seconds/3600
}

// countedElement returns the innermost element of a list of lists if it has a unit, or else nil.
func countedElement(column *message.Column) *message.Column {
	switch {
	case column == nil || column.HasUnit():
		return column
	case column.Nested != nil && column.Nested.Kind == message.NestedList:
		return countedElement(column.Nested.Element)
	}

	return countedElement(column.Element)
}
