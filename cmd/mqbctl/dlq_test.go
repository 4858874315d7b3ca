package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/dlqcmd"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/test/harness"
)

// mendedRoute is a route file whose input is DIR/in.
type mendedRoute struct {
	*testing.T
	dir string
}

func newMendedRoute(t *testing.T, input string) *mendedRoute {
	r := &mendedRoute{T: t, dir: t.TempDir()}
	r.write("in", input)

	return r
}

func (r *mendedRoute) path(name string) string { return filepath.Join(r.dir, name) }

func (r *mendedRoute) write(name, text string) {
	r.Helper()
	if err := os.WriteFile(r.path(name), []byte(strings.ReplaceAll(text, "DIR", r.dir)), 0o644); err != nil {
		r.Fatal(err)
	}
}

func (r *mendedRoute) read(name string) string {
	text, _ := os.ReadFile(r.path(name))
	return string(text)
}

// define writes the route file. middlewares are those of the input.
func (r *mendedRoute) define(middlewares, output string) {
	r.write("r.yaml", "r:\n  input: {file: {path: DIR/in, format: raw}, middlewares: ["+middlewares+"]}\n  batch_size: 50\n  output: {"+output+"}\n")
}

func (r *mendedRoute) run() {
	r.Helper()
	if got := mqbctl(r.T, "", "run", r.path("r.yaml"), "--data-dir", r.path("state")); got.code != 0 {
		r.Fatal(got.err)
	}
}

func (r *mendedRoute) dlqArgs(args ...string) []string {
	if args[0] == "replay" {
		args = append(args, "--data-dir", r.path("state"))
	}

	return append([]string{"dlq", "--file", r.path("r.yaml")}, args...)
}

// dlq runs a command, and checks its exit code and a part of its output.
func (r *mendedRoute) dlq(code int, says string, args ...string) result {
	r.Helper()
	return wantResult(r.T, mqbctl(r.T, "", r.dlqArgs(args...)...), code, says)
}

func wantResult(t *testing.T, got result, code int, says string) result {
	t.Helper()
	if got.code != code || !strings.Contains("\n"+got.out+got.err, says) {
		t.Fatalf("want exit code %d and %q, got %d:\n%s%s", code, says, got.code, got.out, got.err)
	}

	return got
}

func (r *mendedRoute) letters(args ...string) []dlq.Letter {
	r.Helper()
	var shown dlq.Shown
	if err := json.Unmarshal([]byte(r.dlq(0, "", append([]string{"show", "-o", "json", "--limit", "1000"}, args...)...).out), &shown); err != nil {
		r.Fatal(err)
	}

	return shown.Letters
}

// wantLetters compares "step payload" of all letters, in any order.
func (r *mendedRoute) wantLetters(want ...string) {
	r.Helper()
	var got []string
	for _, l := range r.letters() {
		got = append(got, l.Entry+" "+dlqcmd.FormatValue(l.Payload))
	}

	if slices.Sort(got); !slices.Equal(got, want) {
		r.Fatalf("the dlq has %q, want %q", got, want)
	}
}

func (r *mendedRoute) exec(statements string) {
	r.Helper()
	harness.SQLiteExec(r.T, r.path("a.db"), statements)
}

func (r *mendedRoute) wantRows(table, want string) {
	r.Helper()
	if got := harness.SQLiteValue[string](r.T, r.path("a.db"), "SELECT coalesce(group_concat(n), '') FROM (SELECT n FROM "+table+" ORDER BY n)"); got != want {
		r.Fatalf("table %s has %q, want %q", table, got, want)
	}
}

