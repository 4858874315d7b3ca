package expr

import (
	"math"
	"strconv"
	"strings"
)

// smallNumber is digits / 10^places, with at most 15 digits and 15 places. Different
// small numbers are also different as float64. Calculating with them allocates nothing
// and is ten times faster than a program.
type smallNumber struct {
	digits int64
	places int
}

const maxSmall, maxSmallPlaces = 1e15, 15

var powersOfTen = [maxSmallPlaces + 1]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// parseSmall reads digits with an optional sign and point.
func parseSmall(text string) (n smallNumber, ok bool) {
	if n, ok = scanSmall(text); !ok {
		return n, false
	}

	return n.normalize()
}

// scanSmall is parseSmall that keeps the places as they are written. An integer may have 16 digits.
func scanSmall(text string) (n smallNumber, ok bool) {
	digits := strings.TrimPrefix(text, "-")
	if len(digits) == 0 || len(digits) > maxSmallPlaces+1 {
		return n, false
	}

	point := -1
	for i := range len(digits) {
		switch c := digits[i]; {
		case c >= '0' && c <= '9':
			n.digits = n.digits*10 + int64(c-'0')
		case c == '.' && point < 0 && i > 0 && i+1 < len(digits):
			point = i
		default:
			return n, false
		}
	}

	if point >= 0 {
		n.places = len(digits) - point - 1
	}

	if len(digits) < len(text) {
		n.digits = -n.digits
	}

	return n, true
}

// normalize removes zeros from the end of the fraction. ok is false if the number is
// not small.
func (n smallNumber) normalize() (_ smallNumber, ok bool) {
	for n.places > 0 && n.digits%10 == 0 {
		n.digits /= 10
		n.places--
	}

	return n, n.digits > -maxSmall && n.digits < maxSmall && n.places <= maxSmallPlaces
}

// float divides two floats that are exact, which gives the nearest float.
func (n smallNumber) float() float64 {
	if n.places == 0 {
		return float64(n.digits)
	}

	return float64(n.digits) / float64(powersOfTen[n.places])
}

// appendJSON gives the text of appendDecimal, since the shortest text of the float has the same digits.
func (n smallNumber) appendJSON(dst []byte) []byte {
	size := max(n.digits, -n.digits)
	switch {
	case n.places == 0:
		return strconv.AppendInt(dst, n.digits, 10)
	case n.places > plainPlaces:
		return appendFloat(dst, n.float())
	case n.digits < 0:
		dst = append(dst, '-')
	}

	unit := powersOfTen[n.places]
	dst = strconv.AppendInt(dst, size/unit, 10)

	// The added unit keeps the leading zeros, and becomes the point.
	point := len(dst)
	dst = strconv.AppendInt(dst, unit+size%unit, 10)
	dst[point] = '.'

	return dst
}

// plainPlaces is the most places for which appendFloat never writes an exponent.
const plainPlaces = 6

// In the following calculations, ok is false if the result is not small.

func (n smallNumber) add(other smallNumber) (_ smallNumber, ok bool) {
	v, w, ok := alignPlaces(n, other)
	if !ok {
		return n, false
	}

	return smallNumber{v.digits + w.digits, v.places}.normalize()
}

func (n smallNumber) subtract(other smallNumber) (_ smallNumber, ok bool) {
	return n.add(smallNumber{-other.digits, other.places})
}

func (n smallNumber) multiply(other smallNumber) (_ smallNumber, ok bool) {
	if math.Abs(float64(n.digits)*float64(other.digits)) > math.MaxInt64/2 {
		return n, false
	}

	return smallNumber{n.digits * other.digits, n.places + other.places}.normalize()
}

func (n smallNumber) divide(other smallNumber) (_ smallNumber, ok bool) {
	v, w, ok := alignPlaces(n, other)
	if !ok || w.digits == 0 {
		return n, false
	}

	// The loop ends without a result for 1/3.
	for v.places = 0; v.digits%w.digits != 0; {
		if v, ok = v.withPlaces(v.places + 1); !ok {
			return n, false
		}
	}

	return smallNumber{v.digits / w.digits, v.places}.normalize()
}

// maxQuotientPlaces keeps the 28 places of a program far from those of divideAndCut. The divisor has at most 15
// digits, so at most 15 nines follow the cut, and rounding after them changes nothing before it.
const maxQuotientPlaces = 11

// divideAndCut returns the first places of a quotient, which may have no end.
func (n smallNumber) divideAndCut(other smallNumber, places int) (_ smallNumber, ok bool) {
	v, w, isAligned := alignPlaces(n, other)
	if v, ok = (smallNumber{digits: v.digits}).withPlaces(places); !ok || !isAligned || w.digits == 0 {
		return n, false
	}

	return smallNumber{v.digits / w.digits, places}.normalize()
}

func (n smallNumber) remainder(other smallNumber) (_ smallNumber, ok bool) {
	v, w, ok := alignPlaces(n, other)
	if !ok || w.digits == 0 {
		return n, false
	}

	return smallNumber{v.digits % w.digits, v.places}.normalize()
}

// round rounds halves away from zero.
func (n smallNumber) round(places int) (_ smallNumber, ok bool) {
	if places >= n.places {
		return n, true
	}

	unit := powersOfTen[n.places-places]

	return smallNumber{n.digits/unit + n.digits%unit*2/unit, places}.normalize()
}

// withPlaces appends zeros to the fraction.
func (n smallNumber) withPlaces(places int) (_ smallNumber, ok bool) {
	for ; n.places < places; n.places++ {
		if n.digits *= 10; n.digits <= -maxSmall || n.digits >= maxSmall {
			return n, false
		}
	}

	return n, true
}

// alignPlaces gives two numbers the same number of places.
func alignPlaces(v, w smallNumber) (_, _ smallNumber, ok bool) {
	v, ok = v.withPlaces(w.places)
	w, isAlsoSmall := w.withPlaces(v.places)

	return v, w, ok && isAlsoSmall
}
