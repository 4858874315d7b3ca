package file

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/message"
)

var people = []string{`{"id":"1","name":"Ann"}`, `{"id":"2","name":"Lee, Bo"}`, `{"id":"3","name":"Cy"}`}

// savedFiles are ways to save people, with the keys that they need.
var savedFiles = map[string]struct {
	text string
	csv  CSVConfig
}{
	"CR":                    {text: "id,name\r1,Ann\r2,\"Lee, Bo\"\r3,Cy\r"},
	"CR, then others":       {text: "id,name\r1,Ann\r\n2,\"Lee, Bo\"\n3,Cy\r"},
	"CR CR LF":              {text: "id,name\r\r\n1,Ann\r\r\n2,\"Lee, Bo\"\r\r\n3,Cy\r\r\n"},
	"CR and a declaration":  {text: "sep=;\rid;name\r1;Ann\r2;Lee, Bo\r3;Cy\r"},
	"CR and semicolons":     {text: "id;name\r1;Ann\r2;Lee, Bo\r3;Cy\r", csv: CSVConfig{Separator: "auto"}},
	"empty rows":            {text: " \n,\nid,name\n,\n1,Ann\n   \n2,\"Lee, Bo\"\n\t, \r\n,,,\n3,Cy\n,\n"},
	"semicolons":            {text: "id;name\n1;Ann\n2;Lee, Bo\n;\n3;Cy\n"},
	"tabs":                  {text: "id\tname\n1\tAnn\n2\tLee, Bo\n\t\n3\tCy\n"},
	"spaces around names":   {text: " id ,name\u00a0\n1,Ann\n2,\"Lee, Bo\"\n3,Cy\n"},
	"spaces after commas":   {text: "id, name\n1, Ann\n2, \"Lee, Bo\" \n3, Cy\n"},
	"spaces around cells":   {text: "id,name\n 1 ,Ann\n2,\"Lee, Bo\"\n3,Cy \n", csv: CSVConfig{TrimSpaces: "always"}},
	"unused columns":        {text: "id,name,,\n1,Ann,,\n2,\"Lee, Bo\",,\n3,Cy,,\n"},
	"a title":               {text: "\ufeff\"People\r\n\r\nid;name\r\n1;Ann\r\n2;Lee, Bo\r\n3;Cy\r\n", csv: CSVConfig{SkipRows: new(2)}},
	"a title and CR":        {text: "People\rid,name\r1,Ann\r2,\"Lee, Bo\"\r3,Cy\r", csv: CSVConfig{SkipRows: new(1)}},
	"a title and no header": {text: "People\n1;Ann\n2;Lee, Bo\n3;Cy\n", csv: CSVConfig{SkipRows: new(1), Columns: []string{"id", "name"}}},
}

func csvWith(csv CSVConfig) Config {
	csv.Header = len(csv.Columns) == 0
	return Config{Format: "csv", CSV: csv}
}

