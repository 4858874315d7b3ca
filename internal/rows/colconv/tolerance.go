package colconv

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/text/timetext"
	"github.com/mqbridge/mqb/message"
)

// Field is the place of a value in an output.
type Field struct {
	Name string
	// IsKey means that the value identifies its row. Rounding could make two rows one.
	IsKey bool
}

// FitField is Fit for the output of a route. Without on_inexact, it also rounds these values, unless they
// are keys, and adds them to c.Rounded:
//
//   - a time with more digits than any column of the system has,
//   - a fraction in a float column,
//   - a number with the noise of binary floats, such as 0.30000000000000004 in numeric(10,2).
//
// Unless on_inexact is fail, it reads a date that has only one reading, such as 03/25/2026.
func (c *Converter) FitField(v Value, to *message.Column, field Field) (Value, error) {
	c.tolerance = tolerance{infersDateOrder: c.OnInexact != "fail", mayRound: c.OnInexact == ""}
	fitted, err := c.Fit(v, to)
	hasRounded := c.tolerance.hasRounded
	c.tolerance = tolerance{}

	if err != nil || !hasRounded {
		return fitted, err
	}

	if field.IsKey {
		return Value{}, fmt.Errorf("has the value %s, which %s can't hold exactly, and rounding a key could merge rows (round it in a step, or set on_inexact: round)",
			v.shown(), typeName(to))
	}

	c.Rounded.Add(field.Name)
	return fitted, nil
}

// tolerance is the state of one call of FitField. The zero value is strict.
type tolerance struct {
	infersDateOrder, mayRound, hasRounded bool
}

// tolerate reports whether a negligible change is allowed, and notes it.
func (c *Converter) tolerate() bool {
	c.tolerance.hasRounded = c.tolerance.mayRound
	return c.tolerance.mayRound
}

// convertPart converts an element or the content of a value, with the tolerance of that value.
func (c *Converter) convertPart(raw []byte, to *message.Column) (Value, error) {
	inner := c.forParts()
	inner.tolerance = c.tolerance
	part, err := inner.Convert(raw, nil, to)
	c.tolerance, inner.tolerance = inner.tolerance, tolerance{}

	return part, err
}

// The digits of a second in microseconds and nanoseconds.
const microDigits, nanoDigits = 6, 9

// tolerateSeconds is tolerate for a time with more than scale digits after the point.
func (c *Converter) tolerateSeconds(scale int) bool {
	finest := nanoDigits
	if c.Target == message.SystemPostgres || c.Target == message.SystemMySQL {
		finest = microDigits
	}

	return scale >= finest && c.tolerate()
}

// withFinestDigits returns what to send for a moment that is too fine for the system. Existing tables have
// such values from the first release, so each must get the same microsecond as there.
func (c *Converter) withFinestDigits(v Value, at Moment) Moment {
	switch {
	case c.Target == message.SystemPostgres: // the server rounds the fraction as a double
		c.digits = append(append(c.digits[:0], '.'), fractionText(v.spelled)...)
		fraction, _ := strconv.ParseFloat(string(c.digits), 64)
		at.Nanosecond = int(math.RoundToEven(fraction*1e6)) * int(time.Microsecond)
		return at.rounded(microDigits) // it may have become a whole second
	case c.Target == message.SystemMySQL && isRFC3339(v.spelled):
		at.Nanosecond -= at.Nanosecond % int(time.Microsecond)
	}

	return at // MySQL rounds it, and MariaDB cuts it
}

// fractionText returns the 25 of a moment such as 31.01.2024 12:00:00,25Z.
func fractionText(moment []byte) []byte {
	_, seconds, _ := bytes.Cut(moment, []byte(":"))
	fraction := seconds[bytes.IndexAny(seconds, ".,")+1:]

	return fraction[:len(fraction)-len(bytes.TrimLeft(fraction, "0123456789"))]
}

// isRFC3339 reports whether a valid moment has a T, and ends with a zone such as Z or +02:00.
func isRFC3339(moment []byte) bool {
	if len(moment) < len("2024-01-31T12:00:00Z") || moment[len("2024-01-31")] != 'T' {
		return false
	}

	sign := moment[len(moment)-len("+02:00")]
	return moment[len(moment)-1] == 'Z' || sign == '+' || sign == '-'
}

const (
	// A float and a double keep each number with this many digits.
	floatDigits, doubleDigits = 6, 15
	// noisyDigits is the least length of a number with noise. People write shorter ones on purpose.
	noisyDigits = 13
	// noiseGap is how many zeros or nines separate a value from its noise. Sums and differences move the
	// noise far to the left: 1000000.1 - 1000000 is 0.09999999997671694.
	noiseGap = 6
	// narrowGap is enough for a number so large that a double has no room for noiseGap.
	narrowGap = 3
)

// tolerateNoise is tolerate for a number with more than scale digits after the point, if these are the
// noise of a binary float.
func (c *Converter) tolerateNoise(text []byte, number decimal, scale int) bool {
	if !c.tolerance.mayRound || len(number.digits) < noisyDigits {
		return false
	}

	float, err := strconv.ParseFloat(string(text), 64)
	if err != nil || !c.printsAs(float, -1, 64, number) && !c.printsAs(float, len(number.digits)-1, 64, number) {
		return false
	}

	return (number.hasGapAfter(scale) || c.isWidenedFloat(float, scale)) && c.tolerate()
}

// hasGapAfter reports whether zeros or nines separate the digits up to scale from the others.
func (d decimal) hasGapAfter(scale int) bool {
	first := d.point + scale
	if first > doubleDigits-narrowGap { // the column keeps the gap, and cuts the noise itself
		if first = doubleDigits - noiseGap; first < d.point {
			return false
		}
	}

	filler := d.digitAt(first)
	for i := first; i < min(first+noiseGap, doubleDigits); i++ {
		if d.digitAt(i) != filler {
			return false
		}
	}

	return filler == '0' || filler == '9'
}

// isWidenedFloat reports whether a double is a float of 32 bits that fits a scale. For example, 19.99
// becomes 19.989999771118164.
func (c *Converter) isWidenedFloat(float float64, scale int) bool {
	if float64(float32(float)) != float {
		return false
	}

	short := c.printFloat(float, -1, 32)
	return short.fraction() <= scale && len(short.digits) <= floatDigits+1
}

// inferDateOrder returns MDY or DMY for a date that has no other reading, or else "".
func (c *Converter) inferDateOrder(v Value, text []byte) string {
	const months = 12
	if !c.tolerance.infersDateOrder || c.HasDateOrder || v.notation().DateOrder != "" {
		return ""
	}

	switch parts, digits, ok := timetext.LeadingNumbers(text); {
	case !ok || digits[0] > 2:
	case parts[0] <= months && parts[1] > months:
		return "MDY"
	case digits[2] == 4 && parts[1] <= months && (parts[0] > months || parts[0] == parts[1]): // 25/03/26 may begin with its year
		return "DMY"
	}

	return ""
}
