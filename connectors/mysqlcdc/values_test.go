//go:build servers

package mysqlcdc_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// sample is a type with pairs of a value in SQL and its spelling in a payload.
type sample struct {
	sqlType string
	values  []string
}

var commonSamples = []sample{
	{"tinyint", []string{"-128", "-128", "127", "127"}},
	{"tinyint(1)", []string{"2", "2"}},
	{"smallint unsigned", []string{"65535", "65535"}},
	{"mediumint", []string{"-8388608", "-8388608"}},
	{"mediumint unsigned", []string{"16777215", "16777215"}},
	{"int", []string{"-5", "-5"}},
	{"int(12) zerofill", []string{"4000000000", "4000000000", "7", "7"}},
	{"bigint", []string{"-9223372036854775808", "-9223372036854775808"}},
	{"bigint unsigned", []string{"18446744073709551615", "18446744073709551615"}},
	{"year", []string{"0", "0", "2155", "2155", "1901", "1901"}},
	{"decimal(6,2) zerofill", []string{"1.5", `"1.50"`, "0", `"0.00"`}},
	{"decimal(9,9)", []string{"-0.000000001", `"-0.000000001"`}},
	{"decimal(18,0)", []string{"-1000000000", `"-1000000000"`, "0", `"0"`}},
	{"decimal(65,30)", []string{"-12345678901234567890123456789012345.000000000000000000000000000001", `"-12345678901234567890123456789012345.000000000000000000000000000001"`}},
	{"float", []string{"1.1", "1.1", "16777216", "1.6777216e+07", "3.4028234e38", "3.4028235e+38", "1e-45", "1e-45"}},
	{"float(7,2) zerofill", []string{"1.14", "1.14"}},
	{"double", []string{"0.1e0 + 0.2e0", "0.30000000000000004", "-1.7976931348623157e308", "-1.7976931348623157e+308", "5e-324", "5e-324", "-1.2345678901234567e-5", "-1.2345678901234568e-05"}},
	{"double(10,2)", []string{"1.14", "1.1400000000000001"}},
	{"bit(1)", []string{"1", "1", "0", "0"}},
	{"bit(13)", []string{"4097", "4097"}},
	{"bit(64)", []string{"18446744073709551615", "18446744073709551615"}},
	{"date", []string{"'0000-00-00'", `"0000-00-00"`, "'2026-02-00'", `"2026-02-00"`, "'2026-02-31'", `"2026-02-31"`, "'0001-01-01'", `"0001-01-01"`}},
	{"datetime", []string{"'0000-00-00'", `"0000-00-00 00:00:00"`, "'9999-12-31 23:59:59'", `"9999-12-31 23:59:59"`}},
	{"datetime(5)", []string{"'0000-00-00'", `"0000-00-00 00:00:00.00000"`, "'1000-00-01 01:02:03.00001'", `"1000-00-01 01:02:03.00001"`}},
	{"timestamp(1) NULL", []string{"0", `"0000-00-00 00:00:00.0"`, "'2038-01-19 03:14:07.9'", `"2038-01-19 03:14:07.9"`}},
	{"time", []string{"'-838:59:59'", `"-838:59:59"`, "0", `"00:00:00"`}},
	{"time(1)", []string{"'-00:00:00.1'", `"-00:00:00.1"`, "'-00:00:01'", `"-00:00:01.0"`}},
	{"time(4)", []string{"'-01:00:00.9999'", `"-01:00:00.9999"`, "0", `"00:00:00.0000"`}},
	{"time(6)", []string{"'-00:00:00.000001'", `"-00:00:00.000001"`, "'100:00:00.5'", `"100:00:00.500000"`}},
	{"char(5)", []string{"' a  '", `" a"`, "''", `""`}},
	{"char(255) CHARACTER SET utf8mb4", []string{"'🙂'", `"🙂"`}},
	{"char(3) CHARACTER SET utf16", []string{"'🙂Ġ '", `"🙂Ġ"`}},
	{"char(3) CHARACTER SET utf32", []string{"'† '", `"†"`}},
	{"varchar(255) CHARACTER SET latin1", []string{"_latin1 x'9d80'", "\"\u009d€\"", "'a '", `"a "`}},
	{"varchar(300) CHARACTER SET cp1251", []string{"'я'", `"я"`}},
	{"tinytext CHARACTER SET ucs2", []string{"'ä\\0\"'", `"ä\u0000\""`}},
	{"mediumtext CHARACTER SET utf8mb4", []string{"'null'", `"null"`}},
	{"binary(4)", []string{"x'0120'", `"ASAAAA=="`, "''", `"AAAAAA=="`, "'    '", `"ICAgIA=="`}},
	{"varbinary(4)", []string{"x'ff00'", `"/wA="`}},
	{"longblob", []string{"''", `""`}},
	{`enum('a','it''s','a,b','x'',''y','b\\c')`, []string{"'wrong'", `""`, "2", `"it's"`, "4", `"x','y"`, "5", `"b\\c"`}},
	{"enum('2','1','ä') CHARACTER SET latin1", []string{"'1'", `"1"`, "'ä'", `"ä"`}},
	{"enum('ü','я') CHARACTER SET utf16", []string{"2", `"я"`}},
	{"enum(" + labels(300) + ")", []string{"300", `"l299"`}},
	{"set('ä','b') CHARACTER SET latin1", []string{"3", `"ä,b"`, "0", `""`}},
	{"set(" + labels(64) + ")", []string{"'l63,l0'", `"l0,l63"`}},
	{"point", []string{"POINT(1, 2)", `"AAAAAAEBAAAAAAAAAAAA8D8AAAAAAAAAQA=="`}},
	{"int unsigned INVISIBLE", []string{"4000000000", "4000000000"}},
	{"int AS (-7) STORED", []string{"DEFAULT", "-7"}},
	{"int AS (id - id - 8) VIRTUAL", []string{"DEFAULT", "-8"}},
}

