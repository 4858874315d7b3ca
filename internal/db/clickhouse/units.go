package clickhouse

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/text/sqllex"
	"github.com/mqbridge/mqb/message"
)

// MisreadPart returns a part of a nested column whose numbers a type would read in another unit, or nil.
// The server gets tuples and maps as the payload has them.
func MisreadPart(from *message.Column, typ string) (part *message.Column) {
	if from == nil || !strings.Contains(typ, "Date") && !strings.Contains(typ, "Time") {
		return nil
	}

	inner, _ := unwrapType(strings.TrimSpace(typ))
	switch base, arguments := splitType(inner); {
	case from.HasUnit() && hasOtherUnit(inner, from.Unit):
		return from
	case from.Nested == nil:
		return MisreadPart(from.Element, arguments)
	case base == "Array":
		return MisreadPart(from.Nested.Element, arguments)
	case base == "Map":
		key, value := cutArgument(arguments)
		part = cmp.Or(MisreadPart(from.Nested.Key, key), MisreadPart(from.Nested.Element, value))
		for i := range from.Nested.Fields {
			part = cmp.Or(part, MisreadPart(&from.Nested.Fields[i], value))
		}
	default:
		for member, rest := cutArgument(arguments); member != "" && part == nil; member, rest = cutArgument(rest) {
			part = misreadMember(from.Nested, strings.TrimSpace(member))
		}
	}

	return part
}

// misreadMember is MisreadPart for a member of a tuple, such as "at DateTime".
func misreadMember(from *message.Nested, member string) *message.Column {
	name, typ := splitMember(member)
	for i := range from.Fields {
		if from.Fields[i].Name == name {
			return MisreadPart(&from.Fields[i], typ)
		}
	}

	return MisreadPart(from.Element, typ)
}

func hasOtherUnit(typ string, unit message.Unit) bool {
	isClock := unit.Type == message.TypeTime || unit.Type == message.TypeInterval

	switch to := DescribeColumn("", typ); to.Type {
	case message.TypeDate:
		return isClock || unit.Tick != message.TickDay
	case message.TypeInstant, message.TypeTime:
		return isClock != (to.Type == message.TypeTime) || unit.Tick*time.Duration(math.Pow10(to.Scale)) != time.Second
	}

	return false
}

// cutArgument cuts at the first comma outside of parentheses and quotes.
func cutArgument(arguments string) (first, rest string) {
	first, rest = sqllex.ClickHouse.Cut(arguments, ",")
	return first, strings.TrimPrefix(rest, ",")
}
