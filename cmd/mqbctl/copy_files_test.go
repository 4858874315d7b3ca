package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
)

// writeInput writes an input file for a copy.
func writeInput(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	return path
}

// Regression: a copy wrote JSON lines to out.orc and reported success.
func TestFormatsThatAreNotBuiltAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := csvFile(t, dir, 3)
	for _, name := range []string{"out.orc", "out.XLSX", "out.arrow", "out.orc.gz", "out.zip"} {
		out := filepath.Join(dir, name)
		if _, r := copyFiles(t, dir, in, out); r.code != 3 || !strings.Contains(r.err, "files are not supported yet") {
			t.Errorf("to %s: %+v", name, r)
		}

		if _, err := os.Stat(out); err == nil {
			t.Errorf("%s was written", name)
		}

		if _, r := copyFiles(t, dir, writeInput(t, dir, name, "PAR1\n"), "null:"); r.code != 3 || !strings.Contains(r.err, "files are not supported yet") {
			t.Errorf("from %s: %+v", name, r)
		}
	}

	// A pattern may match an unsupported file.
	if _, r := copyFiles(t, dir, filepath.Join(dir, "out*"), "null:"); r.code != 1 || !strings.Contains(r.err, "files are not supported yet") {
		t.Errorf("pattern: %+v", r)
	}
}

// copyTo copies text to a file and returns its content.
func copyTo(t *testing.T, name, text, out string, args ...string) (string, run.Summary, result) {
	t.Helper()
	dir := t.TempDir()
	name, query, _ := strings.Cut(name, "?")
	in, out := writeInput(t, dir, name, text), filepath.Join(dir, out)
	s, r := copyFiles(t, dir, append([]string{in + "?" + query, out}, args...)...)
	got, _ := os.ReadFile(out)
	return string(got), s, r
}

//tier:all
func TestTextThatIsNotUTF8IsNeverReplaced(t *testing.T) {
	t.Parallel()
	for _, out := range []string{"out.jsonl", "out.csv"} {
		got, _, r := copyTo(t, "in.csv", "name\nM\xfcller\n", out)
		if r.code != 1 || !strings.Contains(r.err, "in.csv:2") || !strings.Contains(r.err, "set encoding") || strings.Contains(got, "ller") {
			t.Errorf("%s: %q %+v", out, got, r)
		}

		got, _, r = copyTo(t, "in.csv?encoding=latin1", "name\nM\xfcller\n", out)
		if r.code != 0 || !strings.Contains(got, "Müller") {
			t.Errorf("%s: %q %+v", out, got, r)
		}
	}

	if got, _, r := copyTo(t, "in.jsonl", "{\"name\":\"M\xfcller\"}\n", "out.csv"); r.code != 1 || strings.Contains(got, "ller") {
		t.Errorf("%q %+v", got, r)
	}

	if got, _, r := copyTo(t, "in.csv", "\xff\xfen\x00\n\x00\xfc\x00\n\x00", "out.jsonl"); r.code != 0 || got != "{\"n\":\"ü\"}\n" {
		t.Errorf("UTF-16: %q %+v", got, r)
	}
}

func TestDroppedFieldsAreInTheSummaryAndStopAStrictCopy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		in, text, out, want string
		dropped             map[string]int64
	}{
		"JSON lines to csv": {
			"in.jsonl", `{"id":1}` + "\n" + `{"id":2,"email":"x"}` + "\n" + `{"id":3,"email":"y"}` + "\n", "out.csv", "id\n1\n2\n3\n", map[string]int64{"email": 2},
		},
		"a ragged csv": {
			"in.csv", "id,a\n1,x\n2,y,z\n3,y,\n", "out.jsonl", `{"id":"1","a":"x"}` + "\n" + `{"id":"2","a":"y"}` + "\n" + `{"id":"3","a":"y"}` + "\n", map[string]int64{"column 3": 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, s, r := copyTo(t, c.in, c.text, c.out)
			if r.code != 0 || got != c.want || !maps.Equal(s.DroppedFields, c.dropped) {
				t.Errorf("%q %+v %+v", got, s, r)
			}

			if _, _, r := copyTo(t, c.in, c.text, c.out, "--strict"); r.code != 1 {
				t.Errorf("strict: %+v", r)
			}
		})
	}

	s := run.Summary{DroppedFields: map[string]int64{"b": 1, "a": 1, "email": 7}}
	if got := s.DescribeDropped(); got != "email (7 records), a (1 record), b (1 record)" {
		t.Error(got)
	}
}

func TestAPrettyPrintedArrayIsCopiedByElement(t *testing.T) {
	t.Parallel()
	got, s, r := copyTo(t, "in.json", "[\n  {\n    \"id\": 1\n  },\n  {\n    \"id\": 2\n  }\n]\n", "out.jsonl")
	if r.code != 0 || s.Records != 2 || got != "{\"id\":1}\n{\"id\":2}\n" || !strings.Contains(r.err, "note: ") {
		t.Errorf("%q %+v", got, r)
	}
}

// Excel writes semicolons where the comma is the decimal sign.
func TestTheSeparatorOfACopyIsDetected(t *testing.T) {
	t.Parallel()
	const want = `{"id":"1","price":"2,50"}` + "\n"
	for text, note := range map[string]string{
		"id;price\n1;2,50\n":                    `fields are separated by ';'`,
		"id\tprice\r\n1\t2,50\r\n":              `fields are separated by '\t'`,
		"id|price\n1|\"2,50\"\n":                `fields are separated by '|'`,
		"id,price\n1,\"2,50\"\n":                "",
		"sep=;\r\nid;price\r\n1;2,50\r\n":       "",
		"\xef\xbb\xbfSEP=^\nid^price\n1^2,50\n": "",
	} {
		got, _, r := copyTo(t, "in.csv", text, "out.jsonl")
		if r.code != 0 || got != want || !strings.Contains(r.err, note) || note == "" && r.err != "" {
			t.Errorf("%q: %q %+v", text, got, r)
		}
	}

	got, _, r := copyTo(t, "in.csv?csv.header=false&csv.columns=id,price", "sep=;\n1;2,50\n", "out.jsonl")
	if r.code != 0 || got != want {
		t.Errorf("no header: %q %+v", got, r)
	}
}

func TestStrictReachesTheColumnsOfBothSides(t *testing.T) {
	t.Parallel()
	r := mqbctl(t, "", "copy", "in.csv", "postgres://h/d?table=t&columns=auto", "--strict", "--print-config")
	if r.code != 0 || strings.Count(r.out, "on_mismatch: fail") != 2 {
		t.Errorf("%+v", r)
	}
}
