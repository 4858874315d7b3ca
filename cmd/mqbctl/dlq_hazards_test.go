package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/dlqcmd"
	"github.com/mqbridge/mqb/test/harness"
)

const letterTable = `sqlx: {url: "sqlite://DIR/a.db", table: dead, auto_create_table: true}`

// oldLetter returns a line of a dlq file with the record {"n":n}.
func oldLetter(n int, route, entry string) string {
	return fmt.Sprintf(`{"message_id":"u/s/in/%d","payload":{"n":%[1]d},"metadata":{"mqb.dlq.error":"no","mqb.dlq.route":%q,"mqb.dlq.entry":%q}}`+"\n", n, route, entry)
}

//tier:all
func TestASharedTableKeepsTheLetterOfEachOutput(t *testing.T) {
	t.Parallel()
	own := ", middlewares: [" + dlqTo(letterTable) + "]"
	for name, dlqs := range map[string][2]string{"of the fanout": {"", own}, "of each output": {own, ""}} {
		t.Run(name, func(t *testing.T) {
			r := newMendedRoute(t, numbered(0, 2))
			r.refuse("a", "new.n = 1", "no")
			r.refuse("b", "new.n = 1", "no")
			r.define("", "fanout: [{name: a, "+toColumns("a")+dlqs[0]+"}, {name: b, "+toColumns("b")+dlqs[0]+"}]"+dlqs[1])
			r.run()
			r.wantLetters(`output/a {"n":1}`, `output/b {"n":1}`)

			r.refuse("a", "0", "")
			r.refuse("b", "0", "")
			r.dlq(0, "\n2 dead letters replayed\n", "replay")
			r.wantRows("a", "0,1")
			r.wantRows("b", "0,1")
		})
	}
}

//tier:all
func TestASharedTableKeepsTheLetterOfEachSwitch(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, `{"n":"one"}`+"\n")
	branch := func(table string) string {
		r.refuse(table, "0", "")
		return "{name: " + table + ", switch: {when: [{if: 'n > 0', to: {" + toColumns(table) + "}}]}, middlewares: [{transform: {expression: '{n: number(n)}'}}]}"
	}
	r.define("", "fanout: ["+branch("a")+", "+branch("b")+"], middlewares: ["+dlqTo(letterTable)+"]")
	r.run()
	r.wantLetters(`output/a:transform {"n":"one"}`, `output/b:transform {"n":"one"}`)
}

// An id with more than the name of the output's record could change between two attempts to write the letter.
//
//tier:all
func TestTheLetterOfAnOutputIsNamedByItsRecord(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, numbered(0, 2))
	r.refuse("a", "new.n = 1", "no")
	r.refuse("b", "0", "")
	r.define("", "fanout: [{name: a, "+toColumns("a")+"}, {name: b, "+toColumns("b")+"}], middlewares: ["+dlqTo(letterFile)+"]")
	r.run()

	if letters := r.read("dead.jsonl"); !regexp.MustCompile(`"message_id":"[^"]+:a/[^"]+/1"`).MatchString(letters) {
		t.Errorf("the dlq has %s", letters)
	}
}

//tier:all
func TestDeduplicationNeverTakesALetterForADuplicate(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]string{"own store": "sqlite://DIR/keys.db", "output": "output"} {
		t.Run(name, func(t *testing.T) {
			r := newMendedRoute(t, numbered(0, 2))
			r.refuse("a", "new.n = 1", "no")
			r.define(`{deduplication: {key: "${payload:n}", ttl_seconds: 3600, store: "`+store+`"}}`, toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
			r.run()
			r.refuse("a", "0", "")

			if store != "output" {
				r.dlq(1, "1 not replayed: deduplication may remember the record", "replay", "--at", "input")
			}

			r.dlq(0, "\n1 dead letter replayed\n", "replay")
			r.wantRows("a", "0,1")
		})
	}
}

//tier:all
func TestANodeAndMqbctlAppendToOneFileOfReplays(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, "")
	r.write("dead.jsonl", oldLetter(1, "r", "output")+oldLetter(2, "r", "output"))
	r.define("", toFile("out")+", middlewares: ["+dlqTo(letterFile)+"]")
	r.dlq(0, "\n1 dead letter replayed", "replay", "--filter", "n == 1")

	node := startLetterNode(r)
	node.apply()
	wantResult(t, node.dlq("operate", "replay", "r"), 0, "\n1 dead letter replayed")
	if paths, _ := filepath.Glob(r.path("out.replay-*")); len(paths) != 1 || r.read(filepath.Base(paths[0])) != numbered(1, 3) {
		t.Errorf("the records are not all in %q", paths)
	}
}

