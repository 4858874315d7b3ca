package capture

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/big"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// guessMiddle returns a value that probably lies halfway between two others, and otherwise nearer to the last one. It
// returns "" if it has no guess. All are like a binlog.Row.SortValue.
func (c *Column) guessMiddle(first, last string) string {
	first, _ = Unquote(first)
	last, isString := Unquote(last)
	switch {
	case c.Alias == "uuid":
		return middleUUID(first, last)
	case c.IsDate():
		return middleTime(first, last)
	case !c.IsString():
		return middleNumber(first, last, 10)
	case c.Charset == nil:
		a, _ := base64.StdEncoding.DecodeString(first)
		b, _ := base64.StdEncoding.DecodeString(last)
		return `"` + base64.StdEncoding.EncodeToString(middlePrefix(a, b, false)) + `"`
	}

	a, b := []byte(first), []byte(last)
	if !isString {
		a, _ = hex.DecodeString(strings.Trim(first, "x'"))
		b, _ = hex.DecodeString(strings.Trim(last, "x'"))
	}

	// The server refuses half a character.
	middle := middlePrefix(a, b, true)
	if c.CharsetName != "latin1" && c.CharsetName != "ascii" && (!isString || !utf8.Valid(middle)) {
		return ""
	}

	return fmt.Sprintf("x'%x'", middle)
}

// middleNumber ignores fractions.
func middleNumber(first, last string, base int) string {
	first, _, _ = strings.Cut(first, ".")
	last, _, _ = strings.Cut(last, ".")
	a, isFirstValid := new(big.Int).SetString(first, base)
	b, isLastValid := new(big.Int).SetString(last, base)
	if !isFirstValid || !isLastValid {
		return ""
	}

	return b.Add(b, a.Quo(a.Sub(a, b), big.NewInt(2))).Text(base)
}

// middleUUID treats each group by itself, since MariaDB sorts some versions by their last group first.
func middleUUID(first, last string) string {
	a, b := strings.Split(first, "-"), strings.Split(last, "-")
	for i := range min(len(a), len(b)) {
		b[i] = fmt.Sprintf("%0*s", len(b[i]), middleNumber(a[i], b[i], 16))
	}

	return strings.Join(b, "-")
}

func middleTime(first, last string) string {
	layout, unit := time.DateTime, int64(1)
	if len(last) == len(time.DateOnly) {
		layout, unit = time.DateOnly, 24*60*60
	}

	a, firstErr := time.Parse(layout, first)
	b, lastErr := time.Parse(layout, last)
	if firstErr != nil || lastErr != nil {
		return ""
	}

	return time.Unix(b.Unix()+(a.Unix()-b.Unix())/unit/2*unit, 0).UTC().Format(layout)
}

// middlePrefix cuts last after the first byte that differs, and moves that byte halfway. All collations agree
// only on the order within digits, and mostly within the letters of one case.
func middlePrefix(first, last []byte, isText bool) []byte {
	for i, b := range last {
		if i == len(first) {
			return last[:i+1]
		}

		a := first[i]
		if a == b {
			continue
		}

		areBoth := func(is func(rune) bool) bool { return max(a, b) < utf8.RuneSelf && is(rune(a)) && is(rune(b)) }
		if !isText || areBoth(unicode.IsDigit) || areBoth(unicode.IsLower) || areBoth(unicode.IsUpper) {
			b += byte((int(a) - int(b)) / 2)
		}

		return append(last[:i:i], b)
	}

	return last
}