var mysqlSamples = []sample{
	{"int, KEY ((id + 1)), KEY ((CAST(JSON_ARRAY(id) AS UNSIGNED ARRAY)))", []string{"1", "1"}}, // have hidden columns
	{"float", []string{"-1e-60", "-0"}},
	{"vector(2)", []string{"STRING_TO_VECTOR('[1, 2]')", `"AACAPwAAAEA="`}},
	{"json", []string{
		"'null'", "null", `'"12"'`, `"12"`, `'{"bb": [1.0, -70000, 1e20], "c": "<\\u00e4\\n\\u0001", "": {}}'`, `{"":{},"c":"<ä\n\u0001","bb":[1.0,-70000,1e20]}`,
		"JSON_ARRAY(19.90, DATE'2024-01-02', TIME'-01:02:03.5', TIMESTAMP'2024-01-02 03:04:05', x'cafe', 18446744073709551615, TRUE)",
		`[19.90,"2024-01-02","-01:02:03.500000","2024-01-02 03:04:05.000000","base64:type15:yv4=",18446744073709551615,true]`,
	}},
}

var mariaDBSamples = []sample{
	{"json", []string{`'{"a": 1}'`, `"{\"a\": 1}"`}},
	{"uuid", []string{"'123e4567-e89b-12d3-a456-426655440000'", `"123e4567-e89b-12d3-a456-426655440000"`, "'00000000-0000-0000-0000-000000000000'", `"00000000-0000-0000-0000-000000000000"`}},
	{"float", []string{"-1e-60", "0"}},
	{"inet4", []string{"'10.1.0.0'", `"10.1.0.0"`}},
	{"inet6", []string{"'1:0:2:3:4:5:6:7'", `"1::2:3:4:5:6:7"`, "'::1.2.3.4'", `"::1.2.3.4"`, "'::ffff:1.2.3.4'", `"::ffff:1.2.3.4"`, "'1:0:0:2:0:0:3:0'", `"1::2:0:0:3:0"`}},
	{"varchar(255) COMPRESSED CHARACTER SET latin1", []string{"'ä'", `"ä"`, "repeat('ä', 200)", `"` + strings.Repeat("ä", 200) + `"`, "''", `""`}},
	{"varchar(254) COMPRESSED CHARACTER SET latin1", []string{"'ä'", `"ä"`}},
	{"blob COMPRESSED", []string{"repeat('a', 300)", `"` + strings.Repeat("YWFh", 100) + `"`}},
	{"text UNIQUE", []string{"NULL", "null"}}, // has a hidden column
}

