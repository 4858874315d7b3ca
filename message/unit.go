package message

import "time"

// Unit says which time a whole number stands for. Payloads, texts and columns of numbers have the number
// itself. A column of a time type gets that time, or refuses it. The zero value describes a plain number.
type Unit struct {
	// Type is TypeInterval for a duration, and TypeTime for a count since midnight. TypeDate, TypeTimestamp and
	// TypeInstant count since 1970. TypeOther means something else, such as fiscal quarters, and fits no time type.
	Type Type `json:"type"`
	// Tick is the length of 1: a power of ten up to a second, or whole seconds. A TypeInterval may have TickMonth.
	Tick time.Duration `json:"tick,omitempty"`
}

// The ticks that package time lacks.
const (
	TickDay                 = 24 * time.Hour
	TickMonth time.Duration = -1
)

var tickNames = map[time.Duration]string{
	time.Nanosecond: "nanoseconds", time.Microsecond: "microseconds", time.Millisecond: "milliseconds", time.Second: "seconds",
	TickDay: "days", TickMonth: "months",
}

// String returns words such as "microseconds" or "days since 1970".
func (u Unit) String() string {
	name, ok := tickNames[u.Tick]
	if !ok {
		name = "steps of " + u.Tick.String()
	}

	switch u.Type {
	case TypeInterval:
		return name
	case TypeTime:
		return name + " since midnight"
	case TypeDate, TypeTimestamp, TypeInstant:
		return name + " since 1970"
	}

	return "unknown units"
}

// HasUnit reports whether the column's numbers have a Unit. c may be nil.
func (c *Column) HasUnit() bool { return c != nil && c.Unit.Type != TypeUnknown }
