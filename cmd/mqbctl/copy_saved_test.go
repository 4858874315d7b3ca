package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

var cleanRows = [][]string{
	{"id", "name", "amount", "day"},
	{"1", "Zoë", "1250.50", "2026-04-03"},
	{"2", "Lee, Bo", "", "2026-01-19"},
}

const (
	cleanJSON  = "[\n{\"id\":\"1\",\"name\":\"Zoë\",\"amount\":\"1250.50\",\"day\":\"2026-04-03\"},\n{\"id\":\"2\",\"name\":\"Lee, Bo\",\"amount\":null,\"day\":\"2026-01-19\"}\n]\n"
	cleanTable = `(1,Zoë,1250.50,2026-04-03) (2,"Lee, Bo",,2026-01-19)`
)

// savedFile is the sample as some program has saved it.
type savedFile struct {
	way, name, text string
	// refusal is a part of the message without keys. With keys, the file gives the clean result.
	refusal, keys string
	// needsTypes: only a table makes the clean result of it.
	needsTypes bool
}

func saveRows(separator rune, change func(row int, cell string) string) string {
	var out bytes.Buffer
	w := csv.NewWriter(&out)
	w.Comma = separator
	for i, row := range cleanRows {
		row = slices.Clone(row)
		for k := range row {
			row[k] = change(i, row[k])
		}

		_ = w.Write(row) // into memory
	}

	w.Flush()
	return out.String()
}

// savedAsText returns the ways in which editors save any text.
func savedAsText(name, text string) []savedFile {
	var wide []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}

	return []savedFile{
		{way: "clean", name: name, text: text},
		{way: "Windows", name: strings.ToUpper(name), text: "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")},
		{way: "old Mac", name: name, text: strings.ReplaceAll(text, "\n", "\r")},
		{way: "UTF-16", name: name, text: string(wide)},
		{way: "blank lines", name: name, text: "\n" + strings.ReplaceAll(text, "\n", "\n  \n")},
		{way: "no last line end", name: name, text: strings.TrimSuffix(text, "\n")},
		{way: "Latin-1", name: name, text: strings.ReplaceAll(text, "ë", "\xeb"), refusal: "set encoding", keys: "encoding=latin1"},
	}
}

// savedAsTable adds the ways in which spreadsheets and people save a table.
func savedAsTable(name string, separator rune) []savedFile {
	asIs := func(_ int, cell string) string { return cell }
	replacing := func(pairs ...string) string {
		return saveRows(separator, func(_ int, cell string) string { return strings.NewReplacer(pairs...).Replace(cell) })
	}
	text, mark := saveRows(separator, asIs), string(separator)
	emptyRow := strings.Repeat(mark, 3) + "\n"

	return append(savedAsText(name, text),
		savedFile{way: "semicolons", name: name, text: saveRows(';', asIs)},
		savedFile{way: "commas", name: name, text: saveRows(',', asIs)},
		savedFile{way: "declared", name: name, text: "sep=|\n" + saveRows('|', asIs)},
		savedFile{way: "spaces", name: name, text: strings.ReplaceAll(saveRows(';', asIs), ";", "; ")},
		savedFile{way: "spaces after names", name: name, text: replacing("name", "name ", "day", "day ")},
		savedFile{way: "empty rows", name: name, text: emptyRow + text + emptyRow},
		savedFile{way: "an empty column", name: name, text: strings.ReplaceAll(text, "\n", mark+"\n")},
		savedFile{way: "title", name: name, text: "Orders" + emptyRow + emptyRow + text, refusal: "csv.skip_rows: 2", keys: "csv.skip_rows=2"},
		savedFile{way: "comment", name: name, text: "# Exported today\n" + text, refusal: "csv.skip_rows: 1", keys: "csv.skip_rows=1"},
		savedFile{way: "capitals", name: name, text: replacing("id", "ID", "name", "Name"), needsTypes: true},
		savedFile{
			way: "decimal comma", name: name, text: replacing("1250.50", "1.250,50"), needsTypes: true,
			refusal: "decimal_comma", keys: "csv.decimal_comma=true",
		},
		savedFile{
			way: "day first", name: name, text: replacing("2026-04-03", "03.04.2026", "2026-01-19", "19.01.2026"), needsTypes: true,
			refusal: "date_format", keys: "csv.date_format=%d.%m.%Y",
		},
	)
}