//tier:all
func TestANodeReadsNoLettersOutsideItsFileRoots(t *testing.T) {
	t.Parallel()
	r, outside := newMendedRoute(t, ""), newMendedRoute(t, "")
	r.define("", toFile("out")+", middlewares: ["+dlqTo(letterFile)+"]")
	node := startLetterNode(r)
	node.apply()

	outside.write("dead.jsonl", oldLetter(1, "r", "output"))
	if err := os.Symlink(outside.path("dead.jsonl"), r.path("dead.jsonl")); err != nil {
		t.Fatal(err)
	}

	for _, command := range []string{"show", "replay", "purge"} {
		if got := node.dlq("admin", command, "r"); got.code == 0 || !strings.Contains(got.err, "routes may only use files below") {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

//tier:all
func TestAReplayOfSeveralRoundsWritesEachLetterOnce(t *testing.T) {
	t.Parallel()
	const letters = actors.RoundLetters + 8
	var text strings.Builder
	for n := range letters {
		text.WriteString(oldLetter(n, "r", "output"))
	}

	r := newMendedRoute(t, "")
	r.write("dead.jsonl", text.String())
	r.refuse("a", "new.n = 7", "no")
	r.write("r.yaml", "r: {input: {file: {path: DIR/in}}, output: {"+toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]}}")
	r.dlq(1, fmt.Sprintf("\n%d dead letters replayed, of which 1 failed again", letters), "replay")

	r.wantLetters(`output {"n":7}`)
	if got := harness.SQLiteValue[string](t, r.path("a.db"), "SELECT count(*) || ' ' || count(DISTINCT n) FROM a"); got != fmt.Sprint(letters-1, letters-1) {
		t.Errorf("rows and distinct rows: %s", got)
	}
}

//tier:all
func TestAnUnreadChangeIsNotReplayedAsARow(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, "")
	r.write("dead.jsonl", oldLetter(1, "r", "read"))
	r.refuse("a", "0", "")
	r.write("r.yaml", `r: {input: {postgres_cdc: {url: "postgres://127.0.0.1:1/db", publication: p, slot_name: s}}, output: {`+
		strings.Replace(toColumns("a"), "auto", "auto, key: [n]", 1)+", middlewares: ["+dlqTo(letterFile)+"]}}")
	r.exec("CREATE UNIQUE INDEX a_key ON a (n)")

	r.dlq(1, "1 not replayed: the letter doesn't say whether its row was deleted", "replay")
	r.wantRows("a", "")
}

//tier:all
func TestADLQThatHidesPayloadsGetsNoOldValues(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, `{"op":"u","before":{"n":1,"card":"4111"},"after":{"n":1,"card":"4222"},"source":{"connector":"postgresql","table":"a"}}`+"\n")
	r.exec("CREATE TABLE a (n integer PRIMARY KEY, card text CHECK (length(card) > 4))")
	hiding := letterFile + `, middlewares: [{transform: {expression: "{n: n}"}}]`
	r.define("{debezium: {schemas: false}}", strings.Replace(toColumns("a"), "auto", "auto, key: [n]", 1)+", middlewares: ["+dlqTo(hiding)+"]")
	r.run()

	if got := r.read("dead.jsonl"); !strings.Contains(got, `"payload":{"n":1}`) || strings.Contains(got, "mqb.dlq.details") {
		t.Errorf("the dlq has %s", got)
	}
}

//tier:all
func TestTheLettersOfTwoCopiesDoNotGoToOneDestinationByAccident(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, "")
	r.write("dead.jsonl", oldLetter(1, "copy-a", "output")+oldLetter(2, "copy-b", "output")+oldLetter(3, "copy-c", "output"))
	r.refuse("a", "0", "")
	replay := func(args ...string) result {
		return mqbctl(t, "", append([]string{"dlq", "replay", "--dlq", r.path("dead.jsonl"), "--to", "sqlite://" + r.path("a.db") + "?table=a&columns=auto", "--data-dir", r.path("state")}, args...)...)
	}

	const first = `meta["mqb.dlq.route"] == "copy-a"`
	wantResult(t, replay(), 5, "--filter '"+first+"'")
	wantResult(t, replay("--filter", first), 0, "\n1 dead letter replayed")
	wantResult(t, replay("--all-copies"), 0, "\n2 dead letters replayed")
	r.wantRows("a", "1,2,3")
}

//tier:all
func TestEditsAreNeitherChangedNorLostSilently(t *testing.T) {
	r := newMendedRoute(t, "")
	t.Setenv("TMPDIR", r.dir)
	r.write("dead.jsonl", oldLetter(1, "r", "output")+oldLetter(2, "r", "output"))
	r.define("", toFile("out")+", middlewares: ["+dlqTo(letterFile)+"]")

	t.Setenv("EDITOR", `sed -i 's/^{.*/{"n":7}\n/'`) // with an empty line after it
	r.dlq(0, "\n1 dead letter replayed", "replay", "--edit", "--filter", "n == 1")
	if paths, _ := filepath.Glob(r.path("out.replay-*")); len(paths) != 1 || r.read(filepath.Base(paths[0])) != numbered(7, 8) {
		t.Errorf("%q doesn't have only the edited record", paths)
	}

	t.Setenv("EDITOR", `: >`+r.path("dead.jsonl")+`; sed -i 's/^{.*/{"n":8}/'`)
	r.dlq(1, "has replayed or purged 1 dead letter that you edited", "replay", "--edit")
	if kept, _ := filepath.Glob(r.path("mqb-dlq-*")); len(kept) != 1 || !strings.Contains(r.read(filepath.Base(kept[0])), `{"n":8}`) {
		t.Errorf("the files of the editor are %q", kept)
	}

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if got := api.AsError(dlqcmd.ReplayError(interrupted, cli.WithHint(interrupted.Err(), dlqcmd.KeptEdits+"FILE"), actors.ReplayResult{})); got.Hint != dlqcmd.KeptEdits+"FILE" {
		t.Errorf("after an interrupt: %v", got)
	}
}
