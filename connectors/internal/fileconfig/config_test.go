package fileconfig

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
)

func TestConfigErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		side route.Side
		cfg  Config
		want string
	}{
		{route.Input, Config{Format: "json"}, "path: is required"},
		{route.Input, Config{Path: "x", Format: "jsonl"}, `unknown format "jsonl"`},
		{route.Input, Config{Path: "*.log", Mode: "subscribe"}, "each new file"},
		{route.Input, Config{Path: "x", Mode: "subscribe", Delete: true}, "other subscribers"},
		{route.Input, Config{Path: "x", Mode: "group_subscribe", MoveTo: "done"}, "move_to: would take the file away"},
		{route.Input, Config{Path: "x", MoveTo: "done", Delete: true}, "contradicts delete"},
		{route.Input, Config{Path: "in/x", MoveTo: "in/"}, "would match the moved files"},
		{route.Input, Config{Path: "in/*/*.csv", MoveTo: "in"}, "would match the moved files"},
		{route.Input, Config{Path: "in/**/*.csv", MoveTo: "in/done"}, "would match the moved files"},
		{route.Input, Config{Path: "-", UnchangedFor: 1}, "unchanged_for: is for files"},
		{route.Input, Config{Path: "x", Mode: "subscribe", UnchangedFor: 1}, "is for whole files"},
		{route.Input, Config{Path: "x.avro", CompleteFiles: true}, "has no lines"},
		{route.Output, Config{Path: "x", MoveTo: "done"}, "move_to: has an effect only on an input"},
		{route.Input, Config{Path: "x", Delimiter: "0xzz"}, "not one byte in hex"},
		{route.Input, Config{Path: "x", Format: "csv"}, "csv.columns: is required"},
		{route.Input, Config{Path: "x", Format: "csv", CSV: CSVConfig{Header: true, Separator: "::"}}, "csv.separator: must be one ASCII byte"},
		{route.Input, Config{Path: "x", Format: "csv", CSV: CSVConfig{Header: true, Separator: "\""}}, "csv.separator"},
		{route.Input, Config{Path: "x", Format: "csv", CSV: CSVConfig{Header: true, OnMismatch: "drop"}}, "csv.on_mismatch"},
		{route.Output, Config{Path: "x", Format: "json", NameBy: "time"}, "use auto or source_position"},
		{route.Output, Config{Path: "x", Format: "csv", NameBy: "source_position", CSV: CSVConfig{Header: true, Separator: "auto"}}, "csv.separator: auto is for sources"},
		{route.Output, Config{Path: "x", Format: "csv", CSV: CSVConfig{Header: true, Columns: []string{"a", "b", "a"}}}, `csv.columns: "a" occurs twice`},
		{route.Output, Config{Path: "x", Delimiter: ","}, "delimiter: \",\" may occur in the JSON"},
		{route.Output, Config{Path: "x", Format: "json", Delimiter: " "}, "delimiter: \" \" may occur in the JSON"},
	} {
		if got := errors.Join(c.cfg.Validate(c.side)...); got == nil || !strings.Contains(got.Error(), c.want) {
			t.Errorf("%+v: %v, want %s", c.cfg, got, c.want)
		}
	}

	for _, ok := range []Config{{Path: "x", Format: "json", Delimiter: "\t"}, {Path: "x", Delimiter: "\x00"}, {Path: "x", Format: "raw", Delimiter: ";"},
		{Path: "x", Format: "csv", CSV: CSVConfig{Columns: []string{"a", "a"}}},
		{Path: "x", Format: "csv", NameBy: "source_position", CSV: CSVConfig{Header: true, Columns: []string{"a", "a"}}}} {
		if errs := ok.Validate(route.Output); len(errs) > 0 {
			t.Errorf("%+v: %v", ok, errs)
		}
	}

	for path, target := range map[string]string{"in/*.csv": "in/done", "in/**/*.csv": "in/.done", "in/**": "inbox"} {
		if errs := (&Config{Path: path, MoveTo: target}).Validate(route.Input); len(errs) > 0 {
			t.Errorf("%s to %s: %v", path, target, errs)
		}
	}

	for _, side := range []route.Side{route.Input, route.Output} {
		ok := Config{Path: "x", Format: "raw", NameBy: "source_position", Mode: "consume"}
		if errs := ok.Validate(side); len(errs) > 0 {
			t.Errorf("%s: %v", side, errs)
		}
	}
}

// Writers to standard output take turns, whatever its name is. A file has one writer, which knows
// its length.
func TestLettersMayGoToTheStandardOutputOfTheRoute(t *testing.T) {
	t.Parallel()
	for path, ok := range map[string]bool{"-": true, "/dev/stdout": true, "out": false} {
		c := Config{Path: path}
		if err := c.TakesLetters(&Config{Path: path}); (err == nil) != ok {
			t.Errorf("%s: %v", path, err)
		}
	}
}
