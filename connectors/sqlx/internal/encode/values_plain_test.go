package encode

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// FuzzPlainValues checks that the fast path passes no value that package colconv refuses.
func FuzzPlainValues(f *testing.F) {
	for _, text := range []string{
		"", " ", "1", "-32769", "1.005", "1.50", "16777217", "9007199254740993", "1.", ".5", "1.2.3", "-0", "-123456789.012345", "0.30000000000000004", "abc ", "true", "2024-02-30", "2024-06-01",
		"2024-06-01T12:00:00Z", "2024-06-01 12:00:00.5+00", "2024-06-01 12:00:00.5", "2024-06-01T12:00:00.1234567Z", "2024-06-01T12:00:00+02:00",
	} {
		f.Add(text)
	}

	columns := []message.Column{
		{Type: message.TypeText, Size: 3}, {Type: message.TypeBool}, {Type: message.TypeInt, Size: 16}, {Type: message.TypeInt, Size: 64},
		{Type: message.TypeFloat, Size: 32}, {Type: message.TypeFloat, Size: 64}, {Type: message.TypeDecimal, Size: 4, Scale: 2},
		{Type: message.TypeDate}, {Type: message.TypeTimestamp}, {Type: message.TypeInstant, Scale: microDigits}, {Type: message.TypeJSON},
	}
	f.Fuzz(func(t *testing.T, text string) {
		raw, _ := json.Marshal(text)
		if got, ok := parseDouble([]byte(text)); ok {
			if want, err := strconv.ParseFloat(text, 64); err != nil || math.Float64bits(got) != math.Float64bits(want) {
				t.Errorf("%s is %v, want %v", text, got, want)
			}
		}

		converter := colconv.Converter{Target: message.SystemPostgres}
		for i := range columns {
			if to := (tableinfo.ColumnType{Column: &columns[i]}); bytes.IndexByte(raw, '\\') >= 0 || !keeps(&to, []byte(text)) {
				continue
			}

			if _, err := converter.Convert(raw, nil, &columns[i]); err != nil {
				t.Errorf("%s: %v", columns[i].Type, err)
			}
		}
	})
}

// FuzzBinaryValues checks that the codecs write the same bytes for a text as for the result of package convert.
func FuzzBinaryValues(f *testing.F) {
	for _, text := range []string{
		"", "-0", "007", "-32768", "32768", "0.1", "1.", "16777217", "0.30000000000000004", "true", "abc ", "0001-01-01", "1900-02-29", "2000-02-29", "9999-12-31",
		"2024-03-01T00:00:00", "2024-03-01 00:00:00.000001+00", "2024-03-01T00:30:00+14:59", "1999-12-31T23:59:59.5-11:30", "2024-06-01T12:00:00.1234567Z",
		"A0EEBC99-9c0b-4ef8-bb6d-6bb9bd380a11",
	} {
		f.Add(text)
	}

	columns := map[pgbinary.Codec]*message.Column{
		pgbinary.Text: {Type: message.TypeText, Size: 3}, pgbinary.Bool: {Type: message.TypeBool}, pgbinary.UUID: {Type: message.TypeUUID},
		pgbinary.Int2: {Type: message.TypeInt, Size: 16}, pgbinary.Int4: {Type: message.TypeInt, Size: 32}, pgbinary.Int8: {Type: message.TypeInt, Size: 64},
		pgbinary.Float4: {Type: message.TypeFloat, Size: 32}, pgbinary.Float8: {Type: message.TypeFloat, Size: 64}, pgbinary.Date: {Type: message.TypeDate},
		pgbinary.Timestamp: {Type: message.TypeTimestamp}, pgbinary.Timestamptz: {Type: message.TypeInstant, Scale: microDigits},
	}
	f.Fuzz(func(t *testing.T, text string) {
		raw, _ := json.Marshal(text)
		e := values{converter: colconv.Converter{Target: message.SystemPostgres}}
		for c, column := range columns {
			to := &tableinfo.ColumnType{Column: column}
			fast, isBinary, err := e.appendBinaryField(nil, fieldValue{raw: raw}, to, c)
			if !isBinary || err != nil {
				continue
			}

			// The strings of a document never take the fast path.
			converted, isBinary, err := e.appendBinaryField(nil, fieldValue{raw: raw, from: &message.Column{Spelling: message.SpellingExtendedJSON}}, to, c)
			if err != nil || isBinary && !bytes.Equal(fast, converted) {
				t.Errorf("%q into %s is %x, but %x after converting it: %v", text, column.Type, fast, converted, err)
			}
		}
	})
}

// FuzzPlainLiterals checks that the fast path of MySQL writes the same literal as package convert.
func FuzzPlainLiterals(f *testing.F) {
	for _, text := range []string{
		"", "-0", "007", "5", "-1", "127", "128", "-129", "1.", "1.50", "1.005", "-0.0", "9007199254740993", "0.30000000000000004", "-9223372036854775808",
		`a"'\`, "a\n ", "\x00", "ab\tc",
	} {
		f.Add(text)
	}

	types := []string{"tinyint(4)", "int(10) unsigned", "bigint(20)", "year(4)", "double", "double(5,2)", "double unsigned", "text", "varchar(3)", "char(9)", "set('a')"}
	f.Fuzz(func(t *testing.T, text string) {
		quoted, _ := json.Marshal(text)
		e := values{literals: sqltext.MySQL, converter: colconv.Converter{Target: message.SystemMySQL}}
		for _, typ := range types {
			to := tableinfo.MySQLColumn(mysql.Column{Column: mysql.DescribeColumn("c", typ)})
			for _, raw := range [][]byte{quoted, bytes.TrimSpace([]byte(text))} {
				if !jsontext.Valid(raw) || raw[0] == 'n' {
					continue
				}

				fast, ok := e.appendPlainLiteral(nil, fieldValue{raw: raw}, &to.Type)
				if !ok {
					continue
				}

				value, err := e.convert(fieldValue{raw: raw}, &to.Type)
				if want, _ := e.appendValue(nil, value, &to.Type); err != nil || !bytes.Equal(fast, want) {
					t.Errorf("%s into %s is %s, but %s after converting it: %v", raw, typ, fast, want, err)
				}
			}
		}
	})
}
