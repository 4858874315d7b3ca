package builtin_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/route"
)

const firstStatement = `"INSERT INTO a VALUES (${payload:a})"`

func decodeSQLOutput(keys string) (*route.Spec, error) {
	text := `{input: {file: {path: a}}, exit_on_empty: true, output: {sqlx: {url: "postgres://h/d", ` + keys + `}}}`
	file, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{})
	if err != nil {
		return nil, err
	}

	return file.Routes[0], nil
}

func TestAListOfStatementsIsRefusedWithTheReason(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`"DELETE FROM a; INSERT INTO a VALUES (${payload:a})"`: "make insert_query a list",
		`[]`:                                 "must not be empty",
		`[FIRST, ""]`:                        "statement 2: is empty",
		`[FIRST, [a]]`:                       "insert_query[1]: must be a string",
		`[FIRST, commit]`:                    "statement 2: COMMIT could end",
		`[FIRST, "SELECT 1; SELECT 2"]`:      "statement 2: use only one statement",
		`[FIRST, "SELECT '${payload:a}'"]`:   "statement 2: a token is inside quotes",
		`[DELETE FROM a, DELETE FROM b]`:     "no token",
		`[FIRST, FIRST], bulk_copy: true`:    "bulk_copy: cannot be combined with a list",
		`[FIRST, FIRST], load_mode: replace`: "replace cannot be combined with a list",
		`[FIRST, FIRST], columns: auto`:      "cannot be combined with insert_query",
	} {
		if _, err := decodeSQLOutput("insert_query: " + strings.ReplaceAll(keys, "FIRST", firstStatement)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", keys, err, want)
		}
	}
}

func TestAListOfStatementsIsStoredMaskedAndRead(t *testing.T) {
	t.Parallel()
	spec, err := decodeSQLOutput(`insert_query: [` + firstStatement + `, "UPDATE b SET c = hmac(${metadata:m}, 'hunter2') WHERE id = ${payload:b}"]`)
	if err != nil {
		t.Fatal(err)
	}

	stored, err := route.Decode("r.yaml", []byte(spec.Normalized()), builtin.Registry(), route.Options{})
	if err != nil || stored.Routes[0].Output.TargetFingerprint() != spec.Output.TargetFingerprint() || !strings.Contains(spec.Normalized(), "- "+firstStatement+"\n") {
		t.Errorf("%v:\n%s", err, spec.Normalized())
	}

	if masked := spec.Masked(); strings.Contains(masked, "hunter2") || !strings.Contains(masked, "UPDATE b") {
		t.Errorf("masked as\n%s", masked)
	}

	if names := steppath.ReadBy(spec.Output.Config); !slices.Equal(names.Fields, []string{"a", "b"}) || !slices.Equal(names.Metadata, []string{"m"}) {
		t.Errorf("it reads %v", names)
	}

	if !spec.Output.SinkCapabilities().Updates {
		t.Error("the UPDATE of the second statement went unnoticed")
	}
}
