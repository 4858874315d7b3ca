package colconv

import (
	"math"

	"github.com/mqbridge/mqb/message"
)

// The first release left most rounding to the servers. Its routes must keep their results, since another
// value in a key would give a row a second copy.

// fitFirstMoment converts a moment with HasFirstRounding.
func (c *Converter) fitFirstMoment(v Value, at Moment, typ message.Type, to *message.Column) (Value, error) {
	if to.Type == message.TypeDate {
		return c.fitFirstDate(v, at, to)
	}

	if at.isFiner || fractionDigits(at.Nanosecond) > microDigits {
		at = c.withFinestDigits(v, at)
	}

	switch {
	case fractionDigits(at.Nanosecond) <= to.Scale:
	case c.Target == message.SystemClickHouse:
		at.Nanosecond -= at.Nanosecond % int(math.Pow10(nanoDigits-to.Scale))
	case c.Target == message.SystemPostgres:
		const epochYear = 2000 // ties move away from its start
		if at.Year < epochYear {
			at.Nanosecond--
		}

		at = at.rounded(to.Scale)
	}

	return c.spellMoment(v, at, typ, to)
}

func (c *Converter) fitFirstDate(v Value, at Moment, to *message.Column) (Value, error) {
	if c.Target == message.SystemClickHouse && at.HasClock() {
		return Value{}, Inexact(v, to)
	}

	if c.Target == message.SystemMySQL {
		// MySQL rounds 23:59:59.5 to the next day, and MariaDB doesn't.
		if at = at.inUTC(); at.Hour == 23 && at.Minute == 59 && at.Second == 59 && at.Nanosecond > 0 {
			return c.spellMoment(v, c.withFinestDigits(v, at), message.TypeTimestamp, to)
		}
	}

	return c.spellMoment(v, at, message.TypeDate, to)
}

// needsExactInteger reports whether HasFirstRounding refuses to round a value for a column of integers.
func (c *Converter) needsExactInteger(v Value, to *message.Column) bool {
	if !c.HasFirstRounding || to.Type != message.TypeInt {
		return false
	}

	if c.Target == message.SystemMySQL || c.Target == message.SystemSQLite { // these round a string
		return !v.isText() && v.raw[0] != '"' && to.Native != mysqlBoolean
	}

	return true
}
