package colconv

import (
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

type column = message.Column

var (
	int32Column = &column{Type: message.TypeInt, Size: 32}
	uint8Column = &column{Type: message.TypeInt, Size: 8, Unsigned: true}
	int128      = &column{Type: message.TypeInt, Size: 128}
	money       = &column{Type: message.TypeDecimal, Size: 12, Scale: 2, Native: "numeric(12,2)"}
	numeric     = &column{Type: message.TypeDecimal}
	single      = &column{Type: message.TypeFloat, Size: 32}
	double      = &column{Type: message.TypeFloat, Size: 64}
	boolean     = &column{Type: message.TypeBool}
	anyText     = &column{Type: message.TypeText}
	varchar3    = &column{Type: message.TypeText, Size: 3}
	blob        = &column{Type: message.TypeBytes}
	binary16    = &column{Type: message.TypeBytes, Size: 16, Padded: true}
	bit10       = &column{Type: message.TypeBits, Size: 10, Padded: true}
	date        = &column{Type: message.TypeDate}
	seconds     = &column{Type: message.TypeTimestamp}
	timestamp   = &column{Type: message.TypeTimestamp, Scale: 6}
	instant     = &column{Type: message.TypeInstant, Scale: 6}
	clock       = &column{Type: message.TypeTime}
	interval    = &column{Type: message.TypeInterval, Scale: 6}
	uuid        = &column{Type: message.TypeUUID}
	jsonColumn  = &column{Type: message.TypeJSON}
	enum        = &column{Type: message.TypeEnum, Labels: []string{"a", "b"}}
	jsonb       = &column{Type: message.TypeJSON, Native: "jsonb"}
	years       = &column{Type: message.TypeInterval, Native: "interval year"}
	moneyArray  = &column{Type: message.TypeArray, Element: money}
	enumArray   = &column{Type: message.TypeArray, Element: enum}

	base64Bytes = &column{Type: message.TypeBytes, Spelling: message.SpellingBase64}
	hexBytes    = &column{Type: message.TypeBytes, Spelling: message.SpellingHex}
	bitNumber   = &column{Type: message.TypeBits, Size: 10, Spelling: message.SpellingNumber}
	document    = &column{Spelling: message.SpellingExtendedJSON}
	cell        = &column{Spelling: message.SpellingCell}
	germanCell  = &column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true, DateOrder: "DMY"}}
	usCell      = &column{Spelling: message.SpellingCell, Notation: &message.Notation{DateOrder: "MDY"}}
)

// example is a conversion. want is the text, NULL, "server:" and a text, or "error:" and a part of the error.
type example struct {
	raw      string
	from, to *column
	want     string
}

func checkExamples(t *testing.T, c *Converter, examples []example) {
	t.Helper()
	for _, e := range examples {
		value, err := c.Convert([]byte(e.raw), e.from, e.to)
		got := string(value.Text)
		switch {
		case err != nil:
			got = "error:" + err.Error()
		case value.IsNull():
			got = "NULL"
		case value.Type == message.TypeUnknown:
			got = "server:" + got
		}

		if part, isError := strings.CutPrefix(e.want, "error:"); got != e.want && !(isError && err != nil && strings.Contains(got, part)) {
			t.Errorf("%s into %s: got %q, want %q", e.raw, typeName(e.to), got, e.want)
		}
	}
}