func labels(n int) string {
	quoted := make([]string, n)
	for i := range quoted {
		quoted[i] = fmt.Sprintf("'l%d'", i)
	}

	return strings.Join(quoted, ",")
}

func isMariaDB(server server) bool {
	_, ok := server.(*harness.MariaDBServer)
	return ok
}

// readBatches reads at least n messages.
func readBatches(t *testing.T, reader connectors.Reader, n int, use func(batch *message.Batch, i int)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for n > 0 {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatalf("%d messages before the end: %v", n, err)
		}

		for i := range batch.Len() {
			use(batch, i)
		}

		n -= batch.Len()
		batch.Release()
	}
}

// readRows returns the fields of n rows, and the table of the last one.
func readRows(t *testing.T, reader connectors.Reader, n int) (rows []map[string]json.RawMessage, table *message.Table) {
	t.Helper()
	readBatches(t, reader, n, func(batch *message.Batch, i int) {
		var row map[string]json.RawMessage
		if err := json.Unmarshal(batch.Payload(i), &row); err != nil {
			t.Fatalf("%s: %v", batch.Payload(i), err)
		}

		rows, table = append(rows, row), batch.Row(i).Table
	})

	return rows, table
}

// The log's lists of signs and character sets leave out some types, so the order of the columns matters.
func TestEachTypeIsTheSameInTheCopyAndInTheLog(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		samples, modes := slices.Concat(commonSamples, mysqlSamples), []string{"MINIMAL", "FULL"}
		if isMariaDB(server) {
			samples, modes = slices.Concat(commonSamples, mariaDBSamples), []string{"NO_LOG", "MINIMAL", "FULL"}
		}

		db := newDatabase(t, server, "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'")
		defer db.exec(t, "SET GLOBAL binlog_row_metadata = 'FULL'")
		for n, mode := range slices.Concat(modes, modes) {
			if slices.Reverse(samples); n == len(modes) {
				rand.New(rand.NewPCG(1, 2)).Shuffle(len(samples), reflect.Swapper(samples))
			}

			db.exec(t, "SET GLOBAL binlog_row_metadata = '"+mode+"'")
			t.Run(mode, func(t *testing.T) { checkSamples(t, db, fmt.Sprint("t", n), samples) })
		}
	})
}

