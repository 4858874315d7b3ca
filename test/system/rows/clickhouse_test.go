//go:build servers

package rows_test

import (
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

var clickHouseSystem = &system{
	name: "ClickHouse", product: clickHouse, types: clickHouseTypes, numberType: newType("Int32").bare(), largeType: newType("String"), longestKey: 1,
	cursorInput: "clickhouse", connect: connectOnce(connectClickHouse),
}

// A key is the cursor here, so it has integers, text or times. TestACursorOfAnotherTypeIsRefused pins the others.
var clickHouseTypes = []*columnType{
	newType("Bool", "true", "false").bare(),
	integerType("Int8", 8, true).bare(),
	integerType("UInt8", 8, false).bare(),
	integerType("Int16", 16, true).bare(),
	integerType("UInt16", 16, false).bare(),
	integerType("Int32", 32, true).bare(),
	integerType("UInt32", 32, false).bare(),
	integerType("Int64", 64, true).bare(),
	integerType("UInt64", 64, false).bare(),
	newType("Int128", "0", "-18446744073709551617").with(manyDigits, "170141183460469231731687303715884105727").bare(),
	newType("UInt256", "0", "18446744073709551617").with(manyDigits, strings.Repeat("9", 77)).bare(),
	newType("Decimal(12, 2)", "0", "1.50", "-0.01", "9999999999.99").bare().or(randomDecimal(10, 2)),
	newType("Decimal(38, 20)", "0", "-0.00000000000000000001").with(manyDigits, "123456789012345678.12345678901234567891").bare().or(randomDecimal(10, 20)),
	newType("Float32", edgeFloats32...).with(notFinite, "nan", "inf").bare().or(randomFloat(32)),
	newType("Float64", edgeFloats64...).with(notFinite, "nan", "-inf").bare().or(randomFloat(64)),
	newType("String", edgeTexts...).with(nulCharacter, "a\x00b").with(invalidText, "\xde\xad\xbe\xef").or(randomText(30)).key(),
	newType("LowCardinality(String)", "", "a", "é").notNull(),
	newType("FixedString(4)", "abcd", "éé").with(nulCharacter, "a"),
	newType("Enum8('z' = -1, 'a' = 1, 'it\\'s' = 2)", "z", "a", "it's"),
	newType("UUID", edgeUUIDs...).or(randomUUID),
	newType("IPv4", "0.0.0.0", "10.0.0.1"),
	newType("IPv6", "::", "2001:db8::1"),
	newType("Date", "1970-01-01", "2024-02-29", "2149-06-06").or(randomMoment(time.DateOnly)).key(),
	newType("Date32", edgeDates...).or(randomMoment(time.DateOnly)).key(),
	newType("DateTime('Europe/Berlin')", edgeSeconds...).with(nil, "2024-10-27 00:30:00", "2024-10-27 01:30:00").as("toDateTime('%s', 'UTC')").or(randomMoment(time.DateTime)).key(),
	newType("DateTime64(3, 'Asia/Tokyo')", edgeMoments...).as("toDateTime64('%s', 3, 'UTC')").or(randomMoment(milliseconds)).key(),
	newType("DateTime64(9, 'UTC')", edgeSeconds...).with(nanoseconds, "2024-01-31 12:00:00.000000001"),
	newType("Array(Int64)", "[]", "[1, -9007199254740993]").bare().notNull(),
	newType("Array(Nullable(String))", "[]", `['', NULL, 'a"\\', 'NULL']`).bare().notNull(),
	newType("Map(String, Int32)", "{}", "{'b': 1, 'a': -2}").bare().notNull(),
	newType("Tuple(a Int32, b String)", "(1, 'x')").bare().notNull(),
}

// clickHouseDatabase implements dialect. The server of the harness has no users.
type clickHouseDatabase struct {
	url    string
	client *http.Client
}

func connectClickHouse(t *testing.T) *databases {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	shared := &sqlDatabase{&clickHouseDatabase{harness.ClickHouse(t).URL(), client}, "TRUNCATE TABLE"}
	return &databases{source: shared, defined: shared}
}

func (d *clickHouseDatabase) quoteName(name string) string { return "`" + name + "`" }

func (d *clickHouseDatabase) quoteText(text string) string {
	var literal strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&literal, `\x%02x`, b)
	}

	return "'" + literal.String() + "'"
}

