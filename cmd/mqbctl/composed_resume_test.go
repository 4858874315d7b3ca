package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// pair returns a fanout to the files a and b. more has further keys of b.
func pair(more string) string {
	return "fanout: [{" + toFile("a") + "}, {" + toFile("b") + more + "}]"
}

// either returns a switch between the files a and b.
func either(condition, moreOfA, moreOfB string) string {
	return fmt.Sprintf("switch: {when: [{if: %q, to: {%s}}], default: {%s}}", condition, toFile("a")+moreOfA, toFile("b")+moreOfB)
}

// Hazard: the new delimiter makes one record of the file, with a number that output a has passed.
//
//tier:all
func TestAChangedInputWaitsUntilTheOutputsHaveCaughtUp(t *testing.T) {
	c := newComposedRoute(t)
	c.wantError(6, pair(`, middlewares: [filter: "len(n) > 0"]`), "in:1: ")
	c.input = `file: {path: DIR/in, format: raw, delimiter: ";"}`
	c.wantError(2, pair(""), "restore the previous input", "--position", "keep")
	c.wantFile("b", "")

	c.input = toFile("in")
	c.run(0, pair(""), "--position", "keep")
	c.input = `file: {path: DIR/in, format: raw, compression: none}`
	c.run(2, pair(""), "--position", "keep")
	c.wantFile("a", numbered(0, 10))
	c.wantFile("b", numbered(0, 10))
}

// The previous address may be gone, so the operator could not restore it.
//
//tier:all
func TestAnInputMayGetAnotherURLWhileAnOutputIsAhead(t *testing.T) {
	c := newComposedRoute(t)
	c.input = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: n}`
	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY); INSERT INTO t VALUES (2), (3), (4)")
	c.wantError(0, pair(", "+failsAt3), "t, n = 3: ")
	c.input = strings.Replace(c.input, "in.db", "in.db?mode=rwc", 1)
	c.run(0, pair(""), "--position", "keep")
	c.wantFile("a", numbered(2, 5))
	c.wantFile("b", numbered(2, 5))
}

// refusesAt3 returns an output that refuses record 3. Unlike after failsAt3, the route's own
// record stays where it was, as after a crash.
func (c *composedRoute) refusesAt3() string {
	return c.echo(func(_ *http.Request, body string) int {
		if strings.Contains(body, "3") {
			return http.StatusBadRequest
		}

		return http.StatusOK
	})
}

//tier:all
func TestReadingResumesAtTheSlowestOutputEvenIfItIsGone(t *testing.T) {
	for name, next := range map[string]string{"fanout": "fanout: [" + toFile("a") + "]", "single": toFile("a")} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)
			c.wantError(6, "fanout: ["+c.refusesAt3()+"]", "in:4: ")
			if s := c.run(0, next, "--position", "keep"); s.Read != 3 {
				t.Errorf("%d records were read", s.Read)
			}

			c.wantFile("a", numbered(3, 6))
		})
	}
}

// Hazard: each output passes the record in the run that gives it to the other one, which fails.
// After pack, the switch can't store its choices.
//
//tier:all
func TestASwitchThatChangesAfterTwoFailuresLosesNoRecord(t *testing.T) {
	c := newComposedRoute(t)
	const packed, fails = ", middlewares: [pack: {}]", `, middlewares: [filter: "len(n) > 0"]`
	version := func(count, moreOfA, moreOfB string) string {
		return fmt.Sprintf("switch: {metadata_key: mqb.pack.count, cases: {%s: {%s}}, default: {%s}}", count, toFile("a")+moreOfA, toFile("b")+moreOfB)
	}

	c.wantError(1, version("2", "", fails)+packed, "output default")
	c.wantError(0, version("1", fails, "")+packed, "output 1")
	c.wantError(0, version("1", "", ""), "restore the previous conditions")
	c.run(0, version("1", "", "")+packed)
	if a, _ := os.ReadFile(filepath.Join(c.dir, "a")); !strings.Contains(string(a), `{"n":0}`) {
		t.Errorf("a has %q", a)
	}
}

//tier:all
func TestAnOutputOfASwitchBecomesTheOnlyOneAfterTheOthersHaveCaughtUp(t *testing.T) {
	c := newComposedRoute(t)
	c.wantError(6, either("n > 4", "", ", "+failsAt3), "in:4: ")
	c.wantError(0, toFile("a"), "restore the previous conditions", "--position", "keep")
	c.run(0, either("n > 4", "", ""), "--position", "keep")
	c.run(1, toFile("a"), "--position", "keep")
	c.wantFile("a", numbered(5, 7))
}

//tier:all
func TestANewOutputDoesNotInheritThePositionOfAFormerOneWithItsName(t *testing.T) {
	c := newComposedRoute(t)
	slow := toFile("b") + ", " + failsAt3
	c.wantError(6, "fanout: [{name: x, "+toFile("a")+"}, {"+slow+"}]", "in:4: ")
	c.wantError(0, slow, "in:4: ", "--position", "keep")
	c.run(0, "fanout: [{name: x, "+toFile("c")+"}, "+toFile("a")+"]", "--position", "keep")
	c.wantFile("a", numbered(0, 6))
	c.wantFile("c", numbered(3, 6))
}

// Hazard: the stored choices went with the switch, and new ones lead to an output that is ahead.
//
//tier:all
func TestASwitchThatReturnsWithoutItsChoicesIsRefused(t *testing.T) {
	c := newComposedRoute(t)
	const random = "n != 3 and n != 4 and rand(9) > 4"
	c.wantError(50, either(random, "", ", "+failsAt3), "in:4: ")
	c.wantError(0, "fanout: [{name: default, "+toFile("b")+", "+strings.ReplaceAll(failsAt3, "3", "4")+"}]", "in:5: ")
	c.wantError(0, either(random, "", ""), "restore the previous conditions")
}

// Hazard: the first settings get their old record back, and the file is cut to the length of that time.
//
//tier:all
func TestAFileWithoutANameKeepsItsRecordsWhenItsSettingsChangeAndChangeBack(t *testing.T) {
	c := newComposedRoute(t)
	changed := strings.Replace(pair(""), "raw", "raw, fsync: periodic", 1)
	c.run(0, changed) // its record has no state yet
	for _, output := range []string{pair(""), changed, pair("")} {
		c.run(2, output)
	}

	c.wantFile("a", numbered(0, 6))
}

func toTable(name, more string) string {
	return `sqlx: {url: "sqlite://DIR/a.db?mode=rwc", auto_create_table: true, table: ` + name + more + "}"
}

func (c *composedRoute) wantRows(table string, want int) {
	c.Helper()
	if got := harness.SQLiteValue[int](c.T, filepath.Join(c.dir, "a.db"), "SELECT count(*) FROM "+table); got != want {
		c.Errorf("%s has %d rows, want %d", table, got, want)
	}
}

//tier:all
func TestATableWithoutANameThatChangesWhileItIsAheadGetsNoRowTwice(t *testing.T) {
	c := newComposedRoute(t)
	c.wantError(6, "fanout: ["+toTable("a", "")+", {"+toTable("b", "")+", "+failsAt3+"}]", "in:4: ")
	changed := toTable("a", ", max_connections: 3") + "}, " + toTable("b", "") + "]"
	_, refusal := c.try(0, "fanout: [{"+changed)
	c.wantRows("a", 6)

	name := regexp.MustCompile(`name: sqlx-\w+`).FindString(refusal.err)
	c.run(1, "fanout: [{"+name+", "+changed, "--position", "keep")
	c.wantRows("a", 7)
	c.wantRows("b", 7)
}

//tier:all
func TestTheRecordsOfTablesAmongSeveralOutputsAreRemoved(t *testing.T) {
	c := newComposedRoute(t)
	c.run(3, "fanout: ["+toTable("a", "")+", "+toTable("b", "")+"]")
	c.wantRows("mqb_checkpoints", 2)
	if err := datadir.ForgetPosition(t.Context(), filepath.Join(c.dir, "state"), "r"); err != nil {
		t.Fatal(err)
	}

	c.wantRows("mqb_checkpoints", 0)
}

//tier:all
func TestASwitchDoesNotApplyTheChoiceForADeletedRowToTheNextOne(t *testing.T) {
	c := newComposedRoute(t)
	c.input = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: at}`
	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY, at TEXT NOT NULL); INSERT INTO t VALUES (3, 'a')")
	c.wantError(0, either("n > 4", "", ", "+failsAt3), "record")
	c.changeTable("DELETE FROM t; INSERT INTO t VALUES (5, 'c')")
	c.run(0, either("n > 4", "", ""))
	c.wantFile("a", `{"n":5,"at":"c"}`+"\n")
}