func checkSamples(t *testing.T, db *database, table string, samples []sample) {
	const rows = 4
	var names, columns []string
	var values [rows][]string
	for i, sample := range samples {
		names, columns = append(names, fmt.Sprint("c", i)), append(columns, fmt.Sprintf("c%d %s", i, sample.sqlType))
		for row := range values {
			values[row] = append(values[row], sample.values[2*row%len(sample.values)])
		}
	}

	db.exec(t, fmt.Sprintf("CREATE TABLE %s (%s, id int PRIMARY KEY)", table, strings.Join(columns, ", ")))
	stream := mustOpen(t, db.newSource(t, ", tables: "+table), message.Position{})
	for row := range values {
		db.exec(t, fmt.Sprintf("INSERT INTO %s (%s, id) VALUES (%s, %d)", table, strings.Join(names, ", "), strings.Join(values[row], ", "), row))
	}

	db.exec(t, fmt.Sprintf("INSERT INTO %s (id) VALUES (%d)", table, rows))
	changed, ofChanges := readRows(t, stream, rows+1)
	copied, ofCopy := readRows(t, mustOpen(t, db.newSource(t, ", consume: snapshot, tables: "+table), message.Position{}), rows+1)
	db.exec(t, "DELETE FROM "+table+" ORDER BY id")
	if deleted, _ := readRows(t, stream, rows+1); !reflect.DeepEqual(deleted, changed) {
		t.Errorf("the deleted rows are\n%s, want\n%s", deleted, changed)
	}

	if len(ofChanges.Columns) != len(samples)+1 || len(changed[0]) != len(samples)+1 || !slices.Equal(ofChanges.Key, []int{len(samples)}) {
		t.Fatalf("the changes have %d fields, %d columns and the key %v", len(changed[0]), len(ofChanges.Columns), ofChanges.Key)
	}

	for i, sample := range samples {
		for row := range changed {
			want := sample.values[(2*row+1)%len(sample.values)]
			if row == rows && sample.values[0] != "DEFAULT" {
				want = "null"
			}

			if inLog, inCopy := changed[row][names[i]], copied[row][names[i]]; string(inLog) != want || string(inCopy) != want {
				t.Errorf("%.40s: the change has %s and the copy %s, want %s", sample.sqlType, inLog, inCopy, want)
			}
		}

		if !reflect.DeepEqual(ofChanges.Columns[i], ofCopy.Columns[i]) {
			t.Errorf("the change has the column\n%+v, and the copy\n%+v", ofChanges.Columns[i], ofCopy.Columns[i])
		}
	}
}

// wantServersText inserts values, and expects of the copy and of the log what the server's expression says.
func wantServersText(t *testing.T, db *database, values []string, expression string, decode func(json.RawMessage) string) {
	t.Helper()
	stream := mustOpen(t, db.newSource(t, ""), message.Position{})
	db.exec(t, "INSERT INTO t (v) VALUES ("+strings.Join(values, "), (")+")")
	changed, _ := readRows(t, stream, len(values))
	copied, _ := readRows(t, mustOpen(t, db.newSource(t, ", consume: snapshot"), message.Position{}), len(values))
	for i, row := range changed {
		want := harness.MariaDBValue[string](t, db.conn, "SELECT "+expression+" FROM t WHERE id = ?", string(row["id"]))
		if inLog, inCopy := decode(row["v"]), decode(copied[i]["v"]); inLog != want || inCopy != want {
			t.Errorf("%.80s: the change has %.200s and the copy %.200s, want %.200s", values[i], inLog, inCopy, want)
		}
	}
}

func decodeString(value json.RawMessage) (text string) {
	_ = json.Unmarshal(value, &text)
	return text
}

