package main

import (
	"fmt"
	"path/filepath"
	"testing"
)

// Hazard: each run begins at the end again, and misses the records that arrived between two runs.
//
//tier:all
func TestOnlyTheFirstRunBeginsAtTheEndOfAFile(t *testing.T) {
	outputs := map[string]string{"file": toFile("a"), "fanout": pair(""), "parts": "file: {path: DIR/a, format: raw, name_by: source_position}"}
	for name, output := range outputs {
		for old, mode := range map[int]string{0: "subscribe", 3: "subscribe", 4: "group_subscribe, group_id: g, read_from_tail: true"} {
			t.Run(fmt.Sprint(name, " after ", old), func(t *testing.T) {
				c := newComposedRoute(t)
				c.input = "file: {path: DIR/in, format: raw, mode: " + mode + "}"
				c.run(old, output)
				c.run(2, output)

				written := "a"
				if parts, _ := filepath.Glob(filepath.Join(c.dir, "a", "part-*")); len(parts) == 1 {
					written = filepath.Join("a", filepath.Base(parts[0]))
				}

				c.wantFile(written, numbered(old, old+2))
			})
		}
	}
}

func TestPositionEarliestOverridesAStartAtTheEnd(t *testing.T) {
	c := newComposedRoute(t)
	c.input = "file: {path: DIR/in, format: raw, mode: subscribe}"
	c.run(2, toFile("a"))
	c.run(1, toFile("b"), "--position", "earliest")
	c.wantFile("b", numbered(0, 3))
}