func TestSavedCSVGivesTheSameRecordsAfterEachRestart(t *testing.T) {
	t.Parallel()
	for name, file := range savedFiles {
		if got := newRig(t, csvWith(file.csv), file.text).resumed(); !slices.Equal(got, people) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestSavedCSVGivesTheSameRecordsWhileItIsWritten(t *testing.T) {
	t.Parallel()
	for name, file := range savedFiles {
		r := newRig(t, csvWith(file.csv), "")
		rd := r.mustOpen(message.Position{})
		var all []string
		for i := range len(file.text) {
			write(t, r.path, file.text[i:i+1])
			got, _, err := drain(t, rd)
			if !errors.Is(err, connectors.ErrEndOfInput) {
				t.Fatalf("%s, after %q: %v", name, file.text[:i+1], err)
			}

			all = append(all, got...)
		}

		if !slices.Equal(all, people) {
			t.Errorf("%s: %q", name, all)
		}
	}
}

func TestMisleadingCSVIsRefusedWithTheKeyToSet(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"People\nid,name\n1,Ann\n":                                "csv.skip_rows: 1,",
		"People,\n,\nid,name\n1,Ann\n":                            "csv.skip_rows: 2,",
		"People\rname,city\rAnn,Rome\r":                           "csv.skip_rows: 1,",
		"# Exported, in 2026\n# by Ann\nid,name\n1,Ann\n":         "csv.skip_rows: 2,",
		"People, 2026\nid;name;city\n1;Ann;Rome\n":                "csv.skip_rows: 1,",
		"sep=;\nPeople\nid;name\n1;Ann\n":                         "csv.skip_rows: 1,",
		"Bank\nAccount,12\n\nday,text,amount\n2026-01-02,Tea,3\n": "csv.skip_rows: 3,",
		"Who,,Values,\nid,name,low,high\n1,Ann,2,3\n":             "csv.skip_rows: 1,",
		"\"\",\"\"\n\"id\",\"name\"\n\"1\",\"Ann\"\n":             "csv.skip_rows: 1,",
		"Sales\nland,2025,2026\nIT,1,2\n":                         "csv.skip_rows: 1,",
		"i\x00d\x00,\x00n\x00\n\x001\x00,\x00A\x00\n\x00":         "set encoding",
	} {
		got, _, err := drain(t, newRig(t, csvFile, text).mustOpen(message.Position{}))
		if len(got) > 0 || connectors.Classify(err) != connectors.ClassData || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}

	_, _, err := drain(t, newRig(t, csvWith(CSVConfig{Separator: "comma"}), "id;name\n1;Ann\n").mustOpen(message.Position{}))
	if !strings.Contains(err.Error(), "separated by ';', not by ',' (set csv.separator") {
		t.Error(err)
	}

	r := newRig(t, csvFile, "id,name\n1,Ann\r2,Bo\r\n")
	r.expect()
	if len(r.bad) != 1 || !strings.Contains(r.bad[0].Err.Error(), "lines end with CR") {
		t.Errorf("%+v", r.bad)
	}
}

// With commas, this header also looks like a title.
func TestSkipRowsDoesNotHideAWrongSeparator(t *testing.T) {
	t.Parallel()
	r := newRig(t, csvWith(CSVConfig{Separator: "comma", SkipRows: new(0)}), "name;city\nLee, Bo;Rome\n")
	if got, _, err := drain(t, r.mustOpen(message.Position{})); len(got) > 0 || !strings.Contains(err.Error(), "set csv.separator") {
		t.Errorf("%q, %v", got, err)
	}
}

func TestRotatedFileIsReadAsUnderItsFirstName(t *testing.T) {
	t.Parallel()
	r := newRig(t, csvFile, "")
	r.path += ".tsv"
	r.cfg.Path = r.path
	write(t, r.path, "id\tname, given\n1\tLee, Bo\n")
	_, at, _ := drain(t, r.mustOpen(message.Position{}))

	write(t, r.path, "2\tMay, Cy\n")
	must(t, os.Rename(r.path, r.path+".1"))
	if got, _, err := drain(t, r.mustOpen(at)); !slices.Equal(got, []string{`{"id":"2","name, given":"May, Cy"}`}) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestTitleInTheNextFileOfALogIsRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t, csvFile, "id,name\n1,Ann\n")
	first := r.mustOpen(message.Position{})
	_, _, _ = drain(t, first)

	must(t, os.Rename(r.path, r.path+".1"))
	write(t, r.path, "People\nid,name\n2,Bo\n")
	if _, err := r.log.Read(t.Context()); err == nil || !strings.Contains(err.Error(), "csv.skip_rows: 1,") {
		t.Error(err)
	}
}

func TestOrdinaryCSVIsNotTakenForAnotherLayout(t *testing.T) {
	t.Parallel()
	for text, first := range map[string]string{
		",name,n\nr1,Ann,NA\nr2,Bo,3\nr3,Cy,4\n": `{"":"r1","name":"Ann","n":"NA"}`,
		"#,name\nA,Ann\nB,Bo\n":                  `{"#":"A","name":"Ann"}`,
		"# x,y\n1,2\n3,4\n":                      `{"# x":"1","y":"2"}`,
		"#name,city\nAnn,Rome\nBo,Oslo\n":        `{"#name":"Ann","city":"Rome"}`,
		"name\nAnn\nLee, Bo\nCy\n":               `{"name":"Ann"}`,
		"tags\na;b\nc;d\n":                       `{"tags":"a;b"}`,
		"id,tags\nx,a;b\ny,c;3\n":                `{"id":"x","tags":"a;b"}`,
		"name; given\nAnn\n":                     `{"name; given":"Ann"}`,
		"a,a ,\" b\"\n1,2,3\n":                   `{"a":"1","a ":"2"," b":"3"}`,
		"id, name\n1,Ann \n":                     `{"id":"1","name":"Ann "}`,
		"id,name,\n1,Ann,late\n":                 `{"id":"1","name":"Ann","":"late"}`,
		"\"a\rb\",c\n1,x\ry\n":                   `{"a\rb":"1","c":"x\ry"}`,
		"a,b\n\"\",\" \"\n":                      `{"a":"","b":" "}`,
	} {
		if got := newRig(t, csvFile, text).resumed(); len(got) == 0 || got[0] != first {
			t.Errorf("%q: %q", text, got)
		}
	}

	newRig(t, csvWith(CSVConfig{SkipRows: new(0)}), "name\nLee,Bo\n").expect(`{"name":"Lee"}`)
	newRig(t, csvWith(CSVConfig{TrimSpaces: "never"}), "a, b\n1, 2\n").expect(`{"a":"1"," b":" 2"}`)
}

