package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/dlqcmd"
	"github.com/mqbridge/mqb/test/harness"
)

func (n letterNode) ctl(role, stdin string, args ...string) result {
	return mqbctl(n.route.T, stdin, append([]string{"--server", n.Address(), "--token-file", n.tokens + "/" + role}, args...)...)
}

// awaitBlocking returns the id of the record that blocks the route at a step.
func (n letterNode) awaitBlocking(step, payload string) string {
	n.route.Helper()
	var got result
	eventually(n.route.T, "a record blocks the route", func() bool {
		got = n.dlq("operate", "blocking", "r", "-o", "json")
		return !strings.Contains(got.out+got.err, "no record blocks")
	})

	var found dlq.Blocking
	if err := json.Unmarshal([]byte(got.out), &found); err != nil || found.Record.Entry != step || !strings.Contains(dlqcmd.FormatValue(found.Record.Payload), payload) {
		n.route.Fatalf("want %s at %s, got %s%s", payload, step, got.out, got.err)
	}

	return found.Record.ID.String()
}

func (n letterNode) setAside(step, payload string) (id string) {
	n.route.Helper()
	id = n.awaitBlocking(step, payload)
	wantResult(n.route.T, n.dlq("operate", "set-aside", "r", "--id", id), 0, "set aside as dead letter "+id)

	return id
}

func (r *mendedRoute) awaitRow(table string, n int) {
	r.Helper()
	eventually(r.T, "the route has continued", func() bool {
		return harness.SQLiteValue[int](r.T, r.path("a.db"), fmt.Sprint("SELECT count(*) FROM ", table, " WHERE n = ", n)) > 0
	})
}

//tier:all
func TestRecordsThatTheInputAStepOrTheOutputRefusesAreSetAsideAndReplayed(t *testing.T) {
	t.Setenv("EDITOR", `sed -i -e 's/"lots.*"/4/' -e 's/"many"/5/' -e 's/^2,.*/{"n":2}/'`)
	r := newMendedRoute(t, "n\n1\n2,private\x1b[2J\n3\nlots\nmany\n6\n7\n8\n")
	r.refuse("a", "new.n = 7", "no sevens")
	r.write("r.yaml", `r: {input: {file: {path: DIR/in, format: csv, csv: {on_mismatch: fail}}, steps: [{cast: {n: integer}}]}, output: {`+toColumns("a")+`}}`)
	node := startLetterNode(r)
	node.apply()

	id := node.awaitBlocking("read", "2,private")
	for _, command := range [][2]string{{"read", "routes"}, {"read", "doctor"}, {"operate", "leases"}} {
		eventually(t, command[1]+" names the command", func() bool {
			got := node.ctl(command[0], "", command[1], "-o", "json")
			return strings.Contains(got.out, "mqbctl dlq set-aside r")
		})
	}

	wantResult(t, node.dlq("read", "blocking", "r"), 5, "this needs operate")
	wantResult(t, node.dlq("read", "set-aside", "r", "--id", id), 5, "this needs operate")
	wantResult(t, node.dlq("operate", "set-aside", "r", "--id", id[:2]), 2, "is not the id")
	wantResult(t, node.ctl("operate", "n\n", "dlq", "set-aside", "r"), 5, "2,private?[2J")
	wantResult(t, node.ctl("operate", "y\n", "dlq", "set-aside", "r"), 0, "set aside as dead letter "+id)

	node.awaitBlocking("input:cast", "lots")
	wantResult(t, node.dlq("operate", "set-aside", "r", "--id", id), 5, "no blocking record has the id")
	node.setAside("input:cast", "lots")
	node.setAside("input:cast", "many")
	node.setAside("output", `{"n":7}`)
	r.awaitRow("a", 8)
	r.wantRows("a", "1,3,6,8")

	wantResult(t, node.dlq("operate", "replay", "r"), 1, "3 failed again")
	wantResult(t, node.dlq("operate", "list", "r"), 0, "\n4 dead letters in the cluster")
	r.refuse("a", "0", "")
	wantResult(t, node.dlq("admin", "replay", "r", "--edit"), 0, "\n4 dead letters replayed")
	wantResult(t, node.dlq("operate", "list", "r"), 0, "\n0 dead letters")
	r.wantRows("a", "1,2,3,4,5,6,7,8")

	if log := r.read("log"); !strings.Contains(log, "letter="+id) || !strings.Contains(log, `dlq/set-aside" status=200 partition=`) || strings.Contains(log, "private") {
		t.Errorf("the log has a payload, or lacks the audit line:\n%s", log)
	}
}

