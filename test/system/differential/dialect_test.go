//go:build servers

package differential

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// withTextArithmetic has the results of the routes that calculate with the text "7". mq-bridge refuses that record.
var withTextArithmetic = map[string]string{
	"expression: on_error pass_through": `{"a":10}` + "\n" + `{"a":300}` + "\n" + `{"a":14}` + "\n",
	"expression: a variable":            `{"x":10,"y":11}` + "\n" + `{"x":300,"y":301}` + "\n" + `{"x":14,"y":15}` + "\n",
}

// withOtherSpellings has the results of the routes with paths that find nothing in mq-bridge. mqb then tries its other spellings.
var withOtherSpellings = map[string]string{
	"mapping: places are not names":           `{"a":1,"b":2,"c":3,"d":4,"e":5,"f":1}` + "\n" + `{"a":6,"f":6}` + "\n",
	"mapping: numbers as names and as places": `{"a":{"x":1},"b":{"x":1},"c":5,"e":1,"f":2,"g":7}` + "\n",
	"expression: a dollar is null": `{"a":null,"b":"1","c":5,"d":{"e":1}}` + "\n" + `{"a":null,"b":"2","c":5,"d":{"e":1}}` + "\n" +
		`{"a":null,"b":"x","c":5,"d":{"e":1}}` + "\n",
}

// withPostgresCells changes the recorded csv: mqb writes null as an empty cell, and an empty text as "".
var withPostgresCells = strings.NewReplacer(",null,", ",,", "\tnull\t", "\t\t", `,1,,,"{`, `,1,"","","{`, "\t1\t\t\t\"{", "\t1\t\"\"\t\"\"\t\"{")

// testdata/dialect.py recorded the results of these routes with mq-bridge 1.2.0. Where mqb
// differs on purpose (docs/reference/comparison.md), a key asks for what mq-bridge does. The defaults of these keys are
// pinned by TestAKeyWithAMissingPartIsAnError, TestSavedCSVGivesTheSameRecordsAfterEachRestart and TestAStopNamesTheLineOfItsRecordAndWhatToDo.
//
//tier:soak
func TestRoutesDoWhatTheyDoInMQBridge(t *testing.T) {
	t.Parallel()
	var cases []struct {
		Name, Route, Out string
		Files            map[string]string
	}

	if err := json.Unmarshal(readFile(t, "testdata/dialect.json"), &cases); err != nil {
		t.Fatal(err)
	}

	dirs := t.TempDir() // names of subtests can contain characters that need quotes in YAML
	for i, c := range cases {
		c.Out = cmp.Or(withTextArithmetic[c.Name], withOtherSpellings[c.Name], c.Out)
		if strings.HasPrefix(c.Name, "csv output, ") {
			c.Out = withPostgresCells.Replace(c.Out)
		}

		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(dirs, strconv.Itoa(i))
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}

			for name, text := range c.Files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}

			text := strings.NewReplacer("DIR", dir, "deduplication: {", "deduplication: {on_missing_key: message_id, ").Replace(c.Route)
			if c.Name == "csv input: other letters" {
				text = strings.Replace(text, "format: csv", "format: csv, csv: {trim_spaces: never}", 1)
			}

			if !strings.Contains(text, "- dlq:") {
				text += "on_error: drop\n"
			}

			spec := writeTemp(t, []byte(text))
			cmd := exec.CommandContext(t.Context(), filepath.Join(fleettest.Build(t, ""), "mqbctl"), "run", spec, "--data-dir", filepath.Join(dir, "state"))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%s\n%v\n%s", c.Route, err, out)
			}

			got, err := os.ReadFile(filepath.Join(dir, "out"))
			if err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}

			if string(got) != c.Out && !reflect.DeepEqual(decodedLines(string(got)), decodedLines(c.Out)) {
				t.Errorf("%s\ngot\n%s\nwant\n%s", c.Route, got, c.Out)
			}
		})
	}
}

// decodedLines decodes JSON lines, because the order of fields may differ. Other lines
// are compared as text.
// TestTransformMapping pins the order and the digits that this hides.
func decodedLines(text string) []any {
	var values []any
	for line := range strings.Lines(text) {
		var v any
		if json.Unmarshal([]byte(line), &v) != nil {
			v = "text: " + line
		}

		values = append(values, v)
	}

	return values
}