func TestEmptyCellsAreNullOnRequest(t *testing.T) {
	t.Parallel()
	cfg := csvWith(CSVConfig{EmptyAsNull: true})
	newRig(t, cfg, "a,b\n,\"\"\n\n \n,\n1, \n").expect(`{"a":null,"b":""}`, `{"a":null,"b":null}`, `{"a":"1","b":" "}`)
	newRig(t, cfg, "a\n\n\"\"\r\n\r\n1\n").expect(`{"a":null}`, `{"a":""}`, `{"a":null}`, `{"a":"1"}`)
}

// The first release read titles as headers, and empty rows as records.
func TestCSVPositionsOfTheFirstReleaseResume(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		read, rest string
		records    int64
		want       string
	}{
		{"id,name\n,\n1,Ann\n", " \n2,Bo\n", 2, `3 {"id":"2","name":"Bo"}`},
		{"id,name\r\r\n1,Ann\r\r\n", "2,Bo\r\r\n", 1, `1 {"id":"2","name":"Bo"}`},
		{"People\nid,name\n", "2,Bo\n", 1, `1 {"People":"2"}`},
	} {
		at := records.Position{Offset: int64(len(c.read)), Record: c.records}
		b, err := newRig(t, csvFile, c.read+c.rest).mustOpen(at.Encode()).Read(t.Context())
		must(t, err)
		if got := fmt.Sprintf("%d %s", b.Msg(0).Ordinal, b.Payload(0)); got != c.want {
			t.Errorf("%q: %s", c.read, got)
		}

		b.Release()
	}
}

func TestCSVPartThatTheFirstReleasePromisedIsFinished(t *testing.T) {
	t.Parallel()
	claim := previewClaim("a,b,c\nnull,, \n", records.Position{Offset: 9, Record: 1, File: "v1:1:2:3:4"})
	for payload, want := range map[string]bool{`{"a":null,"b":"","c":" "}`: true, `{"a":1,"b":"","c":" "}`: false} {
		if got := keepsPromise(t, Config{Format: "csv"}, claim, batchOf(payload)); got != want {
			t.Errorf("%s keeps the promise: %v", payload, got)
		}
	}

	r := newRig(t, csvFile, "a,b\n,\n1,2\n,\n")
	r.intents = []checkpoint.Intent{{Last: 1, Records: 2}}
	rd := r.mustOpen(message.Position{})
	if got, _, _ := drain(t, rd); !slices.Equal(got, []string{`{"a":"","b":""}`, `{"a":"1","b":"2"}`}) {
		t.Errorf("%q", got)
	}
}

func TestEmptyRowsAreSkippedWhileReadingAhead(t *testing.T) {
	t.Parallel()
	const rows = 30_000
	r := newRig(t, csvFile, "id,name\n"+strings.Repeat(strings.Repeat("1,Ann Miller of Rome\n", 999)+",\n", rows/1000))
	rd := r.mustOpen(message.Position{})
	r.src.MinReadAhead = 1
	got, end, _ := drain(t, rd)
	if number, _ := end.Number(); len(got) != rows-rows/1000 || number != rows {
		t.Errorf("%d records, up to number %d", len(got), number)
	}
}

func TestCSVIsNotAppendedToAFileOfAnotherDialect(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"id;name\n1;Ann\n": "separated by ';'", "id,name\r1,Ann\r": "end with CR"} {
		cfg, claim := csvFile, ordersClaim(1)
		cfg.Path, claim.Spec.ExistingParts = t.TempDir()+"/out.csv", "skip"
		must(t, os.WriteFile(cfg.Path, []byte(text), 0o600))
		if _, err := appendTo(t, cfg, claim); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
