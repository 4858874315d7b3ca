package jsontext

import (
	"math"
	"strconv"
)

// AppendHugeUint appends digits as a number if only a uint64 holds them, and reports whether it has. MySQL's driver
// returns such a BIGINT UNSIGNED as bytes, with the zeros of ZEROFILL.
func AppendHugeUint(dst, digits []byte) ([]byte, bool) {
	number, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil || number <= math.MaxInt64 {
		return dst, false
	}

	return strconv.AppendUint(dst, number, 10), true
}