// The step gives the record another payload in each run.
//
//tier:all
func TestARecordIsSetAsideOnlyForTheOutputThatRefusesIt(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, numbered(1, 4))
	r.refuse("a", "new.n = 2", "no")
	r.refuse("b", "0", "")
	r.define(`{transform: {expression: "{n: n, at: rand(1000000000)}"}}`, "fanout: [{name: a, "+toColumns("a")+"}, {name: b, "+toColumns("b")+"}]")
	node := startLetterNode(r)
	node.apply()

	node.setAside("output/a", `"n":2`)
	r.awaitRow("a", 3)
	r.awaitRow("b", 3)
	r.wantRows("a", "1,3")

	wantResult(t, node.dlq("operate", "replay", "r"), 1, "1 failed again")
	r.refuse("a", "0", "")
	wantResult(t, node.dlq("operate", "replay", "r"), 0, "1 dead letter replayed")
	r.wantRows("a", "1,2,3")
	r.wantRows("b", "1,2,3")
}

// The second record blocks before the position has passed the first.
//
//tier:all
func TestARecordStaysAsideWhenItsStepIsRemoved(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, numbered(1, 4))
	r.refuse("a", "0", "")
	r.define(`{transform: {expression: "{n: upper(n)}"}}`, toColumns("a"))
	node := startLetterNode(r)
	node.apply()

	node.setAside("input:transform", `{"n":1}`)
	node.awaitBlocking("input:transform", `{"n":2}`)
	r.define("", toColumns("a"))
	wantResult(t, node.ctl("admin", "", "apply", r.path("r.yaml"), "--position", "keep"), 0, "")

	r.awaitRow("a", 3)
	wantResult(t, node.dlq("operate", "replay", "r", "--at", "output"), 0, "1 dead letter replayed")
	r.wantRows("a", "1,2,3")
}

//tier:all
func TestARecordThatCannotBeKeptWholeIsNotSetAside(t *testing.T) {
	t.Parallel()
	const refuses = `{transform: {expression: "{n: upper(n)}"}}`
	for says, c := range map[string]struct {
		size                 int
		setting, steps, step string
	}{
		"the cluster keeps at most":  {aside.MaxBytes, "", refuses, "output:transform"},
		"pack joins several records": {1, "", "{pack: {}}, " + refuses, "output:transform"},
		"its end would be lost":      {5000, "max_record_bytes: 2048, ", "", "read"},
	} {
		t.Run(says, func(t *testing.T) {
			t.Parallel()
			r := newMendedRoute(t, `{"n":1,"text":"`+strings.Repeat("x", c.size)+"\"}\n")
			r.write("r.yaml", "r: {"+c.setting+"input: {file: {path: DIR/in, format: raw}}, output: {"+toFile("out")+", steps: ["+c.steps+"]}}")
			node := startLetterNode(r)
			node.apply()

			wantResult(t, node.dlq("operate", "set-aside", "r", "--id", node.awaitBlocking(c.step, "")), 5, says)
			wantResult(t, node.ctl("operate", "", "pause", "r"), 0, "")
			wantResult(t, node.dlq("operate", "blocking", "r"), 5, "it is paused")
		})
	}
}
