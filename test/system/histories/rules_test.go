//go:build servers

package histories

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// With rules, each table has the ruledColumns. The table people has rules for its exact names, which then change.
const (
	ruledColumns = "tenant int, secret varchar(40), hidden text, "
	// secretMark is in each masked value, and in the key.
	secretMark = "s3cr3t@"
	maskKey    = secretMark + "0123456789"
)

var (
	ruleFlags = []string{"--where", "*: tenant % 3 != 0", "--mask", "*.secret=hash,*.hidden=null,people.secret_mail=hash,people.hidden_phone=null,*.c*=keep,*.id=keep"}
	ruledName = regexp.MustCompile(`\b(tenant|secret|hidden)\b`)
)

func (c column) isMasked() bool  { return startsWith(c.name, "secret", "hidden") }
func (c column) isUnruled() bool { return !c.isMasked() && !startsWith(c.name, "tenant") }

func (p *player) addRules() error {
	for _, follower := range p.followers {
		follower.args = append(follower.args, ruleFlags...)
	}

	p.writer.hasRules = true
	return p.write("ALTER TABLE ticks ADD tenant int DEFAULT 1, ADD secret text, ADD hidden text; " +
		"CREATE TABLE people (id int, secret_mail varchar(40) PRIMARY KEY, tenant int, hidden_phone text, c1 text)")
}

func (p *player) addExclusions() error {
	p.writer.hasRules, p.writer.excludes = true, true
	if err := p.write("ALTER TABLE ticks ADD secret text, ADD hidden text; " +
		"CREATE TABLE people (id int PRIMARY KEY, secret_mail varchar(40), tenant int, hidden_phone text, c1 text)"); err != nil {
		return err
	}

	return p.drain("--exclude-columns", "*.secret,*.hidden,people.secret_mail,people.hidden_phone", "--copy-excluded", "*.c*,*.id")
}

// breaksRules reports whether a sync may rightly stop after a statement. TestAMigrationThatBreaksARuleStopsTheSync pins
// such statements, and TestRulesThatCannotHoldAreRefused the rules whose names are gone at the first start.
func (w *writer) breaksRules(statement string) bool {
	isIndex := strings.Contains(statement, "PRIMARY KEY") && !w.excludes || strings.Contains(statement, "INDEX")
	return isMigration(statement) && !startsWith(statement, "CREATE TABLE", "ALTER TABLE people") && ruledName.MatchString(statement) &&
		(!isIndex || strings.Contains(statement, "hidden"))
}

// readExpected returns the rows that a target must have. The source's own SQL filters them.
func (w *writer) readExpected(of table) (content, error) {
	query := "SELECT * FROM " + w.quote(of.name)
	for _, tenant := range filter(of.columns, func(c column) bool { return w.hasRules && !w.excludes && startsWith(c.name, "tenant") }) {
		query += " WHERE " + tenant.name + " % 3 <> 0"
	}

	found, err := w.query(query)
	for _, row := range found.rows {
		for i, name := range found.names {
			switch {
			case !w.hasRules || row[i] == null:
			case startsWith(name, "hidden"):
				row[i] = null
			case startsWith(name, "secret") && row[i] != "":
				mac := hmac.New(sha256.New, []byte(maskKey))
				mac.Write([]byte("t" + row[i]))
				row[i] = strings.ToLower(base32.StdEncoding.EncodeToString(mac.Sum(nil))[:16])
			}
		}
	}

	return found, err
}

// findLeak searches the log, the tables and the state of a sync.
func (f *follower) findLeak(seen view) error {
	f.session.Lock()
	defer f.session.Unlock()

	state, err := f.reader.target.query("SELECT * FROM __mqb_sync")
	text := fmt.Sprint(f.log(), seen, state)
	for _, suffix := range []string{"", "-wal"} {
		if f.reader.target.system == sqlite { // closing the file in this process would release the reader's locks
			file, _ := exec.Command("cat", f.reader.target.name+suffix).Output()
			text += string(file)
		}
	}

	if at := strings.Index(text, secretMark); at >= 0 {
		return f.fail("reveals a masked or excluded value", fmt.Sprintf("%.200q", text[max(0, at-100):]))
	}

	return err
}

// searchDisks also finds values that a target had only for a moment, since its own log keeps them.
func searchDisks(t *testing.T, s stage) {
	for _, server := range filter(append([]*database{s.source}, s.targets...), func(d *database) bool { return d.system != sqlite }) {
		query := "SELECT @@datadir"
		if server.isPostgres() {
			query = "SHOW data_directory"
		}

		dir, err := server.query(query)
		if err != nil {
			t.Fatal(err)
		}

		search := exec.Command("grep", "-rlF", secretMark, dir.rows[0][0])
		search.Stderr = os.Stderr
		if files, _ := search.Output(); len(files) > 0 != (server == s.source) {
			t.Errorf("only the source must have masked values; these files of %s have some: %q", server.url, files)
		}
	}
}

// ruled returns the columns that a new table needs for the rules.
func (g *generator) ruled() string {
	if g.player.writer.hasRules {
		return ruledColumns
	}

	return ""
}

// changeRuled moves rows across the filter, changes masked values, and renames what the rules name.
func (g *generator) changeRuled(of table) {
	people := filter(g.player.writer.tables, func(t table) bool { return startsWith(t.name, "people") })[0]
	if g.chance(50) {
		of = people
		g.insert(of, 3)
	}

	changed, number := pick(g, filter(of.columns, func(c column) bool { return !c.isUnruled() })...), len(g.player.steps)
	g.do("UPDATE %s SET %s = %s WHERE %s", of.name, changed.name, g.value(changed), g.condition(of))

	switch {
	case of.name != people.name && g.chance(15):
		g.createIndex(of, g.freeIndex(), []string{"secret"})
	case of.name != people.name, !g.player.writer.excludes && !slices.Contains(g.player.steps, await): // the first start needs the first names
	case g.player.writer.excludes && changed.isMasked() && g.chance(30) && strings.Contains(changed.name, "_") && g.player.writer.pending == nil:
		// A new column takes the name in a pattern. The sync must see that, since a later copy can't learn former names.
		// TestANewCopyShowsAColumnThatHadAnExcludedNameOnlyBriefly pins that.
		g.alter(of, "RENAME COLUMN %s TO %s%d", changed.name, changed.name[:len("secret")], number)
		g.alter(of, "ADD %s text", changed.name)
		g.player.do(await)
	case g.chance(50):
		g.alter(of, "RENAME COLUMN %s TO %s%d", changed.name, changed.name[:len("secret")], number)
	case g.chance(50):
		g.alter(of, "RENAME TO people%d", number)
	default:
		g.alter(of, g.dialect("ALTER id TYPE %s", "MODIFY id %s"), pick(g, "smallint", "int", "bigint"))
	}
}
