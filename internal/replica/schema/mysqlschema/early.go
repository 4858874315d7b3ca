package mysqlschema

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqltext"
)

// The server writes all rows of a table again to add AUTO_INCREMENT, a generated column, a check or a row format. So a
// sync of the whole schema creates a table with these early parts, and a plan finds them in place.
//
// The source may drop an early part at any time, and the sync must then drop it too. The table's comment tells the early
// parts from the user's parts, until a plan replaces it.

const (
	// earlyComment begins the comment. The quoted names of the generated columns and the checks follow.
	earlyComment = "set by mqb sync:"
	// CounterIndex serves an AUTO_INCREMENT column outside the key, until the table has its indexes.
	CounterIndex = db.OwnPrefix + "counter"
)

// ShowExactly returns SHOW CREATE TABLE with the bytes that a plan gets. It changes the settings of the connection.
func ShowExactly(ctx context.Context, conn *sql.Conn, name db.Name) (string, error) {
	if _, err := conn.ExecContext(ctx, exactTexts); err != nil {
		return "", err
	}

	return mysql.Catalog{DB: conn}.ShowCreate(ctx, name.Schema, name.Table)
}

// Early has the early parts of a table.
type Early struct {
	// Generated has whole definitions, and Attributes what follows the type. Both are by the name of a column.
	Generated, Attributes map[string]string
	// Key is the primary key, or "". Items follow it, and Options follow the parentheses.
	Key     string
	Items   []string
	Options string
}

// FindEarly returns nil unless a table has a db.Table.Definition for InnoDB. Generated columns and checks can refuse a row,
// and are left out without mayRefuse.
func FindEarly(from *db.Table, mayRefuse bool) *Early {
	wanted := parseTable(from.Definition, "")
	options := parseOptions(wanted.Options)
	if options["ENGINE"] != "ENGINE=InnoDB" {
		return nil
	}

	early, comment := &Early{Generated: map[string]string{}, Attributes: map[string]string{}}, earlyComment
	for _, item := range wanted.Items {
		isUsable := mayRefuse && utf8.ValidString(item.Text) && !slices.ContainsFunc(item.Uses, func(name string) bool { return from.Find(name) < 0 })
		switch at := from.Find(item.Name); {
		case Checks(item) && isUsable:
			early.Items, comment = append(early.Items, item.Text), comment+" "+mysql.QuoteName(item.Name)
		case Generated(item) && isUsable && at >= 0 && from.Columns[at].IsGenerated && !strings.Contains(from.Columns[at].Native, "?"):
			early.Generated[item.Name], comment = wanted.inheritCollation(item), comment+" "+mysql.QuoteName(item.Name)
		case item.Kind == binlog.ItemColumn && at >= 0 && !from.Columns[at].Nullable:
			early.addAttributes(item, slices.Index(from.Key, at) == 0)
		case item.Name == mysql.PrimaryKey && !strings.Contains(item.Text, "`(") && isKey(from, item.Uses): // a prefix is left to a plan
			early.Key = item.Text
		}
	}

	options["COMMENT"] = "COMMENT=" + sqltext.MySQL.QuoteText(comment)
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if _, isSupported := neutralValues[name]; isSupported {
			early.Options += options[name] + " "
		}
	}

	early.Options += charsetClause(wanted)
	return early
}

func isKey(from *db.Table, names []string) bool {
	return slices.EqualFunc(from.Key, names, func(i int, name string) bool { return from.Columns[i].Name == name })
}

func (e *Early) addAttributes(column binlog.Item, leadsKey bool) {
	words := binlog.SplitWords(column.Text, "")
	if at := indexOf(words, "SRID"); at >= 0 {
		e.Attributes[column.Name] = " NOT NULL SRID " + wordAt(words, at+1).Text
	}

	if Counters(column) {
		if e.Attributes[column.Name] = " NOT NULL AUTO_INCREMENT"; !leadsKey {
			e.Items = append(e.Items, "KEY "+CounterIndex+" ("+mysql.QuoteName(column.Name)+")")
		}
	}
}

// Loosening chooses early parts.
type Loosening func(part binlog.Item) bool

// Counters chooses the column with AUTO_INCREMENT.
func Counters(part binlog.Item) bool {
	return part.Kind == binlog.ItemColumn && indexOf(binlog.SplitWords(part.Text, ""), "AUTO_INCREMENT") >= 0
}

// Generated chooses the generated columns.
func Generated(part binlog.Item) bool { return part.IsGenerated }

// Checks chooses the checks.
func Checks(part binlog.Item) bool { return part.Kind == binlog.ItemCheck }

// Outdated chooses the early parts that a new table wouldn't get. e may be nil.
func (e *Early) Outdated(part binlog.Item) bool {
	switch {
	case e == nil:
		return true
	case Checks(part):
		return !slices.ContainsFunc(e.Items, func(text string) bool { return isAlike(text, part.Text) })
	case Generated(part):
		return columnEssence(e.Generated[part.Name]) != columnEssence(part.Text)
	}

	return !strings.HasSuffix(e.Attributes[part.Name], "AUTO_INCREMENT")
}

func (t *table) isEarly(item binlog.Item) bool {
	_, names, isMarked := strings.Cut(t.Options, "COMMENT='"+earlyComment)
	return isMarked && (Counters(item) || (Generated(item) || Checks(item)) && strings.Contains(names, " "+mysql.QuoteName(item.Name)))
}

// Loosen returns the statements that remove some early parts from a table. Its columns keep their values. If a generated
// column is chosen, all become ordinary ones, since one may need another.
func Loosen(name db.Name, create string, isMariaDB bool, isChosen Loosening) (statements []string) {
	existing := parseTable(create, "")
	chosen := slices.DeleteFunc(slices.Clone(existing.Items), func(item binlog.Item) bool { return !existing.isEarly(item) || !isChosen(item) })

	// Only a stored column can become an ordinary one, so a first statement stores them all.
	var storing, plain, stored []string
	place := " FIRST"
	for _, item := range existing.Items {
		switch quoted := mysql.QuoteName(item.Name); {
		case item.Kind == binlog.ItemIndex && overlap(item.Uses, stored):
			storing = append(storing, dropClause(item, isMariaDB), "ADD "+item.Text)
		case !existing.isEarly(item):
		case Generated(item) && slices.ContainsFunc(chosen, Generated):
			words := binlog.SplitWords(item.Text, "")
			first := indexOf(words, "GENERATED")
			kind := wordAt(words, findClosing(words, first+3)+1) // after GENERATED ALWAYS AS (…)
			if plain = append(plain, "MODIFY COLUMN "+item.Text[:words[first].Start]+item.Text[kind.End:]); isVirtual(item) || overlap(item.Uses, stored) {
				stored = append(stored, item.Name)
				storing = append(storing, "DROP COLUMN "+quoted, "ADD COLUMN "+item.Text[:kind.Start]+"STORED"+item.Text[kind.End:]+place)
			}
		case Checks(item) && (isChosen(item) || overlap(item.Uses, stored)):
			storing = append(storing, dropClause(item, isMariaDB))
		case Counters(item) && isChosen(item):
			plain = append(plain, "MODIFY COLUMN "+strings.Replace(item.Text, " AUTO_INCREMENT", "", 1))
		}

		if item.Kind == binlog.ItemColumn {
			place = " AFTER " + mysql.QuoteName(item.Name)
		}
	}

	for _, clauses := range [][]string{storing, plain} {
		if len(clauses) > 0 {
			statements = append(statements, "ALTER TABLE "+mysql.QuoteTable(name.Schema, name.Table)+" "+strings.Join(clauses, ", "))
		}
	}

	return statements
}
