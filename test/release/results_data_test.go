//go:build servers

package release

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// field is a field of the records that all routes get, with its type in PostgreSQL and its values in JSON.
type field struct {
	name, sqlType string
	values        [recordCount]string
}

const (
	recordCount = 5
	// lastRecord is a text of the last record, which passes all documented filters.
	lastRecord = "the last one"
	// dataUUID begins the UUIDs of the data, which are compared. Message ids differ in each run.
	dataUUID = "6f1c0de0-"
)

// The first three records fit their columns exactly. The fourth has nanoseconds and computed floats, and the
// fifth a local date and an empty number. They come last, so a release that stops at them has written something.
// All times are in 2024, since later ones are taken for the clock.
var fields = []field{
	{"id", "bigint", [...]string{`1`, `2`, `3`, `4`, `9007199254740993`}},
	{"order_id", "text", [...]string{`"A-1"`, `"007"`, `"A-1"`, `"A-4"`, `"A-5"`}},
	{"event_id", "uuid", [...]string{eventID("a"), eventID("B"), eventID("c"), eventID("d"), eventID("e")}},
	{"customer", "text", [...]string{`"ann"`, `"O'Brien"`, `"ann"`, `"dee"`, `"eve"`}},
	{"customer_id", "integer", [...]string{`1`, `2`, `1`, `4`, `3`}},
	{"user_id", "integer", [...]string{`7`, `8`, `7`, `9`, `0`}},
	{"device", "text", [...]string{`"d1"`, `"d2"`, `"d1"`, `"d2"`, `"d1"`}},
	{"sensor_id", "text", [...]string{`"s1"`, `"s2"`, `"s3"`, `"s4"`, `"s5"`}},
	{"amount", "numeric(10,2)", [...]string{`250.00`, `1999.9`, `-5`, `110.00000000000001`, `120.50`}},
	{"value", "real", [...]string{`20.5`, `1e3`, `0`, `0.30000000000000004`, `21.1`}},
	{"country", "text", [...]string{`"DE"`, `"DE"`, `"NO"`, `"DE"`, `"DE"`}},
	{"level", "text", [...]string{`"error"`, `"fatal"`, `"info"`, `"error"`, `"error"`}},
	{"created_at", "timestamptz", [...]string{
		`"2024-03-01T10:00:01Z"`, `"2024-03-01T23:30:00.25-05:00"`, `"2024-03-02T10:00:01.123456Z"`, `"2024-03-02T10:00:01.123456789Z"`, `"2024-03-25T00:00:00Z"`,
	}},
	{"day", "date", [...]string{`"2024-02-29"`, `"2024-03-01"`, `"2024-03-02"`, `"2024-03-02"`, `"03/25/2024"`}},
	{"age", "integer", [...]string{`31`, `45`, `0`, `28`, `null`}},
	{"mail", "text", [...]string{`"ann@example.com"`, `""`, `"ANN@example.com"`, `null`, `"eve@example.com"`}},
	{"card", "text", [...]string{`"0000 1111 2222"`, `"12"`, `""`, `"+49 30 1234"`, `"1,5"`}},
	{"password", "text", [...]string{`"a"`, `"NULL"`, `"true"`, `"1e3"`, `"e"`}},
	{"text", "text", [...]string{`"Zoë said \"hi\", <b> & 😀"`, `"two\nlines"`, `"trailing space "`, `"tab\there"`, `"` + lastRecord + `"`}},
}

func eventID(digit string) string { return `"` + dataUUID + "0000-4000-8000-00000000000" + digit + `"` }

// cell returns a value as text. It is empty for null.
func (f field) cell(record int) string {
	if text, err := strconv.Unquote(f.values[record]); err == nil {
		return text
	}

	return strings.TrimPrefix(f.values[record], "null")
}

func joinFields(spell func(field) string) string { return strings.Join(lists.Map(fields, spell), ",") }

func jsonRecords() (records []string) {
	for i := range recordCount {
		records = append(records, "{"+joinFields(func(f field) string { return `"` + f.name + `":` + f.values[i] })+"}")
	}

	return records
}

// fileContent returns the records as a file or an object with these keys has them.
func fileContent(t *testing.T, name string, keys object) []byte {
	var content bytes.Buffer
	if keys["format"] == "csv" {
		dialect, _ := keys["csv"].(object)
		titles, _ := dialect["skip_rows"].(float64)
		content.WriteString("\ufeff" + strings.Repeat("Orders of March\r\n", int(titles)))

		rows := [][]string{lists.Map(fields, func(f field) string { return f.name })}
		for i := range recordCount {
			rows = append(rows, lists.Map(fields, func(f field) string { return f.cell(i) }))
		}

		writer := csv.NewWriter(&content)
		writer.UseCRLF = true
		must(t, writer.WriteAll(rows))
	} else {
		content.WriteString(strings.Join(jsonRecords(), "\n") + "\n")
	}

	if !strings.HasSuffix(name, ".gz") {
		return content.Bytes()
	}

	var packed bytes.Buffer
	compressor := gzip.NewWriter(&packed)
	_, err := content.WriteTo(compressor)
	must(t, errors.Join(err, compressor.Close()))
	return packed.Bytes()
}

// database is an empty SQL database of one endpoint.
type database struct {
	url string
	// types has pairs of a type of PostgreSQL and the one that replaces it.
	types   []string
	execute func(statements string)
	read    func(table string) string
}

func (d database) columns() string {
	return joinFields(func(f field) string { return f.name + " " + strings.NewReplacer(d.types...).Replace(f.sqlType) })
}

func (d database) create(table string) {
	d.execute("CREATE TABLE " + table + " (" + d.columns() + ", PRIMARY KEY (id))")
}

func (d database) fill(table string) {
	var rows []string
	for i := range recordCount {
		rows = append(rows, "("+joinFields(func(f field) string {
			if f.values[i][0] != '"' {
				return f.values[i]
			}

			return "'" + strings.ReplaceAll(f.cell(i), "'", "''") + "'"
		})+")")
	}

	d.execute("INSERT INTO " + table + " (" + joinFields(func(f field) string { return f.name }) + ") VALUES " + strings.Join(rows, ","))
}
