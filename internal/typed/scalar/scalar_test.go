package scalar

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

func column(typ message.Type, size, scale int) *message.Column {
	return &message.Column{Type: typ, Size: size, Scale: scale}
}

var (
	cell     = &message.Column{Spelling: message.SpellingCell}
	german   = &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true, DateOrder: "DMY"}}
	extended = &message.Column{Spelling: message.SpellingExtendedJSON}
	unsigned = &message.Column{Type: message.TypeInt, Size: 64, Unsigned: true}
)

// A nil in want means that the value is refused.
var examples = []struct {
	raw      string
	from, to *message.Column
	want     *Value
}{
	{`"t"`, nil, column(message.TypeBool, 0, 0), &Value{Int: 1}},
	{`"maybe"`, nil, column(message.TypeBool, 0, 0), nil},
	{`-128`, nil, column(message.TypeInt, 8, 0), &Value{Int: -128}},
	{`128`, nil, column(message.TypeInt, 8, 0), nil},
	{`1e2`, nil, column(message.TypeInt, 8, 0), &Value{Int: 100}},
	{`1.5`, nil, column(message.TypeInt, 64, 0), nil},
	{`""`, cell, column(message.TypeInt, 64, 0), &Value{IsNull: true}},
	{`18446744073709551615`, nil, unsigned, &Value{Int: -1}},
	{`-1`, nil, unsigned, nil},
	{`0.1`, nil, column(message.TypeFloat, 64, 0), &Value{Float: 0.1}},
	{`9007199254740993`, nil, column(message.TypeFloat, 64, 0), nil},
	{`16777217`, nil, column(message.TypeFloat, 32, 0), nil},
	{`"1.234,5"`, german, column(message.TypeDecimal, 6, 2), &Value{Int: 123450}},
	{`10000`, nil, column(message.TypeDecimal, 6, 2), nil},
	{`1.005`, nil, column(message.TypeDecimal, 6, 2), nil},
	{`"NaN"`, nil, column(message.TypeDecimal, 6, 2), nil},
	{`"02.01.1970"`, german, column(message.TypeDate, 0, 0), &Value{Int: 1}},
	{`"0001-12-31 BC"`, nil, column(message.TypeDate, 0, 0), &Value{Int: -719163}},
	{`"1900-02-29"`, nil, column(message.TypeDate, 0, 0), nil},
	{`"infinity"`, nil, column(message.TypeDate, 0, 0), nil},
	{`"00:00:01.5"`, nil, column(message.TypeTime, 0, 3), &Value{Int: 1500}},
	{`"00:00:01.0005"`, nil, column(message.TypeTime, 0, 3), nil},
	{`"-838:59:59"`, nil, column(message.TypeTime, 0, 6), nil},
	{`"1970-01-01 00:59:59.999+01"`, nil, column(message.TypeInstant, 0, 3), &Value{Int: -1}},
	{`"1970-01-01 00:59:59+01"`, nil, column(message.TypeTimestamp, 0, 3), nil},
	{`"1677-09-21T00:12:43.145224192Z"`, nil, column(message.TypeInstant, 0, 9), &Value{Int: -1 << 63}},
	{`"2262-04-11T23:47:16.854775808Z"`, nil, column(message.TypeInstant, 0, 9), nil},
	{`{"$date":{"$numberLong":"-5"}}`, extended, column(message.TypeInstant, 0, 6), &Value{Int: -5000}},
	{`"a\u00e9\u0000"`, nil, column(message.TypeText, 0, 0), &Value{Bytes: []byte("aé\x00")}},
	{`"\\x00ff"`, &message.Column{Type: message.TypeBytes, Spelling: message.SpellingHex}, column(message.TypeBytes, 0, 0), &Value{Bytes: []byte{0, 255}}},
	{`"30313233-3435-3637-3839-616263646566"`, nil, column(message.TypeUUID, 0, 0), &Value{Bytes: []byte("0123456789abcdef")}},
	{`"123"`, nil, column(message.TypeJSON, 0, 0), &Value{Bytes: []byte(`"123"`)}},
	{`"[1]"`, cell, column(message.TypeJSON, 0, 0), &Value{Bytes: []byte(`[1]`)}},
}

func TestValuesFitExactlyWithoutAllocations(t *testing.T) {
	var c Converter
	for _, example := range examples {
		raw := []byte(example.raw)
		got, err := c.Convert(raw, example.from, example.to)
		switch {
		case example.want == nil:
			if err == nil || !strings.Contains(err.Error(), example.raw) {
				t.Errorf("%s: got %v, %v, want an error with the value", raw, got, err)
			}
		case err != nil || fmt.Sprint(got) != fmt.Sprint(*example.want):
			t.Errorf("%s: got %v, %v, want %v", raw, got, err, *example.want)
		case testing.AllocsPerRun(10, func() { _, _ = c.Convert(raw, example.from, example.to) }) > 0:
			t.Errorf("%s allocates", raw)
		}
	}
}

func TestDecimalsAgreeWithBigNumbers(t *testing.T) {
	var c Converter
	random := rand.New(rand.NewPCG(1, 1))
	power := func(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }
	for range 5000 {
		precision := 1 + random.IntN(76)
		scale := random.IntN(precision + 1)
		want := new(big.Int).Sub(power(precision), power(random.IntN(precision)))
		want.Quo(want, big.NewInt([]int64{1, -1, 7, -977}[random.IntN(4)]))

		text := new(big.Rat).SetFrac(want, power(scale)).FloatString(scale)
		if scale > 0 {
			text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
		}

		value, err := c.Convert([]byte(text), nil, column(message.TypeDecimal, precision, scale))
		data := AppendDecimal(nil, value, random.IntN(40))
		got := new(big.Int).SetBytes(data)
		got.Sub(got, new(big.Int).Lsh(big.NewInt(int64(data[0]>>7)), uint(8*len(data))))
		if err != nil || got.Cmp(want) != 0 {
			t.Fatalf("%s in decimal(%d,%d): got %v, %v", text, precision, scale, got, err)
		}
	}
}

func TestDatesAgreeWithPackageTime(t *testing.T) {
	for at := (time.Time{}); at.Year() < 10000; at = at.Add(997*time.Hour + 1234567891) {
		got, ok := ParseISO(at.AppendFormat(nil, time.RFC3339Nano))
		if !ok || !time.Unix(got.Seconds, got.Nanos).Equal(at) {
			t.Fatalf("%v: got %v, %v", at, got, ok)
		}
	}
}

func FuzzFastPathAgreesWithGeneralPath(f *testing.F) {
	for _, example := range examples {
		f.Add(example.raw)
	}

	f.Fuzz(func(t *testing.T, text string) {
		raw := []byte(strings.TrimSpace(text))
		if !jsontext.Valid(raw) {
			raw = jsontext.AppendString(nil, raw)
		}

		var fast, general Converter
		for _, example := range examples {
			got, err := fast.Convert(raw, example.from, example.to)
			want, wantErr := general.convertGeneral(raw, example.from, example.to, "")
			if fmt.Sprint(got, err) != fmt.Sprint(want, wantErr) {
				t.Fatalf("%s as %v: got %v, %v, want %v, %v", raw, example.to.Type, got, err, want, wantErr)
			}
		}
	})
}