// Hazard: a pipe numbers its records from 0 again, and the outputs skip as many as they have written.
//
//tier:all
func TestAPipeIsNotResumedIntoSeveralOutputs(t *testing.T) {
	c := newComposedRoute(t)
	c.input = toFile("pipe")
	path := filepath.Join(c.dir, "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}

	written := make(chan error)
	write := func() { written <- os.WriteFile(path, []byte(numbered(0, 3)), 0o600) }
	go write()
	c.run(0, pair(""))
	<-written

	go write()
	c.wantError(0, pair(""), "a pipe is read once")
	unread, err := os.OpenFile(path, os.O_RDWR, 0) // lets the writer end
	if err != nil {
		t.Fatal(err)
	}

	defer unread.Close()
	<-written
}

//tier:all
func TestAReaderKeepsItsProgressWhenOtherOutputsComeAndGo(t *testing.T) {
	c := newComposedRoute(t)
	queue := writeFile(t, "queue", numbered(0, 9))
	reader := "reader: {file: {format: raw, path: " + queue + "}}"
	for _, output := range []string{reader, "fanout: [" + reader + ", " + toFile("a") + "]", reader} {
		c.run(1, output, "--position", "keep")
	}

	routes, closeState, err := datadir.Open(filepath.Join(c.dir, "state"))
	if err != nil {
		t.Fatal(err)
	}

	defer closeState()
	records, _, err := routes.Checkpoints(t.Context(), "r")
	if !slices.ContainsFunc(records, func(cp catalog.Checkpoint) bool {
		return strings.Contains(string(cp.Record.SinkState), message.SortKey(3))
	}) {
		t.Errorf("no record says that the reader has taken 3 records (%v)", err)
	}
}