var numberExamples = []example{
	{`42`, nil, int32Column, "42"},
	{`" +42 "`, cell, int32Column, "42"},
	{`1.0`, nil, int32Column, "1"},
	{`12e2`, nil, int32Column, "1200"},
	{`-0.0`, nil, int32Column, "0"},
	{`true`, nil, int32Column, "1"},
	{`"1.5"`, cell, int32Column, "error:on_inexact"},
	{`2147483648`, nil, int32Column, "error:doesn't fit"},
	{`-1`, nil, uint8Column, "error:doesn't fit"},
	{`256`, nil, uint8Column, "error:doesn't fit"},
	{`-170141183460469231731687303715884105728`, nil, int128, "-170141183460469231731687303715884105728"},
	{`170141183460469231731687303715884105728`, nil, int128, "error:doesn't fit"},
	{`1.500`, nil, money, "1.50"},
	{`0.05`, nil, money, "0.05"},
	{`1.005`, nil, money, "error:has the value 1.005, which numeric(12,2) can't hold exactly"},
	{`1e10`, nil, money, "error:doesn't fit"},
	{`"1.500"`, numeric, numeric, "1.500"},
	{`1.5e-7`, nil, numeric, "0.00000015"},
	{`1e999999999`, nil, numeric, "error:doesn't fit"},
	{`"NaN"`, numeric, numeric, "NaN"},
	{`"NaN"`, numeric, int32Column, "error:doesn't fit"},
	{`0.1`, nil, single, "0.1"},
	{`0.10000000000000001`, nil, double, "0.1"},
	{`0.123456789`, nil, single, "error:on_inexact"},
	{`9007199254740993`, nil, double, "error:on_inexact"},
	{`1e-400`, nil, double, "error:on_inexact"},
	{`5e-324`, nil, double, "5e-324"},
	{`1e39`, nil, single, "error:doesn't fit"},
	{`"10,50"`, cell, money, "error:csv.decimal_comma: true"},
	{`"10,50"`, nil, money, "error:with the step replace"},
	{`"-1.234.567,5"`, germanCell, money, "-1234567.5"},
	{`"1\u00a0234"`, germanCell, int32Column, "1234"},
	{`"1.5"`, germanCell, money, "error:remove csv.decimal_comma"},
	{`"0.125"`, germanCell, numeric, "error:remove csv.decimal_comma"},
	{`"10,50"`, germanCell, anyText, "10,50"},
	{`"0x1F"`, nil, int32Column, "server:0x1F"},
	{`5`, bitNumber, int32Column, "5"},
	{`{"$numberDecimal":"1.5E+3"}`, document, money, "1500"},
}

var momentExamples = []example{
	{`"2024-06-01 12:00:00+02"`, instant, seconds, "2024-06-01 10:00:00"},
	{`"2024-06-01T00:30:00.50+00:53:28"`, instant, instant, "2024-05-31 23:36:32.5"},
	{`"0044-03-15 00:00:00+01 BC"`, instant, instant, "0044-03-14 23:00:00 BC"},
	{`"0044-03-15 BC"`, date, date, "0044-03-15 BC"},
	{`"infinity"`, date, timestamp, "infinity"},
	{`"2024-06-01 12:00:00.5"`, timestamp, seconds, "error:on_inexact"},
	{`"2024-06-01T12:00:00.1234567Z"`, nil, instant, "error:on_inexact"},
	{`"2024-06-01T12:00:00+02:00"`, nil, timestamp, "error:offset"},
	{`"2024-06-01T12:00:00Z"`, nil, timestamp, "2024-06-01 12:00:00"},
	{`"2024-06-01 12:00"`, nil, date, "error:on_inexact"},
	{`"2024-06-01 00:00:00"`, timestamp, date, "2024-06-01"},
	{`"0000-00-00"`, date, date, "error:doesn't fit"},
	{`"2026-02-30"`, nil, date, "error:doesn't fit"},
	{`"03.04.2026"`, cell, date, "error:csv.date_format"},
	{`"03.04.2026"`, nil, date, "error:add the step parse_date"},
	{`"3/4/26"`, nil, date, "error:swapped"},
	{`"03.04.2026"`, germanCell, date, "2026-04-03"},
	{`"2026-04-03"`, germanCell, date, "2026-04-03"},
	{`"03.04.26"`, germanCell, date, "error:four digits"},
	{`"3/4/2026 12:05 AM"`, usCell, seconds, "2026-03-04 00:05:00"},
	{`"Jan 5, 2026"`, nil, date, "server:Jan 5, 2026"},
	{`"Jan 5, 2026 10:30"`, nil, date, "error:on_inexact"},
	{`{"$date":"2024-06-01T12:00:00.25Z"}`, document, instant, "2024-06-01 12:00:00.25"},
	{`{"$date":{"$numberLong":"-1"}}`, document, anyText, "1969-12-31T23:59:59.999Z"},
	{`"Mon, 05 Jan 2026 10:30:00 -0700"`, nil, timestamp, "error:offset"},
	{`"Mon Jan 5 10:30:00 UTC 2026"`, nil, timestamp, "server:Mon Jan 5 10:30:00 UTC 2026"},
	{`"20260105T103000"`, nil, date, "error:on_inexact"},
	{`"12:00:00.000"`, nil, clock, "12:00:00.000"},
	{`"12:00:00.5"`, nil, clock, "error:on_inexact"},
	{`"12:00:00+02"`, nil, clock, "error:on_inexact"},
	{`"1 day 02:00:00"`, interval, clock, "error:doesn't fit"},
	{`"-838:59:59"`, clock, interval, "-838:59:59"},
}