// refuse makes a SQLite table refuse the rows that meet a condition.
func (r *mendedRoute) refuse(table, condition, reason string) {
	r.Helper()
	r.exec(fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %[1]s (n integer); DROP TRIGGER IF EXISTS refuse_%[1]s;
		CREATE TRIGGER refuse_%[1]s BEFORE INSERT ON %[1]s WHEN %s BEGIN SELECT RAISE(ABORT, '%s'); END`, table, condition, reason))
}

func dlqTo(endpoint string) string { return "{dlq: {endpoint: {" + endpoint + "}}}" }

const letterFile = "file: {path: DIR/dead.jsonl, format: json}"

//tier:soak kafka
func TestEachKindOfDLQListsEditsReplaysAndPurges(t *testing.T) {
	harness.LocalCases(t, "file|sqlite")
	t.Setenv("EDITOR", `sed -i 's/"n":4/"n":40/'`)
	kinds := map[string]func(t *testing.T) string{
		"file":               func(*testing.T) string { return letterFile },
		"file per partition": func(*testing.T) string { return `file: {path: "DIR/dead-${partition}.jsonl"}` },
		"sqlite of the output": func(*testing.T) string {
			return `sqlx: {url: "sqlite://DIR/a.db", table: dead, auto_create_table: true}`
		},
		"postgres": func(t *testing.T) string {
			return `sqlx: {url: "` + harness.Postgres(t).NewDatabase(t) + `", table: dead, auto_create_table: true}`
		},
		"mariadb": func(t *testing.T) string {
			server := harness.MariaDB(t)
			return `sqlx: {url: "` + server.URL(server.NewDatabase(t)) + `", table: dead, auto_create_table: true}`
		},
		"kafka": func(t *testing.T) string {
			broker := harness.Kafka(t)
			return `kafka: {url: "` + broker.Addr + `", topic: ` + broker.Topic(t, 1) + `}`
		},
	}

	for name, endpoint := range kinds {
		harness.RunCase(t, name, func(t *testing.T) {
			r := newMendedRoute(t, numbered(0, 6))
			r.refuse("a", "new.n > 0", "closed")
			r.define("", toColumns("a")+", middlewares: ["+dlqTo(endpoint(t))+"]")
			r.dlq(0, "\n0 dead letters in", "list")
			r.run()
			r.dlq(0, "\n5 dead letters in", "list")

			r.dlq(5, "Remove 1 dead letter?", "purge", "--filter", "n == 3")
			r.dlq(0, "\n1 dead letter removed", "purge", "--filter", "n == 3", "--yes")

			first := r.letters("--filter", "n == 5")[0]
			r.refuse("a", "new.n = 5", "five is odd")
			r.dlq(1, "\n2 dead letters replayed, of which 1 failed again", "replay", "--filter", "n > 3", "--edit")
			r.wantRows("a", "0,40")
			r.wantLetters(`output {"n":1}`, `output {"n":2}`, `output {"n":5}`)
			if again := r.letters("--id", first.ID.String()[:12]); len(again) != 1 || !strings.Contains(again[0].Reason, "five is odd") || again[0].Place != first.Place {
				t.Errorf("the letter that failed again is %+v, and was %+v", again, first)
			}

			r.refuse("a", "0", "")
			r.dlq(0, "\n2 dead letters replayed", "replay", "--reason", "closed")
			r.dlq(0, "\n1 dead letter replayed", "replay")
			r.wantRows("a", "0,1,2,5,40")
			r.wantLetters()
		})
	}
}

func TestALetterEntersAtTheStepThatRefusedIt(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, numbered(1, 5))
	r.refuse("a", "new.n = 21", "no")
	r.refuse("b", "new.n = 131", "no")
	define := func(bad int) {
		// Middlewares run from the last to the first.
		r.define(fmt.Sprintf(`{transform: {expression: '{n: n == %d ? number("x") : n + 1}'}}, {transform: {expression: "{n: n * 10}"}}`, bad),
			`fanout: [{name: a, `+toColumns("a")+`}, {name: b, `+toColumns("b")+`, middlewares: [{transform: {expression: "{n: n + 100}"}}]}], middlewares: [`+dlqTo(letterFile)+`]`)
	}

	define(10)
	r.run()
	r.wantLetters(`input:transform#2 {"n":10}`, `output/a {"n":21}`, `output/b {"n":131}`)

	// The first letter now passes the middleware and one output, and the other output refuses it.
	define(0)
	r.refuse("a", "0", "")
	r.refuse("b", "new.n = 111", "no")
	r.dlq(1, "\n3 dead letters replayed, of which 1 failed again", "replay")
	r.wantLetters(`output/b {"n":111}`)

	r.refuse("b", "0", "")
	r.dlq(0, "\n1 dead letter replayed", "replay")
	r.wantRows("a", "11,21,31,41")
	r.wantRows("b", "111,121,131,141")
	r.wantLetters()
}

func TestARefusedDeleteIsReplayedAsADelete(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, `{"op":"d","before":{"n":1},"after":null,"source":{"connector":"postgresql","table":"a"}}`+"\n")
	r.exec(`CREATE TABLE a (n integer PRIMARY KEY); INSERT INTO a VALUES (1), (2);
		CREATE TRIGGER keep BEFORE DELETE ON a BEGIN SELECT RAISE(ABORT, 'in use'); END`)
	r.define("{debezium: {schemas: false}}", strings.Replace(toColumns("a"), "auto", "auto, key: [n]", 1)+", middlewares: ["+dlqTo(letterFile)+"]")
	r.run()
	r.dlq(0, "\nrow:      delete", "show")

	r.exec("DROP TRIGGER keep")
	r.dlq(0, "\n1 dead letter replayed", "replay")
	r.wantRows("a", "2")
}

