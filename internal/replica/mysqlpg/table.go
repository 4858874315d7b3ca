package mysqlpg

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// table compares one table.
type table struct {
	*plan
	db.Placement
	translator
	quoted string
	owned  db.OwnedTable
	// otherOwner is the role that owns it in the target, if that isn't ours.
	otherOwner string

	definition binlog.Definition
	clauses    binlog.Clauses
	columns    []*column

	wanted  []wantedFeature
	present []presentFeature
}

// readTable returns nil if the target lacks the table or one of its columns.
func (p *plan) readTable(ctx context.Context, placed db.Placement) (*table, error) {
	existing, err := p.target.Describe(ctx, placed.Name)
	if existing == nil || slices.ContainsFunc(placed.From.Columns, func(column db.Column) bool { return existing.Find(column.Name) < 0 }) {
		return nil, err
	}

	create, err := p.server.ShowCreate(ctx, binlog.Name(placed.From.Name))
	if err != nil {
		return nil, fmt.Errorf("source: read the definition of %s: %w", placed.From.Name, err)
	} else if create == "" {
		return nil, fault.Permanent(fmt.Errorf("source: the definition of %s is hidden, or it was dropped", placed.From.Name), "grant SELECT on the whole table")
	}

	t := &table{
		plan: p, Placement: db.Placement{From: placed.From, Name: existing.Name}, translator: translator{from: placed.From, to: existing},
		quoted: postgres.QuoteName(existing.Name), owned: p.handover.Owned[placed.Name],
		definition: binlog.ParseDefinition(create, placed.From.Name.Schema), clauses: binlog.ParseClauses(create),
	}
	return t, t.readColumns(ctx)
}

func (t *table) compare(ctx context.Context) error {
	if err := t.readFeatures(ctx); err != nil {
		return err
	}

	if err := t.compareColumns(ctx); err != nil {
		return err
	}

	for _, item := range t.definition.Items {
		switch {
		case item.Kind == binlog.ItemIndex || isUnique(item):
			t.wantIndex(item)
		case item.Kind == binlog.ItemCheck:
			t.wantCheck(item.Name, item.Text, binlog.ParseClauses(item.Text).Check)
		case item.Kind == binlog.ItemForeignKey:
			t.wantForeignKey(item)
		case item.Kind != binlog.ItemColumn:
			t.listUntranslated("a part of "+t.Name.String(), item.Text)
		}
	}

	if t.clauses.IsPartitioned {
		t.listUntranslated("partitioning of "+t.Name.String(), "")
	}

	t.wantTrigger()
	t.wantComment("", "TABLE "+t.quoted, t.clauses.Comment)
	return t.reconcile(ctx)
}

// object names a feature in messages.
func (t *table) object(kind, name string) string {
	if (feature{Kind: kind}).isOfColumn() {
		return kind + " of " + strings.TrimSuffix(t.Name.String()+"."+name, ".")
	}

	return kind + " " + name + " on " + t.Name.String()
}

// alterStep returns a final step with two clauses of ALTER TABLE.
func (t *table) alterStep(clause, undo string) db.Step {
	return db.Step{Statement: "ALTER TABLE " + t.quoted + " " + clause, Undo: "ALTER TABLE IF EXISTS " + t.quoted + " " + undo, IsFinal: true}
}

// qualify quotes a name in the schema of the table.
func (t *table) qualify(name string) string { return postgres.Quote(t.Name.Schema, name) }

func (t *table) wantComment(column, subject, text string) {
	if !isStorable(text) {
		t.listUntranslated(t.object(kindComment, column), "")
	} else if text != "" {
		t.wanted = append(t.wanted, wantedFeature{
			feature: feature{Kind: kindComment, Name: column, Options: text}, object: t.object(kindComment, column), source: text,
			create: func(string) db.Step {
				return db.Step{Statement: "COMMENT ON " + subject + " IS " + postgres.QuoteText(text), Undo: "COMMENT ON " + subject + " IS NULL", IsFinal: true}
			},
		})
	}
}
