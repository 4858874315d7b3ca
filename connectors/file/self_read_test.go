package file

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// A route whose output is its own input reads its own records, and fills the disk.
func TestARouteThatReadsWhatItWritesIsRefused(t *testing.T) {
	t.Parallel()
	types := connectors.NewRegistry([]connectors.Type{Type()}, nil)
	for _, c := range []struct {
		in, out string
		parts   bool
		folders string
		refused bool
	}{
		{in: "a.csv", out: "a.csv", refused: true},
		{in: "a.csv", out: "./dir/../a.csv", refused: true},
		{in: "*.csv", out: "a.csv", refused: true},
		{in: "data/**", out: "data/out/x.jsonl", refused: true},
		{in: "data/*", out: "data", parts: true, refused: true},
		{in: "data/*.bin", out: "data", parts: true, refused: true},
		{in: "a-*.csv", out: "a-${partition}.csv", refused: true},
		{in: "*.csv", out: "a.jsonl"},
		{in: "data/*", out: "data/out/x.jsonl"},
		{in: "data/*.csv", out: "data", parts: true},
		{in: "*.csv", out: ".a.csv"},
		{in: "data/**/*.csv", out: "data/.done/a.csv"},
		{in: ".data/**/*.csv", out: ".data/a.csv", refused: true},
		{in: "data/**/.*.csv", out: "data/x/.a.csv", refused: true},
		{in: "out/*/*.bin", out: "out", folders: "city", refused: true},
		{in: "out/day=2026-*/city={a,b}/*", out: "out", folders: "day(at), city", refused: true},
		{in: "out/d*/**", out: "out", folders: "day(at), city", refused: true},
		{in: "out/*.bin", out: "out", folders: "city"},
		{in: "out/town=*/*", out: "out", folders: "city"},
		{in: "in/city=*/*", out: "out", folders: "city"},
		{in: "-", out: "-"},
		{in: "a.csv", out: "a.csv.d", parts: true},
	} {
		text := fmt.Sprintf("routes:\n  r:\n    input: {file: {path: %q, format: raw}}\n    output: {file: {path: %q, format: raw", c.in, c.out)
		if c.parts {
			text += ", name_by: source_position"
		} else if c.folders != "" {
			text += ", folders: [" + c.folders + "]"
		}

		_, err := route.Decode("r.yaml", []byte(text+"}}\n"), types, route.Options{})
		if got := err != nil && strings.Contains(err.Error(), "r.yaml:4:5: route r: output: the input reads this output"); got != c.refused {
			t.Errorf("%s to %s: %v", c.in, c.out, err)
		}
	}
}