func TestBrokenJSONIsTextInTheDLQOfACopyAndCanBeFixed(t *testing.T) {
	t.Setenv("EDITOR", `sed -i 's/"x":$/"x":0}/'`)
	r := newMendedRoute(t, "")
	r.write("a.jsonl", "{\"id\":1}\n{\"id\":2,\"x\":\n")
	in, out, dead, state := r.path("a.jsonl"), r.path("out.jsonl"), r.path("dead.jsonl"), r.path("state")
	wantResult(t, mqbctl(t, "", "copy", in, out, "--filter", "id > 0", "--dlq", dead, "--data-dir", state), 0, "1 dead-lettered")
	if got := r.read("dead.jsonl"); !strings.Contains(got, `"payload":"{\"id\":2,\"x\":"`) {
		t.Fatalf("the payload is not text: %s", got)
	}

	wantResult(t, mqbctl(t, "", "copy", dead+"?format=json", r.path("payloads"), "--data-dir", state), 0, "1 record")
	if got := r.read("payloads"); got != "{\"id\":2,\"x\":\n" {
		t.Errorf("an input reads the letter as %q", got)
	}

	wantResult(t, mqbctl(t, "", "dlq", "show", "--dlq", dead), 0, "\npayload:  {\"id\":2,\"x\":\n")

	replay := []string{"dlq", "replay", "--dlq", dead, "--to", out, "--data-dir", state}
	wantResult(t, mqbctl(t, "", replay...), 1, "1 not replayed")
	wantResult(t, mqbctl(t, "", append(replay, "--edit", "--from", in, "--copy-filter", "id > 0")...), 0, "the records are in "+r.path("out.replay-"))

	replayed, _ := filepath.Glob(r.path("out.replay-*.jsonl"))
	if got := r.read("out.jsonl") + r.read(filepath.Base(replayed[0])) + r.read("dead.jsonl"); got != "{\"id\":1}\n{\"id\":2,\"x\":0}\n" {
		t.Errorf("the outputs and the dlq have %q", got)
	}
}

