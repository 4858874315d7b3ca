package avro

import (
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
	"github.com/mqbridge/mqb/message"
)

var (
	unitTypes = map[string]message.Type{
		"time": message.TypeTime, "timestamp": message.TypeInstant, "local-timestamp": message.TypeTimestamp,
		"duration": message.TypeInterval, "arrow.duration": message.TypeInterval,
	}
	unitTicks = map[string]time.Duration{"seconds": time.Second, "millis": time.Millisecond, "micros": time.Microsecond, "nanos": time.Nanosecond}
)

// unitOf returns what a number counts, by a logicalType, a connect.name or a type of Spark.
func unitOf(name string) message.Unit {
	dash := strings.LastIndexByte(name, '-')
	counted, tick := unitTypes[name[:max(dash, 0)]], unitTicks[name[dash+1:]]

	switch {
	case name == "date":
		return message.Unit{Type: message.TypeDate, Tick: message.TickDay}
	case strings.HasPrefix(name, "interval year"), name == "interval month":
		return message.Unit{Type: message.TypeInterval, Tick: message.TickMonth}
	case strings.HasPrefix(name, "interval "):
		return message.Unit{Type: message.TypeInterval, Tick: time.Microsecond}
	case counted != message.TypeUnknown && tick != 0:
		return message.Unit{Type: counted, Tick: tick}
	case counted != message.TypeUnknown, strings.HasPrefix(name, connect.TimePrefix) && connect.UnitOf(name) == message.Unit{}:
		return message.Unit{Type: message.TypeOther}
	}

	return connect.UnitOf(name)
}

// appendCountedInterval returns nil unless the number of n is a duration that holds a text such as "00:01:30".
func appendCountedInterval(dst []byte, n *node, value fields.Value) []byte {
	span, ok := fields.ParseInterval(value.JSON)
	count, isExact := span.Months, span.Days|span.Seconds|span.Nanos == 0
	if tick := n.column.Unit.Tick; tick != message.TickMonth {
		span.Seconds += span.Days * 24 * 60 * 60 // as Debezium and Spark count
		count, isExact = clockUnits(span, int64(time.Second/tick))
		ok = ok && span.Months == 0
	}

	if !ok || !isExact || n.base != kindLong && (n.base != kindInt || count != int64(int32(count))) {
		return nil
	}

	return binary.AppendVarint(dst, count)
}

var errLegacyCalendar = errors.New("would mean another time in Spark's legacy calendar, which the file has (write to a new file)")

// fromLegacyCalendar converts a date or an instant of a type with a legacyZone.
func (n *node) fromLegacyCalendar(units int64) (int64, error) {
	if n.kind == kindDate {
		return sparkcalendar.Days(units)
	}

	stored := time.Unix(units/n.perSecond, units%n.perSecond).Unix() // rounds down
	seconds, err := n.legacyZone.Seconds(stored)

	return units + (seconds-stored)*n.perSecond, err
}