func (d *clickHouseDatabase) createStatement(name string, definition *table) string {
	columns := describeEach(definition.columns, func(c *column) string {
		if c.isNotNull {
			return d.quoteName(c.name) + " " + c.typ.name
		}

		return d.quoteName(c.name) + " Nullable(" + c.typ.name + ")"
	})

	return fmt.Sprintf("CREATE TABLE %s (%s) ENGINE = MergeTree ORDER BY %s", name, strings.Join(columns, ", "), numberColumn)
}

// execute joins inserts, since each statement takes long.
func (d *clickHouseDatabase) execute(t *testing.T, statements ...string) {
	joined := statements[0]
	for _, insert := range statements[1:] {
		_, values, _ := strings.Cut(insert, " VALUES ")
		joined += ", " + values
	}

	d.query(t, joined)
}

// query returns the fields of TabSeparated as they are, so texts must be selected in hexadecimal.
func (d *clickHouseDatabase) query(t *testing.T, query string) (results [][]sql.NullString) {
	t.Helper()
	response, err := d.client.Post(d.url+"/?precise_float_parsing=1&output_format_json_quote_64bit_integers=0", "", strings.NewReader(query))
	must(t, err)
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s (%v)", shorten(query), text, err)
	}

	for line := range strings.Lines(string(text)) {
		var result []sql.NullString
		for field := range strings.SplitSeq(strings.TrimSuffix(line, "\n"), "\t") {
			result = append(result, sql.NullString{String: field, Valid: field != `\N`})
		}

		results = append(results, result)
	}

	return results
}

func (d *clickHouseDatabase) input(_ *testing.T, _ string, source *table, _ bool) settings {
	return settings{"clickhouse": settings{"url": d.url, "table": source.name, "cursor_column": source.key[0].name}}
}

func (d *clickHouseDatabase) output(_ *testing.T, name string, _ *table, _ bool) settings {
	return settings{"clickhouse": settings{"url": d.url, "table": name, "on_inexact": "fail"}}
}

var (
	clickHouseTypeName = regexp.MustCompile(`^(?:Nullable\(|LowCardinality\()*U?([A-Za-z]+)`)
	clickHouseKinds    = map[string]kind{
		"Bool": kindBool, "Int": kindNumber, "Decimal": kindNumber, "Float": kindFloat64, "String": kindOctets, "FixedString": kindOctets,
		"UID": kindUUID, "Date": kindMoment, "DateTime": kindMoment, "Array": kindArray, "Map": kindJSON, "Tuple": kindJSON,
	}
)

func (d *clickHouseDatabase) describe(t *testing.T, name string) (readers []columnReader) {
	for _, result := range d.query(t, "SELECT hex(name), hex(type) FROM system.columns WHERE database = 'default' AND table = '"+name+"'") {
		columnName, typ := fromHex(result[0].String), fromHex(result[1].String)
		quoted, typeName := d.quoteName(columnName), clickHouseTypeName.FindStringSubmatch(typ)[1]
		k, isKnown := clickHouseKinds[typeName]

		text := "toString(" + quoted + ")"
		switch {
		case !isKnown:
			k = kindText
		case strings.Contains(typ, "Float32"):
			k = kindFloat32
		case typeName == "FixedString":
			text = quoted // toString drops trailing zeros
		case typeName == "DateTime":
			text = "toString(" + quoted + ", 'UTC')"
		case k == kindArray || k == kindJSON:
			text = "toJSONString(" + quoted + ")"
		}

		readers = append(readers, columnReader{columnName, typ, []string{"hex(" + text + ")"}, func(results []string) value {
			v := newValue(k, fromHex(results[0]))
			if k == kindArray {
				array, _ := parseJSON(v.text)
				v.items = array.items
			}

			return v
		}})
	}

	return readers
}