func TestJSONInTheLogHasTheServersText(t *testing.T) {
	values := []string{
		"JSON_ARRAY(CAST(repeat('x', 57) AS BINARY), CAST(repeat('x', 200) AS BINARY), b'101', -0.50, 0.0, 123456789012345678901234567890.5)",
		"JSON_OBJECT('long', repeat('x', 70000), 'a', 70000, 'b', CAST(4000000000 AS UNSIGNED), 'c', -1, 'd', JSON_ARRAY(repeat('y', 70000), -70000, NULL))",
		"'" + strings.Repeat("[", 99) + strings.Repeat("]", 99) + "'", "'[-0.0, 0.0, 1e15, 1234567890123456.5, 1e-15, 9.9e-16, 32768, -9223372036854775808]'", "CAST(1.50 AS JSON)",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for exponent := -25; exponent < 25; exponent++ {
		scale := math.Pow10(exponent)
		values = append(values, fmt.Sprintf("'[%e, %.16e, %.16e]'", scale, -random.Float64()*scale, random.Float64()*scale))
	}

	db := newDatabase(t, harness.MySQL(t), "CREATE TABLE t (id serial, v json)")
	wantServersText(t, db, values, "REPLACE(v, ' ', '')", func(value json.RawMessage) string { return string(value) })
}

func TestAddressesAndUUIDsInTheLogHaveTheServersText(t *testing.T) {
	var addresses, uuids []string
	for zeros := range 256 {
		words := make([]string, 8)
		for i := range words {
			words[i] = []string{"ffff", "0"}[zeros>>i&1]
		}

		addresses = append(addresses, "'"+strings.Join(words, ":")+"'")
	}

	for version := range 8 {
		uuids = append(uuids, fmt.Sprintf("'01020304-0506-%d708-890a-0b0c0d0e0f00'", version))
	}

	server := harness.MariaDB(t)
	wantServersText(t, newDatabase(t, server, "CREATE TABLE t (id serial, v inet6)"), addresses, "v", decodeString)
	wantServersText(t, newDatabase(t, server, "CREATE TABLE t (id serial, v uuid)"), uuids, "v", decodeString)
}

//tier:soak MySQL
func TestEachCharacterSetIsReadAsTheServerDoes(t *testing.T) {
	var all []rune
	for char := range rune(0x10100) {
		if char < 0xD800 || char > 0xDFFF {
			all = append(all, char)
		}
	}

	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "SET sql_mode = ''")
		charsets := strings.Split(harness.MariaDBValue[string](t, db.conn, "SELECT group_concat(character_set_name) FROM information_schema.character_sets WHERE character_set_name <> 'binary'"), ",")
		var columns, values []string
		for _, charset := range charsets {
			columns = append(columns, fmt.Sprintf("`%s` mediumtext CHARACTER SET %[1]s", charset))
			values = append(values, "CONVERT(@all USING "+charset+")")
		}

		db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, "+strings.Join(columns, ", ")+")")
		stream := mustOpen(t, db.newSource(t, ""), message.Position{})
		db.exec(t, fmt.Sprintf("SET @all = _utf8mb4 x'%x'; INSERT INTO t VALUES (1, %s)", string(all), strings.Join(values, ", ")))
		changed, _ := readRows(t, stream, 1)
		for _, charset := range charsets {
			want := []rune(harness.MariaDBValue[string](t, db.conn, "SELECT CONVERT(`"+charset+"` USING utf8mb4) FROM t"))
			if got := []rune(decodeString(changed[0][charset])); !slices.Equal(got, want) {
				i := 0
				for i < min(len(got), len(want))-1 && got[i] == want[i] {
					i++
				}

				t.Errorf("%s: %d characters, want %d; number %d is %U, want %U", charset, len(got), len(want), i, got[i], want[i])
			}
		}
	})
}

// describeRow returns the operation and the notes of a message.
func describeRow(row message.Row) string {
	text := row.Op.String()
	for i, column := range row.Table.Columns {
		if before, ok := row.Before(i); ok {
			text += fmt.Sprintf(" %s was %s", column.Name, before)
		}

		if row.IsJSONNull(i) {
			text += " " + column.Name + " is JSON null"
		}
	}

	if !row.Table.FullBefore {
		text += " without the old row"
	}

	return text
}

