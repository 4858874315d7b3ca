//go:build servers

package histories

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// capture is a route with capture_all that writes the changes of all tables into a file.
type capture struct {
	process
	// firstStep and firstCatalog say where in the history it began.
	firstStep, firstCatalog int
	hasStopped              bool
	// compared counts the tables that were found equal.
	compared int
}

func (p *player) createRoute() error {
	p.route = &capture{firstStep: len(p.steps), firstCatalog: len(p.writer.catalogs) - 1, process: process{
		target: captureRoute, program: p.program, logPath: filepath.Join(p.dir, "route.log"), args: []string{"run", "route.yaml", "--log-level", "warn"},
	}}

	input := fmt.Sprintf("mysql_cdc: {url: %q, consume: capture_all, server_id: %d}", p.source.url, 100+p.number)
	if p.source.isPostgres() {
		input = fmt.Sprintf("postgres_cdc: {url: %q, consume: capture_all, publication: route, slot_name: route%d}", p.source.url, p.number)

		options := map[system]string{postgres18: ", publish_generated_columns = stored"}[p.source.system]
		if err := p.source.exec("CREATE PUBLICATION route FOR ALL TABLES WITH (publish_via_partition_root = true" + options + ")"); err != nil {
			return err
		}
	}

	return os.WriteFile(filepath.Join(p.dir, "route.yaml"), []byte("routes: {history: {input: {"+input+"}, output: {file: {path: changes.jsonl}}}}"), 0o600)
}

var tableName = regexp.MustCompile(`\b(tab|part)\d\b`)

func (p *player) controlRoute(step string) error {
	if !p.hasRoute || p.writer.leavesIdentities || p.writer.pending != nil || p.route != nil && p.route.hasStopped {
		return nil
	}

	if p.route == nil {
		if err := p.createRoute(); err != nil {
			return err
		}
	}

	route := p.route
	if step == startRoute {
		return route.start("--follow")
	}

	p.signal(syscall.SIGCONT) // a new slot waits for the transactions of the syncs
	if err := cmp.Or(route.end(syscall.SIGTERM, p.patience), route.start()); err != nil {
		return err
	}

	code, err := route.wait(p.patience)
	switch {
	case err != nil:
		return err
	case code == 0:
		return p.compareRoute()
	case !tableName.MatchString(route.lastError()):
		return route.stopped()
	}

	// A stop that names a table is excused. TestWhatHappensToTablesIsFollowedOrReported and
	// TestRowsThatComeOrGoWithoutChangesAreAGap pin such stops.
	route.hasStopped = true
	return nil
}

func (p *player) compareRoute() error {
	changes, err := readChanges(filepath.Join(p.dir, "changes.jsonl"))
	if err != nil {
		return err
	}

	for _, table := range p.writer.latest().tables {
		columns := p.comparableColumns(table.table)
		if len(columns) == 0 {
			continue
		}

		difference := table.difference(applyChanges(changes, table.table), columns)
		if difference == "" {
			p.route.compared++
		} else if !p.hasWarned(table.name) {
			return p.route.fail("rows differ without a stop or a warning", table.name+": "+difference)
		}
	}

	return nil
}

// comparableColumns returns those that a consumer can follow by name. Messages don't announce migrations, so
// that leaves out added and renamed columns, and all of a table that has no key, a new key or a new name.
// TestATableAlteredWhileTheRouteRuns pins the messages after such changes of columns, and
// TestChangesHaveTheKeyAndTheNameThatTheirTableHad those of such tables.
func (p *player) comparableColumns(final table) []column {
	columns, key := final.stored(), namesOf(final.key())

	for _, earlier := range slices.Concat(p.writer.catalogs[p.route.firstCatalog:]...) {
		if earlier.id == final.id && earlier.name != final.name || earlier.name == final.name && !slices.Equal(namesOf(earlier.key()), key) {
			return nil
		}

		if earlier.name == final.name {
			columns = filter(columns, func(c column) bool { return slices.Contains(namesOf(earlier.stored()), c.name) })
		}
	}

	// One statement can give a name to another column, which no catalog shows.
	for _, step := range p.steps[p.route.firstStep:] {
		if startsWith(step, "ALTER TABLE "+final.name) {
			columns = filter(columns, func(c column) bool {
				return !strings.Contains(step, "RENAME COLUMN "+c.name) && !strings.Contains(step, "DROP COLUMN "+c.name)
			})
		}
	}

	if len(key) == 0 || len(table{columns: columns}.key()) != len(key) {
		return nil
	}

	return columns
}

// hasWarned reports whether the route has said that the table, or a partition of it, was dropped, detached or truncated. With the
// default of on_rewrite, all other gaps must stop it. TestWhatHappensToTablesIsFollowedOrReported pins these warnings and stops.
func (p *player) hasWarned(name string) bool {
	names := []string{name}
	for _, earlier := range slices.Concat(p.writer.catalogs...) {
		if earlier.parent == name {
			names = append(names, earlier.name)
		}
	}

	return regexp.MustCompile(`(dropped|detached|truncated).*\b(` + strings.Join(names, "|") + `)\b`).MatchString(p.route.log())
}

// change is a message of a capture route.
type change struct {
	table, operation string
	row              map[string]json.RawMessage
	key, oldKey      []json.RawMessage
}

func readChanges(path string) (changes []change, err error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	for line := range bytes.Lines(text) {
		var message struct {
			Payload  string
			Metadata map[string]string
		}
		if err := json.Unmarshal(line, &message); err != nil {
			return nil, err
		}

		field := func(name string) string {
			return cmp.Or(message.Metadata["postgres."+name], message.Metadata["mysql."+name])
		}
		decode := func(text string, into any) error { return json.Unmarshal([]byte(cmp.Or(text, "null")), into) }

		next := change{table: field("table"), operation: field("operation")}
		if err := errors.Join(decode(message.Payload, &next.row), decode(field("key"), &next.key), decode(field("old_key"), &next.oldKey)); err != nil {
			return nil, err
		}

		changes = append(changes, next)
	}

	return changes, nil
}

// applyChanges returns the rows that a consumer has after the changes of a table.
func applyChanges(changes []change, final table) content {
	rows := map[string]map[string]json.RawMessage{}

	for _, change := range filter(changes, func(c change) bool { return c.table == final.name }) {
		key := keyText(change.key)

		switch change.operation {
		case "truncate":
			clear(rows)
		case "delete":
			delete(rows, key)
		default:
			// An update lacks unchanged large values, as TestChangesSayWhatTheyChangedAndWhatTheyLack pins.
			oldKey, row := cmp.Or(keyText(change.oldKey), key), map[string]json.RawMessage{}
			maps.Copy(row, rows[oldKey])
			maps.Copy(row, change.row)
			delete(rows, oldKey)
			rows[key] = row
		}
	}

	result := content{names: namesOf(final.columns)}
	for _, row := range rows {
		var values []string
		for _, name := range result.names {
			values = append(values, jsonText(row[name]))
		}

		result.rows = append(result.rows, values)
	}

	return result
}

// keyText stays the same if a number in the key gets a wider type.
func keyText(key []json.RawMessage) (text string) {
	for _, value := range key {
		text += column{sqlType: "numeric"}.canonical(jsonText(value)) + "\t"
	}

	return text
}

func jsonText(value json.RawMessage) string {
	text := null
	if json.Unmarshal(value, &text) != nil {
		return string(value)
	}

	return text
}
