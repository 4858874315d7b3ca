//go:build servers

package advice

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// syncPair is a sync between two databases of PostgreSQL. The table orders has 100 rows, and gets the trouble. The
// table users has 30, and must not notice the remedy.
type syncPair struct {
	*lab
	source, target string
	// schema has the tables in the target, and flags are those of the sync.
	schema, flags string
}

const syncTables = `CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE, note text); INSERT INTO orders SELECT i, i, 'new' FROM generate_series(1, 100) i;
	CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users SELECT generate_series(1, 30)`

func newSyncPair(t *testing.T, newLab func(*testing.T) *lab) *syncPair {
	t.Helper()
	p := &syncPair{target: harness.Postgres(t).NewDatabase(t), schema: "public"}
	source := newSyncSource(t, "")
	p.lab = newLab(t)
	p.words["TARGET"] = p.target
	p.useSource(source)
	return p
}

// newSyncSource returns a database with the tables. Its slots end with the test, since the server is shared.
func newSyncSource(t *testing.T, options string) string {
	t.Helper()
	url := harness.Postgres(t).NewDatabase(t)
	if options != "" {
		harness.PostgresExec(t, url, "CREATE DATABASE "+url[strings.LastIndex(url, "/")+1:]+"_own "+options)
		url += "_own"
	}

	// The server would add inserts that it has not counted yet to the result of ANALYZE.
	harness.PostgresExec(t, url, "SET track_counts = off;"+syncTables+"; ANALYZE")
	conn := harness.PostgresConnect(t, url)
	t.Cleanup(func() {
		_, _ = conn.Exec(context.Background(), "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database() AND NOT active")
	})
	return url
}

func (p *syncPair) useSource(url string) { p.source, p.words["SOURCE"] = url, url }

// inSource changes rows, and keeps the estimates exact.
func (p *syncPair) inSource(sql string) {
	p.t.Helper()
	harness.PostgresExec(p.t, p.source, "SET track_counts = off;"+sql+"; ANALYZE")
}

func (p *syncPair) inTarget(sql string) {
	p.t.Helper()
	harness.PostgresExec(p.t, p.target, sql)
}

func (p *syncPair) syncLine() string {
	return p.fillIn("mqbctl sync SOURCE TARGET --drain " + p.flags)
}

// drain lets the sync catch up, and returns the rows that it has copied or changed.
func (p *syncPair) drain() int {
	p.t.Helper()
	return p.findNumber(`(\d+) rows? copied or changed`, p.must(p.syncLine()))
}

// stops returns the last words of a sync that can't continue.
func (p *syncPair) stops() string {
	p.t.Helper()
	return p.fails(p.syncLine())
}

func (p *syncPair) findNumber(pattern, text string) int {
	p.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		p.t.Fatalf("no %s in: %s", pattern, text)
	}

	number, _ := strconv.Atoi(match[1])
	return number
}

// applyRoute runs the sync in the cluster, and waits until it follows both tables. keys are those of the output.
func (p *syncPair) applyRoute(keys string) {
	p.t.Helper()
	p.apply(fmt.Sprintf("input: {sync: {url: %q}}", p.source), fmt.Sprintf("output: {sync: {url: %q, %s}}", p.target, keys))
	harness.Eventually(p.t, patience, func() error {
		if out, _ := p.Get(p.t.Context(), "/v1/routes/r/sync"); strings.Count(string(out), `"following"`) < 2 {
			return fmt.Errorf("the tables are %s", out)
		}

		return nil
	})
}

// awaitLine returns the first line with some words that a command prints.
func (p *syncPair) awaitLine(command, words string) (found string) {
	p.t.Helper()
	harness.Eventually(p.t, patience, func() error {
		out, _ := p.try(p.fillIn(command), "")
		for found = range strings.Lines(out) {
			if strings.Contains(found, words) {
				return nil
			}
		}

		return fmt.Errorf("%s doesn't say %q:\n%s", command, words, out)
	})
	return found
}

