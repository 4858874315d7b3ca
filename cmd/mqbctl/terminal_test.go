package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// Hazard: a file or route name with an escape sequence controls the operator's terminal.
func TestNamesDoNotControlTheTerminal(t *testing.T) {
	t.Parallel()
	type view struct {
		Name string `json:"name"`
	}
	for _, name := range []string{"\x1b]0;owned\x07", "\x1b[2J", "a\u009b2Jb", "a\u202eb", "a\rb\x7f"} {
		for _, format := range []string{"table", "json", "yaml", "error"} {
			var out bytes.Buffer
			c := &cli.App{Out: &out, Err: cli.SafeWriter{Writer: &out}, Format: format}
			if format == "error" {
				fmt.Fprintln(c.Err, "no such route:", name)
			} else if err := c.Print(view{name}, func(w io.Writer) { cli.WriteTable(w, "NAME", [][]string{{name}}) }); err != nil {
				t.Fatal(err)
			}

			if bytes.ContainsFunc(out.Bytes(), func(r rune) bool { return r != '\n' && cli.IsControl(r) }) {
				t.Errorf("%s: %q", format, out.String())
			}

			var got view
			read := map[string]func([]byte) error{
				"json": func(b []byte) error { return json.Unmarshal(b, &got) },
				"yaml": func(b []byte) error { return yaml.Unmarshal(b, &got) },
			}[format]
			if read == nil {
				continue
			}

			if err := read(out.Bytes()); err != nil || got.Name != name {
				t.Errorf("%s: %q is read as %q: %v", format, out.String(), got.Name, err)
			}
		}
	}
}
