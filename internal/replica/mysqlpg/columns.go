package mysqlpg

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// column is a synced column on both sides.
type column struct {
	binlog.Item
	binlog.Clauses
	from, to *db.Column
	// index is its place in the source's table, and path its name in messages.
	index        int
	quoted, path string

	// labels belong to an enum or a set. They are nil if they aren't certain.
	labels []string
}

func (c *column) isSet() bool { return mysql.BaseType(c.from.Native) == "set" }

func (c *column) hasLabels() bool { return c.isSet() || c.from.Type == message.TypeEnum }

// firstLabel returns it as a literal, or "" if it isn't certain.
func (c *column) firstLabel() string {
	if c.labels != nil {
		return postgres.QuoteText(c.labels[0])
	}

	return literalFor(binlog.Expression{Op: binlog.OpText, Text: c.from.Labels[0]}, c.from, c.to)
}

func (t *table) readColumns(ctx context.Context) error {
	for _, item := range t.definition.Items {
		at := t.From.Find(item.Name)
		if item.Kind != binlog.ItemColumn || at < 0 {
			continue
		}

		c := &column{
			Item: item, Clauses: binlog.ParseClauses(item.Text), from: &t.From.Columns[at], to: findColumn(t.to, item.Name),
			index: at, quoted: postgres.Quote(item.Name), path: t.Name.String() + "." + item.Name,
		}
		if t.columns = append(t.columns, c); !c.hasLabels() {
			continue
		}

		shown := binlog.Column{Name: c.Name, Labels: mysql.Labels(c.from.Native)}
		shown.Type, _ = binlog.TypeByName(mysql.BaseType(c.from.Native))
		if labels, isExact, err := t.server.ReadLabels(ctx, binlog.Name(t.From.Name), &shown); err != nil {
			return fmt.Errorf("source: read the labels of %s: %w", c.path, err)
		} else if isExact && isStorable(strings.Join(labels, ",")) {
			c.labels = labels
		}
	}

	return nil
}

func (t *table) compareColumns(ctx context.Context) error {
	for _, c := range t.columns {
		if err := t.compareNulls(ctx, c); err != nil {
			return err
		}

		t.compareType(c)
		t.wantDefault(c)
		t.wantSequence(c)
		t.wantLabels(c)
		t.wantCheck(c.Name, c.Text, c.Check)
		t.wantComment(c.Name, "COLUMN "+t.quoted+"."+c.quoted, c.Comment)
	}

	for _, has := range t.to.Columns {
		if t.From.Find(has.Name) < 0 {
			t.list("column "+t.Name.String()+"."+has.Name, db.Extra, "ALTER TABLE "+t.quoted+" DROP COLUMN "+postgres.Quote(has.Name)+";")
		}
	}

	return nil
}

func (t *table) compareType(c *column) {
	switch base := mysql.BaseType(c.from.Native); {
	case !t.target.Holds(t.From, c.index, c.to):
		t.mismatches = append(t.mismatches, db.Mismatch{Object: "type of " + c.path, What: db.Different, Source: c.from.Native, Target: c.to.Native})
	case c.from.Type == message.TypeBytes && !strings.HasSuffix(base, "binary") && !strings.HasSuffix(base, "blob"):
		t.list("column "+c.path, "has the bytes of MySQL's "+base+" in the target", "-- Convert it after the move, with an extension that has this type.")
	}

	if c.IsInvisible {
		t.list("column "+c.path, "is invisible only in the source", "-- Check the statements that name no columns, such as SELECT *.")
	}

	if _, collation, isText := strings.Cut(c.from.Details, " COLLATE "); isText {
		t.collations[collation] = append(t.collations[collation], c.path)
	}
}

// compareNulls restores NOT NULL, which a column lacks if it came during the sync or may have had zero dates.
func (t *table) compareNulls(ctx context.Context, c *column) error {
	object, alter := "NOT NULL of "+c.path, "ALTER COLUMN "+c.quoted
	mayBecomeNull := t.options.Choices.MayBecomeNull(t.From, c.index)
	switch {
	case c.from.Nullable == c.to.Nullable, c.to.Nullable && mayBecomeNull && c.hasZeroDefault():
		return nil
	case c.from.Nullable:
		t.list(object, db.Extra, "ALTER TABLE "+t.quoted+" "+alter+" DROP NOT NULL;")
		return nil
	case mayBecomeNull:
		if hasNulls, err := t.hasRows(ctx, "SELECT FROM "+t.quoted+" WHERE "+c.quoted+" IS NULL LIMIT 1"); hasNulls || err != nil {
			return err
		}
	}

	t.listPlanned(object, db.Missing)
	t.steps = append(t.steps, t.alterStep(alter+" SET NOT NULL", alter+" DROP NOT NULL"))
	return nil
}

func (t *table) wantDefault(c *column) {
	object, value := t.object(kindDefault, c.Name), ""
	switch {
	case c.Default == nil && c.Generated == nil && !c.from.Nullable && len(c.from.Labels) > 0: // also in strict mode
		value = c.firstLabel()
	case c.Default == nil || c.Default.Op == binlog.OpNull, c.hasZeroDefault() && t.options.Choices.MayBecomeNull(t.From, c.index):
		return
	case c.hasZeroDefault() && !slices.Contains(t.From.Key, c.index):
		t.list(object, "is a zero date, which PostgreSQL doesn't have", "-- With --zero-dates null, it becomes NULL.")
		return
	default:
		value = t.defaultOf(*c.Default, c.from)
	}

	if value == "" {
		t.takePresent(func(has presentFeature) bool { return has.Kind == kindDefault && has.Name == c.Name }) // the user's translation
		t.listUntranslated(object, c.Text)
		return
	}

	alter := "ALTER COLUMN " + c.quoted
	t.wanted = append(t.wanted, wantedFeature{
		feature: feature{Kind: kindDefault, Name: c.Name, Expressions: []string{"(" + value + ")::" + c.to.Native}}, object: object, source: c.Text,
		create: func(string) db.Step { return t.alterStep(alter+" SET DEFAULT "+value, alter+" DROP DEFAULT") },
	})
}

// wantLabels keeps other values out of the text that an enum or a set has become.
func (t *table) wantLabels(c *column) {
	if !c.hasLabels() || c.to.Type != message.TypeText {
		return
	}

	condition, labels := "", strings.Join(lists.Map(c.labels, postgres.QuoteText), ", ")
	switch {
	case c.labels == nil:
	case c.isSet():
		condition = "(string_to_array(" + c.quoted + ", ',') <@ ARRAY[" + labels + "])"
	default:
		condition = "(" + c.quoted + " IN (" + labels + "))"
	}

	t.wantCondition(t.Name.Table+"_"+c.Name+"_labels", c.from.Native, condition)
}
