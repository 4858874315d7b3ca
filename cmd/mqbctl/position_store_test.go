package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestRunNamesTheCommandThatMovesAnUnchangedRoute(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := filepath.Join(dir, "out.txt")
	text := fmt.Sprintf("routes: {r: {input: {file: {path: %q, format: raw}}, output: {file: {path: %q, format: raw}}", writeFile(t, "in.txt", "a\n"), out)
	file := writeFile(t, "r.yaml", text+"}}")
	runFile(t, file, dir)

	_, r := runFile(t, file, dir, "--position", "earliest")
	if !strings.Contains(r.err, "keeps its position (to get all its records from the start, give the output a new path") || r.code != 0 {
		t.Fatalf("the position was ignored silently: %+v", r)
	}

	// The warning comes before the question, and its advice works.
	command := "checkpoint reset r --data-dir " + filepath.Join(dir, "state")
	r = mqbctl(t, "n\n", strings.Fields(command)...)
	wantFailure(t, r, 5, "warning: after this move, route r stops", "existing_parts: skip to append to them)\nThis reads up to 1 record of route r again")

	file = writeFile(t, "r.yaml", text+", existing_parts: skip}}")
	runFile(t, file, dir)
	if r := mqbctl(t, "y\n", strings.Fields(command)...); r.code != 0 || strings.Contains(r.err, "warning") {
		t.Errorf("%+v", r)
	}

	if _, r := runFile(t, file, dir); r.code != 0 || string(wholeFile(t, out)) != "a\na\n" {
		t.Errorf("got %q: %+v", wholeFile(t, out), r)
	}
}

func TestApplySaysWhichRecordsANewRouteSkips(t *testing.T) {
	t.Parallel()
	const (
		beginning = "starts at the beginning"
		changes   = "starts with changes only; consume: capture_all also reads existing "
		postgres  = `postgres_cdc: {url: "postgres://u@127.0.0.1:1/d", publication: p`
		mysql     = `mysql_cdc: {url: "mysql://u@127.0.0.1:1/d"`
		mongodb   = `mongodb: {url: "mongodb://127.0.0.1:1", database: d, collection: c`
		nats      = `nats: {url: "nats://127.0.0.1:1", stream: s`
		redis     = `redis_streams: {url: "redis://127.0.0.1:1", stream: s`
	)

	n := newNode(t)
	for input, want := range map[string]string{
		postgres:                            changes + "rows",
		postgres + ", consume: capture_all": beginning,
		mysql:                               changes + "rows",
		mongodb:                             beginning,
		mongodb + ", consume: capture_new":  changes + "documents",
		nats:                                beginning,
		nats + ", deliver_policy: last":     "starts at the newest message; deliver_policy: all reads all",
		nats + ", deliver_policy: new, consumer: c": "starts with new messages, unless its consumer exists; deliver_policy: all reads all",
		redis:                             "starts with new entries, unless its group exists; read_from_start: true reads all",
		redis + ", read_from_start: true": beginning,
		`sequence: {endpoints: [{kafka: {url: "127.0.0.1:1", topic: a}}, {kafka: {url: "127.0.0.1:1", topic: b}}]`: "starts with new records; mqbctl checkpoint reset reads all",
	} {
		r := n.runCtl(t, "routes: {r: {input: {"+input+"}}, output: null}}", "apply", "-", "--dry-run", "-o", "json")
		if r.code != 0 || !strings.Contains(r.out, `"`+want+`"`) {
			t.Errorf("%s: want %q: %+v", input, want, r)
		}
	}
}
