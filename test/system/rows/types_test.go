//go:build servers

package rows_test

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// product is a set of database products.
type product int

const (
	postgres product = 1 << iota
	mysql
	mariaDB
	sqlite
	mongoDB
	clickHouse
)

// limit is a reason why some products may refuse a value of another product. All other refusals fail the test.
// TestEachValueArrivesOrIsRefusedByName pins the refusals in docs/reference/generated/types.md.
type limit struct {
	what      string
	refusedBy product
}

var (
	notFinite      = &limit{"`NaN` and infinite numbers", mysql | mariaDB | sqlite | clickHouse}
	manyDigits     = &limit{"numbers with more digits than the target's decimals have", mysql | mariaDB | mongoDB | clickHouse}
	longJSONNumber = &limit{"numbers in JSON that a float would round", mysql | mongoDB}
	nulCharacter   = &limit{"text with a NUL character", postgres | sqlite}
	invalidText    = &limit{"text that isn't UTF-8", postgres | mysql | mariaDB | sqlite | mongoDB}
	microseconds   = &limit{"times finer than a millisecond", mongoDB}
	nanoseconds    = &limit{"times finer than a microsecond", postgres | mysql | mariaDB | mongoDB}
	distantYear    = &limit{"years before 1900 or after 2299", clickHouse}
	extremeYear    = &limit{"years before 1 or after 9999, and `infinity`", mysql | mariaDB | mongoDB | clickHouse}
	zeroDate       = &limit{"dates such as `0000-00-00`", postgres | mongoDB | clickHouse}
	arrayBounds    = &limit{"arrays whose first index isn't 1", mysql | mariaDB | sqlite | mongoDB | clickHouse}
	otherType      = &limit{"values of another type than their column", postgres | mysql | mariaDB | mongoDB | clickHouse}
)

// columnType is a type of one product, with the values to try.
type columnType struct {
	name    string
	samples []sample
	// random returns the text of a value that all products take. It may be nil.
	random func(*rand.Rand) string
	// format makes a literal of a text. Without it, the literal is a string.
	format   string
	canBeKey bool
	// keyPrefix is the length of an index on a type that MySQL can't index as a whole.
	keyPrefix int
	// refusesNull is for types without NULL, such as ClickHouse's arrays.
	refusesNull bool
	// inClickHouse is the column that the test creates for it there.
	inClickHouse string
}

// sample is a value to insert. The zero value is NULL.
type sample struct {
	text      string
	isPresent bool
	limit     *limit
}

func newType(name string, texts ...string) *columnType {
	return (&columnType{name: name, inClickHouse: "String"}).with(nil, texts...)
}

// with adds values that exceed a limit.
func (c *columnType) with(exceeded *limit, texts ...string) *columnType {
	for _, text := range texts {
		c.samples = append(c.samples, sample{text, true, exceeded})
	}

	return c
}

func (c *columnType) key() *columnType             { c.canBeKey = true; return c }
func (c *columnType) prefixKey() *columnType       { c.keyPrefix = 30; return c.key() }
func (c *columnType) notNull() *columnType         { c.refusesNull = true; return c }
func (c *columnType) as(format string) *columnType { c.format = format; return c }
func (c *columnType) bare() *columnType            { return c.as("%s") }
func (c *columnType) into(clickHouseType string) *columnType {
	c.inClickHouse = clickHouseType
	return c
}
func (c *columnType) or(draw func(*rand.Rand) string) *columnType { c.random = draw; return c }

// literal returns a value in the language of its product. quote makes a string there.
func (c *columnType) literal(s sample, quote func(string) string) string {
	switch {
	case !s.isPresent:
		return "null"
	case c.format != "":
		return fmt.Sprintf(c.format, s.text)
	}

	return quote(s.text)
}