func TestLettersOfTheFirstReleaseAreListedAndReplayed(t *testing.T) {
	t.Parallel()
	const old = `{"message_id":"u/s/local/in/%d","payload":%s,"metadata":{%s"mqb.dlq.error":"bad byte %[1]d","mqb.dlq.route":"%[4]s"}}` + "\n"
	stays := "a note\n" + fmt.Sprintf(old, 3, `{"n":3}`, "", "other")
	twice := fmt.Sprintf(old, 1, `{"n":1}`, "", "r")
	r := newMendedRoute(t, "")
	r.write("dead.jsonl", twice+stays+twice+fmt.Sprintf(old, 2, `[123,34,110,34,58,50,125]`, `"mq_bridge.payload_bytes":"1",`, "r"))
	r.refuse("a", "0", "")

	r.define(`{transform: {expression: "{n: n * 10}"}}`, toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
	r.dlq(0, "bad byte …\n2 dead letters in", "list")
	r.dlq(1, "2 not replayed: the letter doesn't say which step refused it (choose where the letters enter with --at: input, input:transform, output)", "replay")
	r.dlq(0, "\n1 dead letter replayed", "replay", "--at", "input", "--filter", "n == 2")

	r.define("", toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
	r.dlq(0, "\n1 dead letter replayed", "replay")
	r.wantRows("a", "1,20")
	if got := r.read("dead.jsonl"); got != stays {
		t.Errorf("the dlq has %q, want %q", got, stays)
	}
}

func TestAReplayRefusesWhatWouldDoHarm(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, numbered(0, 2))
	r.refuse("a", "new.n = 1", "no")
	r.define("", toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
	r.run()
	r.refuse("a", "0", "")

	r.dlq(2, "--id is empty", "purge", "--yes", "--id", "")
	r.dlq(2, "is not the id of a dead letter", "replay", "--id", "1")
	r.dlq(2, "filter: ", "replay", "--filter", "n = 1")
	r.dlq(1, `no step "nowhere"`, "replay", "--at", "nowhere")

	r.define(`{deduplication: {key: "${payload:n}", ttl_seconds: 60, store: "memory://"}}`, toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
	r.dlq(1, "deduplication keeps its state in the memory", "replay", "--at", "input")
	r.define("", toColumns("a")+", middlewares: ["+dlqTo(letterFile+`, middlewares: [{transform: {expression: "{m: n}"}}]`)+"]")
	r.dlq(1, "transform of the dlq has changed its letters", "replay")
	r.define("", toColumns("a")+", middlewares: ["+dlqTo("file: {path: DIR/dead.jsonl, format: raw}")+"]")
	r.dlq(1, "keeps no ids and reasons", "list")

	r.define("", toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
	r.wantRows("a", "0")
	r.wantLetters(`output {"n":1}`)
}

func FuzzEditedLetters(f *testing.F) {
	for _, seed := range []string{`{"a":`, "", "two\nlines\n", "\r\n# x", "a\n### b", "### 000000000000000000000000\nx"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, payload string) {
		payload = strings.ToValidUTF8(payload, "")
		letters := []dlq.Letter{{ID: letter.Key{0}, Reason: payload, Payload: dlq.Value{Text: &payload}}, {ID: letter.Key{1}, Payload: dlq.Value{Text: new("last")}}}
		text, originals := dlqcmd.FormatForEditor(letters)
		_, _ = dlqcmd.ParseEdited(payload, originals) // must not panic

		parsed, err := dlqcmd.ParseEdited(text, originals)
		if err != nil || len(parsed) != len(originals) || slices.ContainsFunc(parsed, func(l dlqcmd.EditedLetter) bool { return l.Payload != originals[l.ID] }) {
			t.Errorf("%q was read as %v, %v", text, parsed, err)
		}
	})
}

func TestAReplayNamesOnlyFilesThatGotRecords(t *testing.T) {
	t.Parallel()
	const toInteger = `{cast: {n: integer}}`
	for name, output := range map[string]string{
		"one output": "file: {path: DIR/out.jsonl}, middlewares: [" + dlqTo(letterFile) + ", " + toInteger + "]",
		"fanout":     "fanout: [{name: a, file: {path: DIR/out.jsonl}}, {name: b, file: {path: DIR/b.jsonl}}], middlewares: [" + dlqTo(letterFile) + ", " + toInteger + "]",
	} {
		t.Run(name, func(t *testing.T) {
			r := newMendedRoute(t, `{"n":"x"}`+"\n")
			r.define("", output)
			r.run()
			if got := r.dlq(1, "\n1 dead letter replayed, of which 1 failed again\n", "replay"); strings.Contains(got.out, "the records are in") {
				t.Errorf("no record was written: %s", got.out)
			}

			r.define("", strings.Replace(output, "integer", "string", 1))
			r.dlq(0, "the records are in "+r.path("out.replay-"), "replay")
		})
	}
}
