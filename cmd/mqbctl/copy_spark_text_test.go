package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

//tier:all
func TestCSVOfSparkIsReadOrNamesItsKey(t *testing.T) {
	t.Parallel()
	const part = "part-00000-41e2e6a0-c000.csv"
	filler := strings.Repeat("1,"+strings.Repeat("x", 500)+"\n", 3000) // enough for reading ahead

	for _, c := range []struct {
		name, text string
		code       int
		said, want string
	}{
		{"in.csv?csv.escape=backslash", `"a\",,";b` + "\n" + `"5\" \\";C:\\d`, 0, "", `{"a\",,":"5\" \\","b":"C:\\\\d"}`},
		{"in.csv", "a,b\n" + filler + `1,"a 5\" nail"`, 1, "seems to escape", ""},
		{"in.csv", "a,b\n" + `1,"5\""`, 1, "seems to escape", ""},
		{"in.csv", "a,b\n" + `1,"5\",6"`, 1, "seems to escape", ""},
		{"in.csv", `a,"b\"c"` + "\n1,2\n", 1, "seems to escape", ""},
		{"in.csv", "a,b\n" + filler + `1,"a,\\b"` + "\n" + filler, 0, "csv.escape", `"a,\\\\b"`},
		{"in.csv", "a,b\n" + `"C:\dir\",5" pipe`, 0, "", `{"a":"C:\\dir\\","b":"5\" pipe"}`},
		{"in.csv?csv.escape=none", "a\n" + `"a\"b`, 0, "", `{"a":"a\\b"}`},
		{part, "1,Ann\n", 1, "csv.header: false", ""},
		{part, ",\n1,Ann\n", 1, "csv.header: false", ""},
		{part, "Ann,Oslo\nBo,Bonn\n", 0, "csv.header: false", ""},
		{part, "0,1\n5,6\n", 0, "csv.header: false", `{"0":"5","1":"6"}`},
		{part, "2020,2025\n5,6\n", 0, "csv.header: false", `{"2020":"5","2025":"6"}`},
		{part, ",id\n0,7\n", 0, "", `"id":"7"`},
		{part + "?csv.skip_rows=0", "1,a\n5,6\n", 0, "", `{"1":"5","a":"6"}`},
		{"in.csv", "1,Ann\n2,Bo\n", 0, "csv.header: false", ""},
	} {
		if got, _, r := copyTo(t, c.name, c.text+"\n", "out.jsonl"); r.code != c.code || !strings.Contains(r.err, c.said) || !strings.Contains(got, c.want) {
			t.Errorf("%s %.40q: %.80s %+v", c.name, c.text, got, r)
		}
	}
}

//tier:all
func TestAThousandsPointNeverMakesAFraction(t *testing.T) {
	t.Parallel()
	filler := strings.Repeat("980;"+strings.Repeat("x", 500)+"\n", 1000) // more than a batch

	// 980 keeps its spelling only in a column of text.
	const asText, asFraction = `{"n":"980",`, `{"n":"980.000",`
	for _, c := range []struct{ keys, rows, want string }{
		{"", "1.250;3,50\n", asText},
		{"", "1.250;3\n" + filler + "1;1.204,10 €\n", asText},
		{"", filler + "1;3,50\n" + filler + "1.250;3\n", asText},
		{"csv.decimal_comma=true", "1.250;3,50\n", `{"n":1250,`},
		{"csv.decimal_point=true", "1.250;3,50\n", asFraction},
		{"", "1.250;3,50\n0.125;4\n", asFraction},
		{"", "1.250;1,2\n1;1,2,3\n", asFraction},
	} {
		name, text := "in.csv?"+c.keys, "n;price\n980;1\n"+c.rows
		file, _, r := copyTo(t, name, text, "out.parquet")
		if got, _, _ := copyTo(t, "in.parquet", file, "out.jsonl"); !strings.Contains(got, c.want) {
			t.Errorf("%s %.40q: %.80s %+v", c.keys, c.rows, got, r)
		}

		_, _, r = copyTo(t, name, text, `out.avro?schema={"n":"double"}`)
		if isRefused := r.code == 1 && strings.Contains(r.err, "may separate thousands"); isRefused != (c.want == asText) {
			t.Errorf("%s %.40q as double: %+v", c.keys, c.rows, r)
		}
	}
}

//tier:all
func TestFoldersOfTextFiles(t *testing.T) {
	t.Parallel()
	for format, text := range map[string]string{"csv": "id\n1\n", "json": `{"id":"1"}` + "\n"} {
		lake := t.TempDir()
		for _, name := range []string{
			"city=a%2F%22b/ID=7/0", "city=__HIVE_DEFAULT_PARTITION__/0", "_mine/_committed_orders",
			"_SUCCESS", ".0.crc", "_temporary/0/1", "_committed_12", "_started_12", "_spark_metadata/0", "city=a_$folder$",
		} {
			if err := os.MkdirAll(filepath.Dir(filepath.Join(lake, name)), 0o700); err != nil {
				t.Fatal(err)
			}

			writeInput(t, lake, name, text)
		}

		writeInput(t, lake, "empty", "")

		const plain = `{"id":"1"}`
		for query, want := range map[string][]string{
			"/**?":                     {plain, plain, plain},
			"/**?ignore_folders=true&": {plain, plain, plain},
			"/**?folder_fields=true&":  {`{"id":"1","city":"a/\"b"}`, `{"id":"1","city":null}`, plain},
			"/**/_SUCCESS?":            {plain},
		} {
			for _, in := range []string{lake + query, "object_store:?url=file://" + lake + strings.Replace(query, "?", "&", 1)} {
				out := filepath.Join(t.TempDir(), "out.jsonl")
				r := mqbctl(t, "", "copy", "--data-dir", t.TempDir(), in+"format="+format, out)
				written, _ := os.ReadFile(out)
				got := slices.Sorted(strings.FieldsSeq(string(written)))
				if r.code != 0 || !slices.Equal(got, want) || strings.Contains(r.err, "don't get city from") != (query == "/**?") {
					t.Errorf("%s%s: %q %+v", in, format, got, r)
				}
			}
		}
	}
}