func savedFiles() []savedFile {
	return slices.Concat(savedAsTable("in.csv", ','), savedAsTable("in.tsv", '\t'), savedAsText("in.json", cleanJSON), []savedFile{
		{way: "comment", name: "in.json", text: "// exported\n" + cleanJSON, refusal: "in.json:1: JSON has no comments"},
		{way: "NaN", name: "in.json", text: strings.Replace(cleanJSON, `"1250.50"`, "NaN", 1), refusal: "in.json:2: JSON value 1: not a JSON value: JSON has no NaN"},
		{way: "lines", name: "in.jsonl", text: "\n" + strings.NewReplacer("[", "", "},", "}", "]", " ").Replace(cleanJSON), needsTypes: true},
	})
}

// copySaved copies a file, first without its keys. It returns false if no keys make it readable.
func copySaved(t *testing.T, file savedFile, destination string) (_ result, isRead bool) {
	t.Helper()
	in := writeInput(t, t.TempDir(), file.name, file.text)
	if file.refusal != "" {
		if r := mqbctl(t, "", "copy", "--data-dir", t.TempDir(), in, cmp.Or(destination, "null:")); r.code != 1 || !strings.Contains(r.err, file.refusal) {
			t.Errorf("without keys: %+v", r)
		}

		if file.keys == "" {
			return result{}, false
		}
	}

	out := filepath.Join(t.TempDir(), "out.jsonl")
	r := mqbctl(t, "", "copy", "--data-dir", t.TempDir(), in+"?"+file.keys, cmp.Or(destination, out))
	if r.code != 0 {
		t.Fatalf("%+v", r)
	}

	written, _ := os.ReadFile(out)
	r.out = string(written)
	return r, true
}

//tier:all
func TestSavedFilesAreCopiedLikeTheCleanOne(t *testing.T) {
	t.Parallel()
	for _, file := range slices.DeleteFunc(savedFiles(), func(file savedFile) bool { return file.needsTypes }) {
		t.Run(file.name+" "+file.way, func(t *testing.T) {
			t.Parallel()
			r, isRead := copySaved(t, file, "")
			if !isRead {
				return
			}

			rows := [][]string{cleanRows[0]}
			for line := range strings.Lines(r.out) {
				var record map[string]string
				if err := json.Unmarshal([]byte(line), &record); err != nil || len(record) != len(cleanRows[0]) {
					t.Fatalf("%s: %v", line, err)
				}

				rows = append(rows, []string{record["id"], record["name"], record["amount"], record["day"]})
			}

			if !slices.EqualFunc(rows, cleanRows, slices.Equal) {
				t.Errorf("%q", rows)
			}
		})
	}
}

//tier:all
func TestACopyTellsWhatMayNotBeMeant(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, text, out, want string }{
		{"in.jsonl", "{\"id\":1}\n{\"id\":2", "out.jsonl", "may be cut off"},
		{"in.jsonl", "{\"id\":1}\r{\"id\":2}\r", "out.jsonl", "lines end with CR"},
		{"in.jsonl", "[\n{\"id\":1}\n]\n", "out.jsonl", "format: auto"},
		{"in.jsonl", "{\"a\":\"=1+1\"}\n{\"a\":\"@A1\"}\n", "out.csv", "csv.escape_formulas"},
		{"in.json", `{"id":{"0":7},"name":{"0":"Ann"}}`, "out.jsonl", "orient="},
		{"in.csv", "a;b\n1.250;2\n", "out.parquet", "is read as 1.25"},
		{"in.csv", "a,b\n1,2\n3\n", "out.jsonl", "in.csv:3"},
		{"in.csv", "a,b\n,kg\n1,2\n3,4\n", "out.jsonl", "looks like units"},
		{"in.csv", "a,b\n1,2\nTotal,2\n", "out.jsonl", "looks like totals"},
		{"in.csv?csv.decimal_comma=true", "a\n1\n", "out.jsonl", "csv.decimal_comma has no effect"},
	} {
		if _, _, r := copyTo(t, c.name, c.text, c.out); r.code != 0 || strings.Count(r.err, c.want) != 1 {
			t.Errorf("%q: %+v", c.text, r)
		}
	}
}

func TestANoBreakSpaceInARouteFileIsNamed(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"input:\u00a0{file: {path: a}}\noutput: null\n", "input:\n\u00a0\u00a0file: {path: a}\noutput: null\n"} {
		if r := mqbctl(t, "", "validate", writeInput(t, t.TempDir(), "r.yaml", text)); r.code == 0 || !strings.Contains(r.err, "no-break space") {
			t.Errorf("%q: %+v", text, r)
		}
	}
}
