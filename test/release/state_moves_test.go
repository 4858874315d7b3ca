//go:build servers

package release

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/test/harness"
)

// movingServer is a PostgreSQL whose dump has the logs of both sides of a move.
type movingServer interface {
	databaseURL(name string) string
	// toolsDir has pg_dump and pg_restore.
	toolsDir() string
}

// move is two databases of one server.
type move struct {
	*site
	from, to string
}

// moveStages are the places at which a release leaves a move, and the ways to its end.
var moveStages = []struct {
	name          string
	begin, resume func(move)
}{
	{
		"following",
		func(m move) { m.insertLater() },
		func(m move) { m.run("", "finish") },
	},
	{
		"fenced",
		func(m move) {
			m.insertLater()
			m.run("switch.after-raise", "switch")
		},
		func(m move) { m.run("", "switch") },
	},
	{
		"reversed",
		func(m move) {
			m.run("", "switch", "--reverse")
			m.back().insertLater()
		},
		func(m move) {
			m.back().run("", "--drain")
			m.back().run("", "switch")
		},
	},
}

const movedSchema = `CREATE TABLE kinds (id integer PRIMARY KEY); INSERT INTO kinds VALUES (1);
	CREATE TABLE orders (id serial PRIMARY KEY, kind integer DEFAULT 1 REFERENCES kinds, note text);
	CREATE VIEW notes AS SELECT id, note FROM orders`

// All moves share a scenario, because a dump with a log is large.
func moveScenarios() []scenario {
	return []scenario{{name: "moves-postgres", uses: "$WAL", begin: beginMoves, resume: resumeMoves, copies: 2 * len(moveStages)}}
}

func beginMoves(s *site) {
	for _, stage := range moveStages {
		for _, side := range []string{"_old", "_new"} {
			harness.PostgresExec(s.t, s.servers["WAL"].url(), "CREATE DATABASE "+stage.name+side+" STRATEGY file_copy") // keeps the log short
		}

		m := newMove(s, stage.name)
		harness.PostgresExec(s.t, m.from, movedSchema)
		m.insert(1, firstRecords)
		m.run("", "--schema", "full", "--drain")
		stage.begin(m)
	}
}

func resumeMoves(s *site, results fixture) {
	for _, stage := range moveStages {
		m := newMove(s, stage.name)
		stage.resume(m)
		results[stage.name+" old"], results[stage.name+" new"] = m.describe(m.from), m.describe(m.to)
	}
}

func newMove(s *site, name string) move {
	server := s.servers["WAL"].(movingServer)
	return move{s, server.databaseURL(name + "_old"), server.databaseURL(name + "_new")}
}

func (m move) back() move { return move{m.site, m.to, m.from} }

func (m move) insert(first, last int) {
	harness.PostgresExec(m.t, m.from, fmt.Sprintf("INSERT INTO orders (note) SELECT 'note-' || n || '.' FROM generate_series(%d, %d) n", first, last))
}

func (m move) insertLater() { m.insert(firstRecords+1, allRecords) }

// run runs mqbctl sync, and kills it at the hook unless that is "".
func (m move) run(hook string, args ...string) {
	m.t.Helper()
	code, env := 0, []string{"PATH=" + m.servers["WAL"].(movingServer).toolsDir()}
	if hook != "" {
		code, env = -1, append(env, killAt(hook)...)
	}

	m.ctl(code, env, slices.Concat([]string{"sync"}, args, []string{m.from, m.to})...)
}

// describe returns the rows of a database, and which writes it takes. That shows its fence, sequence and foreign key.
func (m move) describe(url string) []byte {
	text := []byte(harness.PostgresValue[string](m.t, url, `SELECT string_agg(n::text, E'\n' ORDER BY id) FROM notes n`))
	conn := harness.PostgresConnect(m.t, url)
	for _, kind := range []int{1, 2} {
		_, err := conn.Exec(m.t.Context(), "INSERT INTO orders (kind) VALUES ($1)", kind)
		text = fmt.Appendf(text, "\ntakes an order of kind %d: %t", kind, err == nil)
	}

	return text
}
