package edit

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ncruces/go-strftime"
)

// dateFormat is iso, a unit since 1970, or a pattern in the style of strftime.
type dateFormat struct {
	isISO, isEpoch bool
	digits         int // of a second: those of the unit, or 9 if the pattern asks for them
	items          []dateItem
	letters        string // of all items
	decimalMark    string // replaces the point of %.f when a date is read
}

// dateItem is a directive such as %-d, or other text.
type dateItem struct {
	text   string
	letter byte // 0 for other text
	number int  // the index of a directive without a flag in paddedLetters, or -1
}

var (
	epochDigits     = map[string]int{"unix": 0, "unix_ms": 3, "unix_us": microDigits, "unix_ns": nanoDigits}
	dateItemPattern = regexp.MustCompile(`(?s)%(?:\.?[369]?f|:z|-?.?)|[^%]+`)
	dateShorthands  = strings.NewReplacer("%%", "%%", "%F", "%Y-%m-%d", "%T", "%H:%M:%S", "%R", "%H:%M", "%D", "%m/%d/%y")
)

const (
	parsedLetters    = "YymdejHIMSfpbBaAz"
	formattedLetters = parsedLetters + "ZGVu"
	// paddedLetters are the common ones. They are written without package strftime, which parses its format each time.
	paddedLetters = "YmdHMS"
)

func compileDateFormat(text, letters string) (f dateFormat, err error) {
	f.digits, f.isEpoch = epochDigits[text]
	if f.isISO = text == "iso"; f.isISO || f.isEpoch {
		return f, nil
	}

	for _, item := range dateItemPattern.FindAllString(dateShorthands.Replace(text), -1) {
		switch letter := item[len(item)-1]; {
		case item == "%%", item[0] != '%':
			f.items = append(f.items, dateItem{text: strings.TrimPrefix(item, "%"), number: -1})
		case strings.IndexByte(letters, letter) < 0:
			return f, fmt.Errorf("%s is not supported (use %%%s)", item, strings.Join(strings.Split(letters, ""), " %"))
		default:
			f.items, f.letters = append(f.items, dateItem{item, letter, strings.IndexByte(paddedLetters, item[1])}), f.letters+string(letter)
		}
	}

	if f.letters == "" {
		return f, fmt.Errorf("%q is not a format (use iso, unix, unix_ms, unix_us, unix_ns, or a pattern such as %%d.%%m.%%Y %%H:%%M)", text)
	}

	if strings.Contains(text, "9f") {
		f.digits = nanoDigits
	}

	return f, nil
}

func (f *dateFormat) has(letters string) bool { return strings.ContainsAny(f.letters, letters) }

func (f *dateFormat) lacksYear() bool { return f.letters != "" && !f.has("Yy") }

// isAbsolute reports whether the format can tell the offset from UTC.
func (f *dateFormat) isAbsolute() bool { return f.isISO || f.isEpoch || f.has("zZ") }

// appendText appends a time in a format that isn't a unit.
func (f *dateFormat) appendText(dst []byte, t time.Time) []byte {
	if f.isISO {
		return t.AppendFormat(dst, time.RFC3339Nano)
	}

	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	numbers := [len(paddedLetters)]int{year, int(month), day, hour, minute, second}

	for i := range f.items {
		switch item := &f.items[i]; {
		case item.letter == 0 && len(item.text) == 1:
			dst = append(dst, item.text[0])
		case item.letter == 0:
			dst = append(dst, item.text...)
		case item.number > 0:
			dst = appendPair(dst, numbers[item.number])
		case item.number == 0 && year >= 0 && year <= 9999:
			dst = appendPair(appendPair(dst, year/100), year%100)
		case item.letter == 'f':
			dst = appendFraction(dst, t, item.text)
		case item.letter == 'e': // %-e has always been padded too
			dst = strftime.AppendFormat(dst, "%e", t)
		default:
			dst = strftime.AppendFormat(dst, item.text, t)
		}
	}

	return dst
}

func appendPair(dst []byte, number int) []byte {
	return append(dst, '0'+byte(number)/10, '0'+byte(number)%10)
}

// appendFraction writes %f and its variants as expressions do.
func appendFraction(dst []byte, t time.Time, directive string) []byte {
	var buffer [1 + nanoDigits]byte
	fraction := t.AppendFormat(buffer[:0], ".000000000")
	if digits := directive[len(directive)-2] - '0'; digits <= nanoDigits {
		fraction = fraction[:1+digits]
	}

	for directive == "%.f" && bytes.HasSuffix(fraction, []byte("000")) {
		fraction = fraction[:len(fraction)-3]
	}

	if directive[1] != '.' || len(fraction) == 1 {
		fraction = fraction[1:]
	}

	return append(dst, fraction...)
}

// appendEpoch appends the whole units since 1970. It returns false if they need more than 64 bits.
func (f *dateFormat) appendEpoch(dst []byte, t time.Time) (_ []byte, ok bool) {
	unit := powerOfTen(nanoDigits - f.digits)
	perSecond := powerOfTen(f.digits)
	number := t.Unix()*perSecond + int64(t.Nanosecond())/unit

	return strconv.AppendInt(dst, number, 10), time.Unix(number/perSecond, number%perSecond*unit).Unix() == t.Unix()
}

func powerOfTen(exponent int) int64 {
	return [...]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}[exponent]
}