// Values that many types share. Texts differ only in case, accents or trailing spaces, and look like other types.
var (
	edgeTexts = []string{
		"", " ", "a", "A", "a ", "á", "ß", "ss", "null", "NULL", `\N`, "007", "1e3", "true", `\x6869`, "aGk=", `{"a": 1}`, "2024-01-31",
		`it's "so", \ ; %_`, "line\nfeed\r\n\ttab", "\x01\x1a\x7f", "日本語 😀", "\ufeffmark\u2028", "=1+1", "${payload:n} $1 ?",
	}
	edgeBytes    = []string{"", "00", "0000", "20", "61", "41", "6120", "6100", "deadbeef", "5c7836383639", "ff", "c328", "27225c0a0d091a", "6e756c6c"}
	edgeFloats32 = []string{"0", "-0", "0.1", "1", "-1.5", "16777216", "1.2345678", "3.4028234e38", "-1.1754944e-38", "1e-45"}
	edgeFloats64 = []string{"0", "-0", "0.1", "1", "-1.5", "0.30000000000000004", "9007199254740992", "1e21", "1.7976931348623157e308", "-2.2250738585072014e-308", "5e-324"}
	edgeDates    = []string{"1970-01-01", "1969-12-31", "2024-02-29", "2038-01-19", "1900-01-01", "2299-12-31"}
	edgeSeconds  = []string{"1970-01-01 00:00:01", "2024-03-31 02:30:00", "2024-10-27 02:30:00", "2038-01-19 03:14:07", "2024-02-29 00:00:00"}
	edgeMoments  = append([]string{"1969-12-31 23:59:59.999", "1900-01-02 00:00:00", "2024-01-31 12:00:00.5"}, edgeSeconds...)
	edgeUUIDs    = []string{"00000000-0000-0000-0000-000000000000", "ffffffff-ffff-4fff-bfff-ffffffffffff", "0b5e2a1c-7d3f-11ee-b962-0242ac120002"}
	edgeJSON     = []string{
		"null", "true", "123", "-1.5", `"123"`, `"null"`, `""`, `"text"`, `"{\"a\": 1}"`, "{}", "[]", "[null]", "9007199254740993",
		`{"b": [1, 2.5, null, {"": false}], "a.b": "\"\\\n😀"}`, "{ \"z\" : 1.0,\n\"a\":1e2 }", `{"a": {"$numberLong": "1"}}`,
	}
)

// integerType has the values at both ends of its range, and those that a float can't tell apart.
func integerType(name string, bits uint, isSigned bool) *columnType {
	size, low := new(big.Int).Lsh(big.NewInt(1), bits), new(big.Int)
	half := new(big.Int).Rsh(size, 1)
	inClickHouse := fmt.Sprint("UInt", max(8, 1<<uint(math.Ceil(math.Log2(float64(bits))))))
	texts := []string{"0", "1", "9", "10", half.String()}
	if isSigned {
		low.Neg(half)
		inClickHouse, texts = inClickHouse[1:], []string{"0", "1", "9", "10", "-1", "-5", low.String()}
	}

	above := func(n *big.Int) string { return new(big.Int).Add(low, n).String() }
	texts = append(texts, above(new(big.Int).Sub(size, big.NewInt(1))), above(new(big.Int).Sub(size, big.NewInt(2))))
	if bits > 53 {
		texts = append(texts, "9007199254740992", "9007199254740993")
	}

	return newType(name, texts...).key().into(inClickHouse).or(func(r *rand.Rand) string {
		return above(new(big.Int).Mod(new(big.Int).SetUint64(r.Uint64()), size))
	})
}

func randomDecimal(whole, fraction int) func(*rand.Rand) string {
	return func(r *rand.Rand) string {
		text := pick(r, "", "-") + strconv.Itoa(1+r.IntN(9)) + randomString(r, "0123456789", r.IntN(whole))
		if fraction > 0 {
			text += "." + randomString(r, "0123456789", fraction)
		}

		return text
	}
}

func randomFloat(bits int) func(*rand.Rand) string {
	return func(r *rand.Rand) string {
		return strconv.FormatFloat(r.NormFloat64()*math.Pow10(r.IntN(40)-20), 'e', -1, bits)
	}
}

func randomText(longest int) func(*rand.Rand) string {
	return func(r *rand.Rand) string { return randomString(r, "aAbBzZ09 _-'\"\\,\néÉ€😀", r.IntN(longest+1)) }
}

func randomHex(shortest, longest int) func(*rand.Rand) string {
	return func(r *rand.Rand) string {
		return randomString(r, "0123456789abcdef", 2*(shortest+r.IntN(longest-shortest+1)))
	}
}

// randomMoment returns times between 1971 and 2037, in whole milliseconds.
func randomMoment(layout string) func(*rand.Rand) string {
	return func(r *rand.Rand) string { return time.UnixMilli(4e10 + r.Int64N(2e12)).UTC().Format(layout) }
}

const milliseconds = "2006-01-02 15:04:05.000"

func randomUUID(r *rand.Rand) string {
	digits := randomHex(15, 15)(r)
	return digits[:8] + "-" + digits[8:12] + "-4" + digits[12:15] + "-a" + digits[15:18] + "-" + digits[18:]
}

func randomString(r *rand.Rand, alphabet string, length int) string {
	letters := []rune(alphabet)

	var text strings.Builder
	for range length {
		text.WriteRune(pick(r, letters...))
	}

	return text.String()
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func fromHex(digits string) string {
	bytes, _ := hex.DecodeString(digits)
	return string(bytes)
}
