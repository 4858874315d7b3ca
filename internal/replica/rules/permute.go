package rules

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

// rounds is that of NIST's FF1, which has the same structure. FF1 itself needs one radix, and a million values.
const rounds = 10

// domain is a set of values, each of which is a pair of numbers below sizes. Each tweak gives it another order.
type domain struct {
	sizes [2]uint64
	tweak uint64
}

// permute returns the next value in a secret order of the domain, which a Feistel network defines. So two values
// never get the same result, and none stays itself unless it is the only one.
func (h *hasher) permute(d domain, value [2]uint64) [2]uint64 {
	for round := range rounds {
		half := round % 2
		value[half] = (value[half] + h.offset(d, round, value[1-half])) % d.sizes[half]
	}

	if value[0] = (value[0] + 1) % d.sizes[0]; value[0] == 0 {
		value[1] = (value[1] + 1) % d.sizes[1]
	}

	for round := rounds - 1; round >= 0; round-- {
		half := round % 2
		value[half] = (value[half] + d.sizes[half] - h.offset(d, round, value[1-half])) % d.sizes[half]
	}

	return value
}

func (h *hasher) offset(d domain, round int, other uint64) uint64 {
	binary.BigEndian.PutUint64(h.block[:], d.tweak)
	binary.BigEndian.PutUint64(h.block[8:], other<<8|uint64(round))
	h.cipher.Encrypt(h.block[:], h.block[:])
	return binary.BigEndian.Uint64(h.block[:]) % d.sizes[round%2]
}

// integerBits are the sizes of all types of integers, without their signs.
var integerBits = []int{7, 8, 15, 16, 23, 24, 31, 32, 63, 64}

// appendInteger appends a number that fits exactly the same types.
func (h *hasher) appendInteger(dst, text []byte) ([]byte, error) {
	digits, isNegative := bytes.CutPrefix(text, []byte("-"))
	number, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		return dst, errWrongType
	}

	var sign, first uint64
	if isNegative && number > 0 { // -128 fits where 127 does
		dst, sign = append(dst, '-'), 1
	}

	band, _ := slices.BinarySearch(integerBits, bits.Len64(number-sign))
	if band > 0 {
		first = 1 << integerBits[band-1]
	}

	count := uint64(1)<<integerBits[band] - first
	low := uint64(1) << (bits.Len64(count) / 2) // it divides the count of each band
	index := number - sign - first
	next := h.permute(domain{[2]uint64{low, count / low}, uint64(band)<<1 | sign}, [2]uint64{index % low, index / low})

	return strconv.AppendUint(dst, next[1]*low+next[0]+first+sign, 10), nil
}

// classOf returns the characters that can take the place of one in a code. count is 0 if no code has it.
func classOf(char byte) (first byte, count uint64) {
	switch {
	case '0' <= char && char <= '9':
		return '0', 10
	case 'a' <= char && char <= 'z':
		return 'a', 26
	case 'A' <= char && char <= 'Z':
		return 'A', 26
	case strings.IndexByte(" -_+./()", char) >= 0:
		return char, 1
	}

	return 0, 0
}

// isCode reports whether a text is like those in narrow columns, such as a postal code or a phone number.
func isCode(text []byte) bool {
	return len(text) < textLength && !slices.ContainsFunc(text, func(char byte) bool {
		_, count := classOf(char)
		return count == 0
	})
}

// appendCode replaces each digit by a digit, and each letter by a letter. Codes that differ only in case still do.
func (h *hasher) appendCode(dst, code []byte) []byte {
	var value [2]uint64
	d, start, half := domain{sizes: [2]uint64{1, 1}}, len(dst), 0

	for _, char := range code {
		first, count := classOf(char)
		if dst = append(dst, first|('a'-'A')); count > 1 {
			value[half], d.sizes[half] = value[half]*count+uint64(char-first), d.sizes[half]*count
			half = 1 - half
		}
	}

	d.tweak = binary.BigEndian.Uint64(h.sum(forShape, bytes.TrimRight(dst[start:], " ")))
	value = h.permute(d, value)

	for i, char := range slices.Backward(code) {
		first, count := classOf(char)
		if dst[start+i] = first; count > 1 {
			half = 1 - half
			dst[start+i], value[half] = first+byte(value[half]%count), value[half]/count
		}
	}

	return dst
}