func (p *syncPair) dropSlot() {
	p.t.Helper()
	conn := harness.PostgresConnect(p.t, p.source)
	harness.Eventually(p.t, patience, func() error {
		_, err := conn.Exec(p.t.Context(), "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database()")
		return err
	})
}

// rows returns a value for each row of both tables, by table and id.
func (p *syncPair) rows(url, schema, value string) (rows map[string]string) {
	p.t.Helper()
	query := fmt.Sprintf(`SELECT json_object_agg(key, value)::text FROM (SELECT 'orders ' || id AS key, %[2]s::text AS value FROM %[1]s.orders t
		UNION ALL SELECT 'users ' || id, %[2]s::text FROM %[1]s.users t) rows`, schema, value)
	fleettest.Must(p.t, json.Unmarshal([]byte(harness.PostgresValue[string](p.t, url, query)), &rows))
	return rows
}

// watchTarget returns a function that counts the rows which the target has got, and lost, since then.
func (p *syncPair) watchTarget() func() tally {
	p.t.Helper()
	before := p.rows(p.target, p.schema, "xmin")
	return func() (cost tally) {
		p.t.Helper()
		after := p.rows(p.target, p.schema, "xmin")
		for key, version := range after {
			if before[key] != version {
				cost.twice++
			}
		}

		for key := range before {
			if after[key] == "" {
				cost.deleted++
			}
		}

		return cost
	}
}

// differences counts the rows of the source that the target lacks or has with other values, and its extra rows.
func (p *syncPair) differences() (count int) {
	p.t.Helper()
	want, got := p.rows(p.source, "public", "to_jsonb(t)"), p.rows(p.target, p.schema, "to_jsonb(t)")
	for key, row := range want {
		if got[key] != row {
			count++
		}

		delete(got, key)
	}

	return count + len(got)
}

func (p *syncPair) wantEqual() {
	p.t.Helper()
	if count := p.differences(); count > 0 {
		p.t.Errorf("%d rows of the target differ", count)
	}
}

// followShown runs the one command of the advice, which must print the same cost.
func (p *syncPair) followShown(a advice) (shown string) {
	p.t.Helper()
	if len(a.commands) != 1 {
		p.t.Fatalf("want one command in: %s", a.text)
	}

	shown = p.must(p.fillIn(a.commands[0]))
	p.t.Logf("$ %s\n%s", a.commands[0], shown)

	// Advice that doesn't know the rows names both costs of a repair, and only one may arise.
	got, stated := statedCost(shown), statedCost(a.text)
	if got == (tally{}) || !got.agreesWith(stated) && !got.agreesWith(tally{twice: stated.twice}) && !got.agreesWith(tally{deleted: stated.deleted}) {
		p.t.Errorf("the command shows the cost %+v, and the advice %+v", got, stated)
	}

	return shown
}

// followRecopy is recopy, after which both sides must be equal.
func (p *syncPair) followRecopy(a advice, logged int) (copied int) {
	p.t.Helper()
	copied = p.recopy(a, logged)
	p.wantEqual()
	return copied
}

// recopy follows advice to copy tables again. It returns the estimate, after checking it against the rows that the sync
// then copies. logged is the number of changes that wait in the log.
func (p *syncPair) recopy(a advice, logged int) int {
	p.t.Helper()
	const estimate = `\(about (\d+) rows\)`
	shown := p.findNumber(estimate, p.followShown(a))
	if strings.Contains(a.text, "(about") && p.findNumber(estimate, a.text) != shown {
		p.t.Errorf("the command shows %d rows, unlike the advice: %s", shown, a.text)
	}

	copied := p.drain()
	if logged > 0 && copied >= 2*shown && strings.Contains(a.text, "or twice") {
		copied -= shown
	}

	if copied < shown || copied > shown+logged {
		p.t.Errorf("the sync has copied or changed %d rows, but the command shows %d", copied, shown)
	}

	return shown
}
