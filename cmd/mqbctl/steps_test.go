package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestARouteKeepsItsPositionAndStateWhenItChangesToSteps(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	words := strings.NewReplacer("DIR", dir, "RENAME", `{transform: {expression: "{n: id}"}}`, "DOUBLE", `{transform: {expression: "{n: n * 2}"}}`,
		"ONCE", `{deduplication: {key: "${payload:n}", ttl_seconds: 3600, store: "sqlite://`+dir+`/keys.db"}}`)

	var input string
	var explained []string
	for _, version := range []struct{ records, in, out, want string }{
		{"{\"id\":1}\n{\"id\":2}\n", "middlewares: [ONCE, RENAME]", "middlewares: [{filter: n > 2}, DOUBLE]", "{\"n\":4}\n"},
		{"{\"id\":2}\n{\"id\":3}\n", "steps: [RENAME, ONCE]", "steps: [DOUBLE, {filter: n > 2}]", "{\"n\":4}\n{\"n\":6}\n"},
	} {
		input += version.records
		if err := os.WriteFile(filepath.Join(dir, "in"), []byte(input), 0o600); err != nil {
			t.Fatal(err)
		}

		file := writeFile(t, "r.yaml", words.Replace("input: {file: {path: DIR/in, format: raw}, "+version.in+"}\n"+
			"output: {fanout: [{fanout: [{file: {path: DIR/out, format: raw}, "+version.out+"}]}, {fanout: [{file: {path: DIR/all}}]}]}\n"))
		if r := mqbctl(t, "", "preview", file); !strings.Contains(r.out, `{"n":4}`) {
			t.Errorf("preview: %+v", r)
		}

		r := mqbctl(t, "", "run", "--data-dir", filepath.Join(dir, "state"), file)
		if got := string(wholeFile(t, filepath.Join(dir, "out"))); r.code != 0 || got != version.want {
			t.Fatalf("%s: got %s: %+v", version.in, got, r)
		}

		explained = append(explained, mqbctl(t, "", "explain", file).out)
	}

	if explained[0] != explained[1] || !strings.Contains(explained[1], "transform → deduplication") {
		t.Error(explained)
	}
}
