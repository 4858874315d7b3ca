package format

import (
	"bytes"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// encodeCSV returns the file and the log for a batch.
func encodeCSV(t *testing.T, cfg CSVConfig, batch *message.Batch) (text, log string) {
	t.Helper()
	var logged bytes.Buffer
	cfg.Header = true
	e, err := NewEncoder(Config{Format: CSV, CSV: &cfg}, connectors.Claim{Log: slog.New(slog.NewTextHandler(&logged, nil))})
	must(t, err)

	out, refused := e.Append(nil, batch, 0, batch.Len())
	if refused != nil {
		t.Fatal(refused)
	}

	return string(out), logged.String()
}

func rowsOf(table *message.Table, payloads ...string) *message.Batch {
	batch := message.NewBatch()
	batch.DescribeAll(table)
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), 0)
	}

	return batch
}

func TestNullDiffersFromAnEmptyText(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		table *message.Table
		want  string
	}{
		{nil, "a,b,c,\" d\"\n,\"\",\" \",null\n"},
		{(&CSVConfig{EmptyAsNull: true}).Table(), "a,b,c,\" d\"\n,\"\",\" \",null\n"},
		{(&CSVConfig{}).Table(), "a,b,c,\" d\"\n,,\" \",null\n"}, // an empty cell stays one
	} {
		if got, _ := encodeCSV(t, CSVConfig{}, rowsOf(c.table, `{"a":null,"b":"","c":" "," d":"null"}`)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestJSONColumnsAreExportedAsJSON(t *testing.T) {
	t.Parallel()
	table := &message.Table{Columns: []message.Column{{Name: "id", Type: message.TypeInt}, {Name: "doc", Type: message.TypeJSON}}}
	batch := rowsOf(table, `{"id":1,"doc":{"a": 1}}`, `{"doc":"7","id":2}`, `{"id":3,"doc":7}`, `{"id":4,"doc":null}`, `{"id":5,"doc":null}`)
	batch.NoteJSONNull(1)

	const want = "id,doc\n1,\"{\"\"a\"\": 1}\"\n2,\"\"\"7\"\"\"\n3,7\n4,\n5,null\n"
	if got, _ := encodeCSV(t, CSVConfig{}, batch); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	for _, cfg := range []CSVConfig{{Nested: "flatten"}, {Columns: []string{"id", "doc.a"}}} {
		if got, _ := encodeCSV(t, cfg, rowsOf(table, `{"id":1,"doc":{"a": 1}}`)); got != "id,doc.a\n1,1\n" {
			t.Errorf("%+v: %q", cfg, got)
		}
	}
}

func TestFormulasAreEscapedOrReportedOnce(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		`"=1+1"`: "'=1+1", `"@SUM(A1)"`: "'@SUM(A1)", `"-2+3"`: "'-2+3", `"+49 30"`: "'+49 30", `"\u003d1,2"`: `"'=1,2"`, `"\t=A1"`: "'\t=A1",
		`-5`: "-5", `"-5.25"`: "-5.25", `"+1e-9"`: "+1e-9", `"-1.234,5"`: `"-1.234,5"`, `"-"`: "-", `"a=b"`: "a=b",
	} {
		batch := rowsOf(nil, `{"a":`+value+`}`, `{"a":`+value+`}`)
		if got, log := encodeCSV(t, CSVConfig{EscapeFormulas: true}, batch); got != "a\n"+want+"\n"+want+"\n" || log != "" {
			t.Errorf("%s: %q %s", value, got, log)
		}

		got, log := encodeCSV(t, CSVConfig{}, batch)
		if strings.Contains(got, "'") || strings.Count(log, "csv.escape_formulas") != strings.Count(want, "'") {
			t.Errorf("%s without the key: %q %s", value, got, log)
		}
	}

	if got, _ := encodeCSV(t, CSVConfig{EscapeFormulas: true}, rowsOf(nil, `{"=A1":1}`)); got != "'=A1\n1\n" {
		t.Errorf("header: %q", got)
	}
}

func TestDateFormatsGiveTheOrderOfDayAndMonth(t *testing.T) {
	t.Parallel()
	for want, formats := range map[string][]string{
		"DMY": {"DD.MM.YYYY", "%d/%m/%Y", "d-M-yy", "DMY", "TT.MM.JJJJ", "02.01.2006", "dd/MM/yyyy HH:mm:ss"},
		"MDY": {"MM/DD/YYYY", "%-m/%-d/%Y %H:%M", "mdy", "1/2/2006"},
		"":    {"YYYY-MM-DD", "%Y/%m/%d"},
	} {
		for _, format := range formats {
			if got, err := dateOrder(format); got != want || err != nil {
				t.Errorf("%s: %q, %v", format, got, err)
			}
		}
	}

	for _, format := range []string{"german", "DD.MM", "YYYY-DD-MM", "YY.MM.DD", "DD.DD.YYYY"} {
		if got, err := dateOrder(format); err == nil {
			t.Errorf("%s: %q", format, got)
		}
	}
}

func TestKeysOfCSVWithoutAnEffectAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		format string
		side   route.Side
		csv    CSVConfig
	}{
		{CSV, route.Output, CSVConfig{DecimalComma: true}},
		{CSV, route.Input, CSVConfig{EscapeFormulas: true}},
		{Raw, route.Input, CSVConfig{SkipRows: new(1)}},
	} {
		c.csv.Header = true
		if errs := (Config{Format: c.format, CSV: &c.csv}).Validate(c.side); len(errs) != 1 || !strings.Contains(errs[0].Error(), "has no effect") {
			t.Errorf("%+v: %v", c, errs)
		}
	}
}

// FuzzCSVLayout checks that a layout doesn't change when its text grows.
func FuzzCSVLayout(f *testing.F) {
	for _, text := range []string{"a;b\r1;2\r", "sep=|\r\nT\n\na| b|\n1| 2|\n", "\ufeff,\n\"a\n\"\tb\n \n1\t2\n", "#x\na,b\r\r\n1,2\n"} {
		for keys := range uint8(16) {
			f.Add([]byte(text), keys)
		}
	}

	f.Fuzz(func(t *testing.T, text []byte, keys uint8) {
		csv := &CSVConfig{Header: keys&1 == 0, SkipRows: new(int(keys >> 1 & 1)), Separator: []string{",", "auto", "tab", "comma"}[keys>>2&3]}
		if !csv.Header {
			csv.Columns = []string{"a", "b"}
		}

		cfg := Config{Format: CSV, CSV: csv}
		whole, wholeErr := cfg.ReadCSVLayout(text, true, ".csv")
		for n := range min(len(text), 200) {
			early, err := cfg.ReadCSVLayout(text[:n], false, ".csv")
			if err != nil || early.Scanner == nil {
				continue
			}

			if wholeErr != nil || early.End != whole.End || !reflect.DeepEqual(early.Scanner, whole.Scanner) {
				t.Fatalf("%q is read in another way than %q: %v", text[:n], text, wholeErr)
			}
		}
	})
}