var otherExamples = []example{
	{`"3q2+7w=="`, base64Bytes, blob, "\xde\xad\xbe\xef"},
	{`"\\xdeadbeef"`, hexBytes, blob, "\xde\xad\xbe\xef"},
	{`""`, hexBytes, blob, ""},
	{`"3q2+7w=="`, base64Bytes, anyText, "3q2+7w=="},
	{`"deadbeef"`, nil, blob, "deadbeef"},
	{`"dead"`, hexBytes, binary16, "error:on_inexact"},
	{`"30313233-3435-3637-3839-616263646566"`, uuid, binary16, "0123456789abcdef"},
	{`{"$binary":{"base64":"MDEyMzQ1Njc4OWFiY2RlZg==","subType":"04"}}`, document, uuid, "30313233-3435-3637-3839-616263646566"},
	{`{"$oid":"65a000000000000000000001"}`, document, anyText, "65a000000000000000000001"},
	{`5`, bitNumber, bit10, "0000000101"},
	{`5`, bitNumber, blob, "\x00\x05"},
	{`"123"`, jsonColumn, jsonColumn, `"123"`},
	{`"123"`, jsonColumn, anyText, `"123"`},
	{`"123"`, jsonColumn, int32Column, `123`},
	{`"123"`, anyText, jsonColumn, `server:123`},
	{`"123"`, document, jsonColumn, `"123"`},
	{`null`, jsonColumn, jsonColumn, "NULL"},
	{`["\u0000"]`, jsonColumn, jsonb, "error:doesn't fit jsonb"},
	{`["\\u0000"]`, jsonColumn, jsonb, `["\\u0000"]`},
	{`"äöü"`, nil, varchar3, "äöü"},
	{`"abc "`, nil, varchar3, "error:doesn't fit"},
	{`1`, int32Column, boolean, "true"},
	{`2`, int32Column, boolean, "error:doesn't fit"},
	{`"FALSE"`, cell, boolean, "false"},
	{`""`, cell, money, "NULL"},
	{`""`, cell, anyText, ""},
	{`""`, cell, blob, "NULL"},
	{`""`, &column{Spelling: message.SpellingCell, Nullable: true}, blob, ""},
	{`""`, &column{Spelling: message.SpellingCell, Nullable: true}, &column{Type: message.TypeOther}, "server:"},
	{`""`, nil, money, "server:"},
	{`"[0:1]={1,\"2\"}"`, nil, moneyArray, `server:[0:1]={1,"2"}`},
	{`"{{1.5},{1.005}}"`, cell, moneyArray, "error:an element that has the value \"1.005\""},
	{`"[1.5]"`, cell, moneyArray, "[1.5]"},
	{`"{\"a\\\"b\",NULL,\"NULL\"}"`, enumArray, jsonColumn, `["a\"b",null,"NULL"]`},
	{`"[0:0]={a}"`, enumArray, jsonColumn, `"[0:0]={a}"`},
	{`"2 years"`, interval, years, "2 years"},
	{`"2 years 1 mon"`, interval, years, "error:on_inexact"},
}

func TestValuesFitExactlyOrAreRefused(t *testing.T) {
	t.Parallel()
	for _, examples := range [][]example{numberExamples, momentExamples, otherExamples} {
		checkExamples(t, &Converter{Target: message.SystemPostgres}, examples)
	}
}

