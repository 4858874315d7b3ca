package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/file"
	"github.com/mqbridge/mqb/message"
)

const editableStore = `checkpoint_store: "file://DIR/records"`

// editRecord changes the record of a leg in editableStore.
func (c *composedRoute) editRecord(leg string, edit func(*checkpoint.Record)) {
	c.Helper()
	store, err := file.Open(c.Context(), "file://"+filepath.Join(c.dir, "records"))
	if err != nil {
		c.Fatal(err)
	}

	defer store.Close()
	entries, err := store.List(c.Context(), "")
	for _, entry := range entries {
		if strings.HasSuffix(entry.Key, "/"+leg) {
			edit(&entry.Record)
			if _, err := checkpoint.Commit(c.Context(), store, entry.Key, entry.Record, entry.Record); err != nil {
				c.Fatal(err)
			}

			return
		}
	}

	c.Fatalf("%s has no record (%v)", leg, err)
}

// withoutInput gives the route's record the form that older builds wrote.
func withoutInput(record *checkpoint.Record) {
	for i := range record.Legs {
		record.Legs[i].Input = ""
	}
}

func TestASwitchFollowsTheChoicesOfAnOlderBuild(t *testing.T) {
	c := newComposedRoute(t)
	c.input, c.setting = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: n}`, editableStore
	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY, paid INTEGER); INSERT INTO t VALUES (3, 0)")
	c.wantError(0, either("paid == 1", "", ", "+failsAt3), "t, n = 3: ")
	c.editRecord("out", withoutInput)
	c.changeTable("UPDATE t SET paid = 1")
	c.run(0, either("paid == 1", "", ""))
	c.wantFile("b", `{"n":3,"paid":1}`+"\n")
}

// Hazard: older builds didn't move back a leg that skips nothing. After two failures, each
// leg could be past a record that it had left to the other one.
func TestReadingResumesWhereAnOlderBuildWouldHave(t *testing.T) {
	c := newComposedRoute(t)
	c.input, c.setting = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: at}`, editableStore
	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY, at TEXT NOT NULL); INSERT INTO t VALUES (3, 'a')")
	c.wantError(0, either("n > 4", "", ", "+failsAt3), "record")

	var passed message.Position
	c.editRecord("file", func(record *checkpoint.Record) { passed = record.Position })
	c.editRecord("default", func(record *checkpoint.Record) { record.Position = passed })
	c.editRecord("out", withoutInput)
	c.run(0, either("n > 4", "", ""))
	c.wantFile("b", `{"n":3,"at":"a"}`+"\n")
}

func TestAnOutputReturnsOnlyAfterAPartThatItPromised(t *testing.T) {
	c := newComposedRoute(t)
	c.setting = editableStore
	without := "fanout: [{name: a, " + toFile("a") + "}]"
	with := strings.Replace(without, "]", ", {name: parts, file: {path: DIR/parts, format: raw, name_by: source_position}}]", 1)
	c.run(2, with)
	c.run(2, without, "--position", "keep")
	c.editRecord("parts", func(record *checkpoint.Record) {
		record.Intents = []checkpoint.Intent{{Name: "2-5", From: record.Position, End: message.Position{Sort: message.SortKey(6)}}}
	})
	c.run(2, with, "--position", "keep")
	c.run(2, with, "--position", "keep")

	var written strings.Builder
	parts, _ := filepath.Glob(filepath.Join(c.dir, "parts", "part*"))
	for _, part := range parts {
		content, _ := os.ReadFile(part)
		written.Write(content)
	}

	if written.String() != numbered(0, 2)+numbered(6, 8) {
		t.Errorf("the parts have %q", &written)
	}
}

func TestASwitchLosesNoRowIfAnotherWithItsCursorValueIsDeleted(t *testing.T) {
	c := newComposedRoute(t)
	c.input = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: at}`
	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY, at INTEGER NOT NULL); INSERT INTO t VALUES (3, 1), (5, 1), (6, 1), (7, 9)")
	c.wantError(0, either("n == 5", "", ", "+failsAt3), "record")
	c.changeTable("DELETE FROM t WHERE n = 5")
	c.run(0, either("n == 5", "", ""))
	c.wantFile("b", `{"n":3,"at":1}`+"\n"+`{"n":6,"at":1}`+"\n"+`{"n":7,"at":9}`+"\n")
}

// Hazard: rows with negative values are numbered by counting, but a later position looks as if none were.
func TestASwitchLosesNoRowIfOneWithANegativeCursorIsDeleted(t *testing.T) {
	c := newComposedRoute(t)
	c.input = `sqlx: {url: "sqlite://DIR/in.db", table: t, cursor_column: n}`
	c.changeTable("CREATE TABLE t (n INTEGER PRIMARY KEY); INSERT INTO t VALUES (-2), (-1), (3), (9)")
	c.wantError(0, either("n == -2", "", ", middlewares: [transform: {schema: {required: [absent]}}]"), "record")
	c.changeTable("DELETE FROM t WHERE n = -2")
	c.run(0, either("n == -2", "", ""))
	c.wantFile("b", `{"n":-1}`+"\n"+`{"n":3}`+"\n"+`{"n":9}`+"\n")
}

func TestATableThatIsAheadGetsNoRowTwiceAtAnotherAddress(t *testing.T) {
	for name, slow := range map[string]string{"only table": toFile("b"), "one of two": toTable("b", "")} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)
			c.wantError(6, strings.ReplaceAll("fanout: ["+toTable("a", "")+", {"+slow+", "+failsAt3+"}]", "a.db", "old.db"), "in:4: ")
			files, _ := filepath.Glob(filepath.Join(c.dir, "old.db*"))
			for _, path := range files {
				if err := os.Rename(path, strings.Replace(path, "old.db", "a.db", 1)); err != nil {
					t.Fatal(err)
				}
			}

			moved := toTable("a", "") + "}, " + slow + "]"
			if _, refusal := c.try(0, "fanout: [{"+moved, "--position", "keep"); name == "one of two" {
				c.wantRows("a", 6)
				moved = regexp.MustCompile(`name: sqlx-\w+`).FindString(refusal.err) + ", " + moved
			}

			c.run(1, "fanout: [{"+moved, "--position", "keep")
			c.wantRows("a", 7)
		})
	}
}

func TestAnOlderCopyOfATableAtAnotherAddressStopsTheRoute(t *testing.T) {
	c := newComposedRoute(t)
	output := "fanout: [" + toTable("a", "") + ", " + toFile("b") + "]"
	c.run(3, output)
	c.exec("VACUUM INTO '" + filepath.Join(c.dir, "copy.db") + "'")
	c.run(3, output)

	c.wantError(1, strings.ReplaceAll(output, "a.db", "copy.db"), "record went back", "--position", "keep")
}

func TestExplainNamesTheConditionsOfSeveralOutputs(t *testing.T) {
	t.Parallel()
	input := toFile("in") + `, middlewares: [deduplication: {sled_path: keys, ttl_seconds: 60}]`
	for output, want := range map[string]bool{toFile("a"): false, either("n > 4", "", ""): true} {
		r := mqbctl(t, "", "explain", writeFile(t, "r.yaml", "r: {input: {"+input+"}, output: {"+output+"}}"))
		if r.code != 0 || strings.Contains(r.out, "in the same partition") != want {
			t.Errorf("%s: %+v", output, r)
		}
	}
}
