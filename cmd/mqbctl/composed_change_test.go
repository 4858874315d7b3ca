package main

import (
	"bytes"
	"database/sql"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
)

//tier:all
func TestARandomTransformBeforeASwitchLosesNoRecord(t *testing.T) {
	c := newComposedRoute(t)
	version := func(more string) string {
		return `switch: {when: [{if: "n != 3 and lot > 4", to: {` + toFile("a") + "}}], default: {" + toFile("b") + more +
			`}}, middlewares: [transform: {expression: "{lot: rand(9), n: n}"}]`
	}

	c.wantError(100, version(", "+failsAt3), "in:4: ")
	c.run(0, version(""))
	a, _ := os.ReadFile(filepath.Join(c.dir, "a"))
	b, _ := os.ReadFile(filepath.Join(c.dir, "b"))
	for n := range 100 {
		if found := strings.Count(string(a)+string(b), numbered(n, n+1)[1:]); found != 1 {
			t.Fatalf("record %d is there %d times", n, found)
		}
	}
}

//tier:all
func TestAChangedTransformBeforeASwitchWaitsForTheOutputs(t *testing.T) {
	c := newComposedRoute(t)
	version := func(middlewares, more string) string {
		return "switch: {when: [{if: n > 4, to: {" + toFile("a") + "}}], default: {" + toFile("b") + more + "}}, middlewares: [" + middlewares + "]"
	}

	const before, after = `transform: {expression: "{n: n}"}`, `transform: {expression: "{n: n + 2}"}`
	c.wantError(6, version(before, ", "+failsAt3), "in:4: ")
	for _, changed := range []string{after, before + ", " + after, ""} {
		c.wantError(0, version(changed, ""), "restore the previous conditions")
	}

	c.run(0, version(before+", retry: {}, limiter: {messages_per_second: 1000}, dlq: {endpoint: null}", ""))
	c.run(1, version(after, ""))
	c.wantFile("a", numbered(5, 6)+numbered(8, 9))
	c.wantFile("b", numbered(0, 5))
}

// Hazard: the stored choices for the slow output now lead to one that has passed their records.
//
//tier:all
func TestStoredChoicesNeverLeadToAnotherOutput(t *testing.T) {
	c := newComposedRoute(t)
	service := c.echo(func(*http.Request, string) int { return http.StatusOK })
	branch := func(ok, other string) string {
		return "{request: {to: {" + service + "}, forward_to: {switch: {metadata_key: http_status_code, cases: {200: {" + ok + "}}, default: {" + other + "}}}}}"
	}

	first, second := branch(toFile("a"), toFile("b")), branch(toFile("c"), toFile("d"))
	c.wantError(6, "fanout: ["+branch(toFile("a")+", "+failsAt3, toFile("b"))+", "+second+"]", "in:4: ")
	for _, changed := range []string{branch(toFile("b"), toFile("a")) + ", " + second, second + ", " + first} {
		if _, r := c.try(0, "fanout: ["+changed+"]", "--position", "keep"); !strings.Contains(r.err, "restore the previous conditions") {
			t.Errorf("%s: %+v", changed, r)
		}
	}

	c.run(0, "fanout: ["+first+", "+second+"]", "--position", "keep")
	c.wantFile("a", numbered(0, 6))
}

//tier:all
func TestTheUncommittedTailOfAFileIsCutWhenOutputsComeAndGo(t *testing.T) {
	c := newComposedRoute(t)
	c.run(2, toFile("a"))
	for _, output := range []string{"fanout: [" + toFile("b") + ", " + toFile("a") + "]", toFile("a")} {
		// A crash leaves a record that was written but not committed.
		if err := os.WriteFile(filepath.Join(c.dir, "a"), []byte(numbered(0, c.records+1)), 0o644); err != nil {
			t.Fatal(err)
		}

		c.run(2, output, "--position", "keep")
		c.wantFile("a", numbered(0, c.records))
	}

	c.wantFile("b", numbered(2, 4))
}

//tier:all
func TestTheLastOutputOfAFanoutKeepsItsPosition(t *testing.T) {
	c := newComposedRoute(t)
	c.wantError(6, "fanout: ["+toFile("a")+", {"+toFile("b")+", "+failsAt3+"}]", "in:4: ")
	c.run(1, toFile("a"), "--position", "keep")
	c.wantFile("a", numbered(0, 7))
}

//tier:all
func TestTheRecordOfATableAmongSeveralOutputsIsShownAndAdopted(t *testing.T) {
	c := newComposedRoute(t)
	const table = `sqlx: {url: "sqlite://DIR/a.db?mode=rwc", auto_create_table: true, table: `
	output := "fanout: [{name: first, " + table + "a}}, {name: second, " + table + "b}}, " + toFile("a") + "]"
	state, database := filepath.Join(c.dir, "state"), filepath.Join(c.dir, "a.db")
	c.run(3, output)
	shown := mqbctl(t, "", "checkpoint", "show", "r", "--data-dir", state)
	if strings.Count(shown.out, " first ") != 1 || strings.Count(shown.out, "sqlite") != 2 {
		t.Errorf("%+v", shown)
	}

	if err := os.WriteFile(database, bytes.Repeat([]byte("damaged"), 1000), 0o644); err != nil {
		t.Fatal(err)
	}

	shown = mqbctl(t, "", "checkpoint", "show", "r", "--data-dir", state)
	if !strings.Contains(shown.out, " file ") || !strings.Contains(shown.out, "not a database") {
		t.Errorf("a broken output must not hide the others: %+v", shown)
	}

	if err := os.Remove(database); err != nil {
		t.Fatal(err)
	}

	c.wantError(2, output, "no record")
	routes, closeState, err := datadir.Open(state)
	if err != nil {
		t.Fatal(err)
	}

	adopted, err := routes.Adopt(t.Context(), "r", catalog.AdoptOptions{})
	closeState()
	if err != nil || len(adopted) != 2 || !strings.Contains(adopted[0].Action, "where the route is") {
		t.Fatalf("%+v, %v", adopted, err)
	}

	c.run(0, output)
	c.wantFile("a", numbered(0, 5))
}

