package mongodb

import (
	"math/big"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

type columnExample struct {
	column    message.Column
	raw, want string // want is canonical Extended JSON, or a part of the error
	rounded   string // with on_inexact: round, if that differs
}

func arrayOf(element message.Column) message.Column {
	return message.Column{Type: message.TypeArray, Element: &element}
}

var (
	intColumn     = message.Column{Type: message.TypeInt, Size: 32}
	decimalColumn = message.Column{Type: message.TypeDecimal}
	instantColumn = message.Column{Type: message.TypeInstant, Scale: 6}
	dateColumn    = message.Column{Type: message.TypeDate}
	jsonColumn    = message.Column{Type: message.TypeJSON}
	bytesColumn   = message.Column{Type: message.TypeBytes, Spelling: message.SpellingBase64}
)

var columnExamples = []columnExample{
	{column: intColumn, raw: `5`, want: `{"$numberInt":"5"}`},
	{column: intColumn, raw: `null`, want: `null`},
	{column: intColumn, raw: `"five"`, want: `"five"`},
	{column: message.Column{Type: message.TypeInt, Size: 64}, raw: `"5"`, want: `{"$numberLong":"5"}`},
	{column: message.Column{Type: message.TypeInt, Size: 64, Unsigned: true}, raw: `18446744073709551615`, want: `{"$numberDecimal":"18446744073709551615"}`},
	{column: message.Column{Type: message.TypeFloat}, raw: `5`, want: `{"$numberDouble":"5.0"}`},
	{column: message.Column{Type: message.TypeFloat}, raw: `"-Infinity"`, want: `{"$numberDouble":"-Infinity"}`},
	{column: message.Column{Type: message.TypeFloat}, raw: `"-nan"`, want: `{"$numberDouble":"NaN"}`},
	{column: decimalColumn, raw: `"-1.50"`, want: `{"$numberDecimal":"-1.50"}`},
	{column: decimalColumn, raw: `"NaN"`, want: `{"$numberDecimal":"NaN"}`},
	{column: decimalColumn, raw: `"1.5000000000000000000000000000000000000000"`, want: `{"$numberDecimal":"1.500000000000000000000000000000000"}`},
	{column: decimalColumn, raw: `"0.6666666666666666666666666666666666666666"`, want: "on_inexact", rounded: `{"$numberDecimal":"0.6666666666666666666666666666666667"}`},
	{column: decimalColumn, raw: `1e-99999999`, want: "value_types"},
	{column: decimalColumn, raw: `-0.00`, want: `{"$numberDecimal":"-0.00"}`},
	{column: decimalColumn, raw: `0e-7000`, want: `{"$numberDecimal":"0"}`},
	{column: decimalColumn, raw: `1e-7000`, want: "value_types"},
	{column: bytesColumn, raw: `"3q2+7w=="`, want: `{"$binary":{"base64":"3q2+7w==","subType":"00"}}`},
	{column: message.Column{Type: message.TypeUUID}, raw: `"00010203-0405-0607-0809-0a0b0c0d0e0f"`, want: `{"$binary":{"base64":"AAECAwQFBgcICQoLDA0ODw==","subType":"04"}}`},
	{column: instantColumn, raw: `"1970-01-01 01:00:00.25+01"`, want: `{"$date":{"$numberLong":"250"}}`},
	{column: instantColumn, raw: `"1969-12-31T23:59:59.998600Z"`, want: "on_inexact", rounded: `{"$date":{"$numberLong":"-1"}}`},
	{column: dateColumn, raw: `"0001-12-31 BC"`, want: `{"$date":{"$numberLong":"-62135683200000"}}`},
	{column: dateColumn, raw: `"infinity"`, want: "value_types"},
	{column: dateColumn, raw: `"0000-00-00"`, want: "value_types"},
	{column: message.Column{Type: message.TypeTime}, raw: `"12:00:00.000001"`, want: `"12:00:00.000001"`},
	{column: message.Column{Type: message.TypeBool}, raw: `1`, want: `true`},
	{column: jsonColumn, raw: `{"a":{"$oid":"x"},"b":[0.1,0.12345678901234567891]}`, want: `{"a": {"$oid": "x"},"b": [{"$numberDouble":"0.1"},{"$numberDecimal":"0.12345678901234567891"}]}`},
	{column: message.Column{Type: message.TypeJSON, Spelling: message.SpellingQuoted}, raw: `" [true]"`, want: `[true]`},
	{column: arrayOf(bytesColumn), raw: `[["AA=="],[null]]`, want: `[[{"$binary":{"base64":"AA==","subType":"00"}}],[null]]`},
	{column: arrayOf(message.Column{Type: message.TypeEnum}), raw: `"{a,NULL,\"b \\\"c\"}"`, want: `["a",null,"b \"c"]`},
	{column: arrayOf(jsonColumn), raw: `"{{\"null\"},{[1]}}"`, want: `[[null],[[{"$numberInt":"1"}]]]`},
	{column: arrayOf(intColumn), raw: `"[0:1]={1,2}"`, want: `"[0:1]={1,2}"`},
}

func TestColumnsGetTheirBSONType(t *testing.T) {
	t.Parallel()
	for _, e := range columnExamples {
		for _, values := range []typedValues{{}, {rounds: true}} {
			want := e.want
			if values.rounds && e.rounded != "" {
				want = e.rounded
			}

			value, typ, err := values.appendColumn(nil, []byte(e.raw), &e.column, 1)
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", e.raw, err, want)
			} else if got := (bson.RawValue{Type: typ, Value: value}); err == nil && got.String() != want {
				t.Errorf("%s is %s, want %s", e.raw, got, want)
			}
		}
	}
}

// FuzzColumnsBecomeValidBSON also checks that a decimal keeps its value.
// TestColumnsGetTheirBSONType pins the refusals and the zeros, which it excuses.
func FuzzColumnsBecomeValidBSON(f *testing.F) {
	for i, e := range columnExamples {
		f.Add(e.raw, uint8(i))
	}

	f.Fuzz(func(t *testing.T, raw string, example uint8) {
		if raw = strings.TrimSpace(raw); !jsontext.Valid([]byte(raw)) {
			return
		}

		value, typ, err := new(typedValues).appendColumn(nil, []byte(raw), &columnExamples[int(example)%len(columnExamples)].column, 1)
		if err != nil {
			return
		}

		got := bson.RawValue{Type: typ, Value: value}
		must(t, got.Validate())
		if d, ok := got.Decimal128OK(); ok && !d.IsZero() && jsontext.IsNumber([]byte(raw)) {
			before, isShort := new(big.Rat).SetString(raw)
			if after, _ := new(big.Rat).SetString(d.String()); isShort && before.Cmp(after) != 0 {
				t.Errorf("%s became %s", raw, d)
			}
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