func TestRowsSayWhatHappenedToThem(t *testing.T) {
	db := newDatabase(t, harness.MySQL(t), `CREATE TABLE t (a int, b varchar(5), j json, raw blob NOT NULL, flags bit(3), PRIMARY KEY (b, a));
		INSERT INTO t VALUES (1, 'x', 'null', 'a', 5)`)
	reader := mustOpen(t, db.newSource(t, ", consume: capture_all"), message.Position{})
	var got []string
	var table *message.Table
	note := func(batch *message.Batch, i int) {
		table = batch.Row(i).Table
		names, _ := batch.Meta(i, "mysql.key_columns")
		got = append(got, describeRow(batch.Row(i))+" "+string(batch.Payload(i))+string(names))
	}

	readBatches(t, reader, 1, note)
	db.exec(t, `INSERT INTO t VALUES (2, 'y', NULL, '', NULL); UPDATE t SET a = 3, raw = 'b' WHERE a = 1; DELETE FROM t WHERE a = 3;
		SET binlog_row_image = 'MINIMAL'; UPDATE t SET j = '1', raw = '', flags = NULL; DELETE FROM t; TRUNCATE t`)
	readBatches(t, reader, 6, note)
	want := []string{
		`read j is JSON null {"a":1,"b":"x","j":null,"raw":"YQ==","flags":5}`,
		`insert {"a":2,"b":"y","j":null,"raw":"","flags":null}`,
		`update a was 1 j is JSON null raw was "YQ==" {"a":3,"b":"x","j":null,"raw":"Yg==","flags":5}["a","b"]`,
		`delete j is JSON null {"a":3,"b":"x","j":null,"raw":"Yg==","flags":5}`,
		`update without the old row {"a":2,"b":"y","j":1,"raw":"","flags":null}`,
		`delete without the old row {"a":2,"b":"y"}`,
		`truncate {}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	wantColumns := []message.Column{
		{Name: "raw", Type: message.TypeBytes, Native: "blob", Spelling: message.SpellingBase64},
		{Name: "flags", Type: message.TypeBits, Size: 3, Padded: true, Nullable: true, Native: "bit(3)", Spelling: message.SpellingNumber},
	}
	if table.QualifiedName() != db.name+".t" || !slices.Equal(table.Key, []int{1, 0}) || !reflect.DeepEqual(table.Columns[3:], wantColumns) {
		t.Errorf("the table is %+v", table)
	}
}

func TestChangesKeepTheTypesThatTheirColumnsHad(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		want := []string{"int unsigned", "decimal(7,2)", "varchar(5)", "binary(3)", "mediumtext", "enum('a','it''s')", "time(3)", "bit(9)"}
		var columns, altered []string
		for i, sqlType := range want {
			columns, altered = append(columns, fmt.Sprintf("c%d %s", i, sqlType)), append(altered, fmt.Sprintf("MODIFY c%d tinytext", i))
		}

		db := newDatabase(t, server, "CREATE TABLE t ("+strings.Join(columns, ", ")+") CHARACTER SET utf8mb4")
		position := startPosition(t, db.newSource(t, ""))
		db.exec(t, "INSERT INTO t VALUES (); ALTER TABLE t "+strings.Join(altered, ", "))
		_, table := readRows(t, mustOpen(t, db.newSource(t, ""), position), 1)
		for i, column := range table.Columns {
			if column.Native != want[i] {
				t.Errorf("got %s, want %s", column.Native, want[i])
			}
		}
	})
}

func TestReadsMariaDBsCompressedEventsAndOldTimes(t *testing.T) {
	db := newDatabase(t, harness.MariaDB(t), `SET GLOBAL mysql56_temporal_format = OFF; CREATE TABLE t (a time, b datetime, c timestamp NULL, v text);
		CREATE TABLE fine (a time(3)); SET GLOBAL mysql56_temporal_format = ON, GLOBAL log_bin_compress = ON`)
	defer db.exec(t, "SET GLOBAL log_bin_compress = OFF")
	reader := mustOpen(t, db.newSource(t, ""), message.Position{})
	db.exec(t, "SET time_zone = '+00:00'; INSERT INTO t VALUES ('-838:59:58', '2026-02-03 04:05:06', '2026-02-03 04:05:07', repeat('x', 999))")
	wantChanges(t, reader, `insert t {"a":"-838:59:58","b":"2026-02-03 04:05:06","c":"2026-02-03 04:05:07","v":"`+strings.Repeat("x", 999)+`"}`)

	db.exec(t, "INSERT INTO fine VALUES (1)")
	if _, err := readUntilError(t, reader); !strings.Contains(err.Error(), "`fine` FORCE") {
		t.Errorf("fractions in the old format: %v", err)
	}
}