func TestWhatMySQLHolds(t *testing.T) {
	t.Parallel()
	checkExamples(t, &Converter{Target: message.SystemMySQL}, []example{
		{`"0000-00-00 00:00:00"`, instant, instant, "0000-00-00 00:00:00"},
		{`"2024-00-10"`, date, date, "2024-00-10"},
		{`"0000-01-01"`, date, date, "server:0000-01-01"},
		{`"0044-03-15 BC"`, date, date, "error:doesn't fit"},
		{`"infinity"`, date, date, "error:doesn't fit"},
		{`"NaN"`, double, double, "error:doesn't fit"},
		{`"A"`, nil, enum, "error:doesn't fit"},
		{`2`, nil, enum, "error:doesn't fit"},
		{`"5"`, cell, bit10, "0000000101"},
		{`1024`, nil, bit10, "error:doesn't fit"},
	})
}

func TestSettingsAllowRoundingAndNameTheSpelling(t *testing.T) {
	t.Parallel()
	checkExamples(t, &Converter{Target: message.SystemPostgres, HasDateOrder: true, Settings: Settings{Bytes: "hex", OnInexact: "round"}}, []example{
		{`1.005`, nil, money, "1.01"},
		{`-9.995`, nil, money, "-10.00"},
		{`0.004`, nil, money, "0.00"},
		{`0.0004`, nil, money, "0.00"},
		{`0.5`, nil, int32Column, "1"},
		{`9999999999.999`, nil, money, "error:doesn't fit"},
		{`"2024-06-01 12:00"`, nil, date, "2024-06-01"},
		{`"03.04.2026"`, cell, date, "server:03.04.2026"},
		{`"\\x6869"`, cell, blob, "hi"},
		{`"hi"`, cell, blob, "error:setting bytes"},
	})
}

var sqlSystems = []message.System{message.SystemPostgres, message.SystemMySQL, message.SystemSQLite}

func TestConvertingAllocatesNothing(t *testing.T) {
	for _, system := range sqlSystems {
		c := &Converter{Target: system}
		for _, e := range slices.Concat(numberExamples, momentExamples, otherExamples, unitExamples) {
			raw := []byte(e.raw)
			if _, err := c.Convert(raw, e.from, e.to); err != nil || e.to == int128 {
				continue
			}

			if n := testing.AllocsPerRun(10, func() { _, _ = c.Convert(raw, e.from, e.to) }); n > 0 {
				t.Errorf("%s into %s of %s: %v allocations", e.raw, typeName(e.to), system, n)
			}
		}
	}
}

// FuzzConvert checks that no payload panics, and that an accepted number keeps its value.
func FuzzConvert(f *testing.F) {
	columns := []*column{nil}
	for _, examples := range [][]example{numberExamples, momentExamples, otherExamples, unitExamples} {
		for _, e := range examples {
			f.Add(e.raw, uint16(len(columns)), uint16(len(columns)+1))
			columns = append(columns, e.from, e.to)
		}
	}

	f.Fuzz(func(t *testing.T, raw string, from, to uint16) {
		source, target := columns[int(from)%len(columns)], columns[int(to)%len(columns)]
		if raw = strings.TrimSpace(raw); target == nil || !jsontext.Valid([]byte(raw)) {
			return
		}

		for _, system := range sqlSystems {
			_, _ = (&Converter{Target: system}).Convert([]byte(raw), source, target)
		}

		c := &Converter{Target: message.SystemPostgres}
		value, err := c.Convert([]byte(raw), source, target)
		if err != nil || source != nil || !jsontext.IsNumber([]byte(raw)) || target.Type != message.TypeInt && target.Type != message.TypeDecimal {
			return
		}

		before, _ := new(big.Rat).SetString(raw)
		if after, ok := new(big.Rat).SetString(string(value.Text)); !ok || before.Cmp(after) != 0 {
			t.Fatalf("%s became %s", raw, value.Text)
		}
	})
}