func (c *composedRoute) changeTable(statements string) {
	c.Helper()
	db, err := sql.Open("sqlite", filepath.Join(c.dir, "in.db"))
	if err != nil {
		c.Fatal(err)
	}

	defer db.Close()
	if _, err := db.ExecContext(c.Context(), statements); err != nil {
		c.Fatal(err)
	}
}

//tier:all
func TestASwitchLosesNoRowThatIsUpdatedAfterAFailure(t *testing.T) {
	c := newComposedRoute(t)
	c.input = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: n}`
	version := func(more string) string {
		return "switch: {when: [{if: paid == 1, to: {" + toFile("a") + "}}], default: {" + toFile("b") + more + "}}"
	}

	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY, paid INTEGER); INSERT INTO t VALUES (3, 0)")
	c.wantError(0, version(", "+failsAt3), "t, n = 3: ")
	c.changeTable("UPDATE t SET paid = 1")
	c.run(0, version(""))
	c.wantFile("b", `{"n":3,"paid":1}`+"\n")
}

// Hazard: a deleted row passes its number on to the next one, which the faster output then skips.
//
//tier:all
func TestAFanoutLosesNoRowIfOthersAreDeletedAfterAFailure(t *testing.T) {
	for _, column := range []string{"n", "at"} {
		t.Run(column, func(t *testing.T) {
			c := newComposedRoute(t)
			c.input = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: ` + column + `}`
			version := func(more string) string { return "fanout: [{" + toFile("a") + "}, {" + toFile("b") + more + "}]" }

			c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY, at TEXT NOT NULL); INSERT INTO t VALUES (3, 'a'), (4, 'b')")
			c.wantError(0, version(", "+failsAt3), "record")
			c.changeTable("DELETE FROM t WHERE n = 3; INSERT INTO t VALUES (5, 'c')")
			c.run(0, version(""))

			const three, four, five = `{"n":3,"at":"a"}` + "\n", `{"n":4,"at":"b"}` + "\n", `{"n":5,"at":"c"}` + "\n"
			c.wantFile("a", map[string]string{"n": three + four + five, "at": three + four + four + five}[column])
			c.wantFile("b", four+five)
		})
	}
}

// Hazard: a new filter makes the reader skip blank lines, so records get numbers that an output has passed.
//
//tier:all
func TestANewFilterDoesNotRenumberTheRecordsAfterBlankLines(t *testing.T) {
	c := newComposedRoute(t)
	path := writeFile(t, "gaps", "\n\n"+numbered(0, 2))
	c.input = "file: {format: raw, path: " + path + "}"
	c.setting = "allow_fault_injection: true"
	c.wantError(0, pair(", middlewares: [random_panic: {mode: json_format_error}]"), "gaps:1: ")
	c.wantFile("a", "\n\n"+numbered(0, 2))
	if err := os.WriteFile(path, []byte("\n\n"+numbered(0, 5)), 0o644); err != nil {
		t.Fatal(err)
	}

	c.run(0, pair("")+", middlewares: [filter: n >= 0]")
	c.wantFile("a", "\n\n"+numbered(0, 5))
}

//tier:all
func TestAFileOfTwoConditionsGetsNoMoreRecordsWhileItIsAhead(t *testing.T) {
	c := newComposedRoute(t)
	version := func(second, more string) string {
		return "switch: {when: [{if: n == 0, to: {" + toFile("a") + "}}, {if: " + second + ", to: {" + toFile("a") + "}}], default: {" + toFile("b") + more + "}}"
	}

	c.wantError(6, version("n == 5", ", "+failsAt3), "in:4: ")
	c.wantError(0, version("n >= 4", ""), "ahead")
	c.run(0, version("n == 5", ""))
	c.wantFile("a", numbered(0, 1)+numbered(5, 6))
	c.wantFile("b", numbered(1, 5))
}

//tier:all
func TestADeadLetterThatItsMiddlewareRefusesIsNotLost(t *testing.T) {
	c := newComposedRoute(t)
	version := func(transform string) string {
		return toFile("a") + ", middlewares: [transform: {schema: {properties: {n: {maximum: 1}}}}, " +
			"dlq: {endpoint: {" + toFile("dead") + ", middlewares: [transform: {" + transform + "}]}}]"
	}

	c.wantError(3, version("schema: {required: [absent]}"), "pass_through")
	c.run(0, version("mapping: {bad: n}"))
	c.wantFile("a", numbered(0, 2))
	c.wantFile("dead", `{"bad":2}`+"\n")
}
