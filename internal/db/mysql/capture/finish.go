package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/lists"
)

// finishingStatements compares SHOW CREATE TABLE of both sides. Each table gets one ALTER TABLE, so that it is rebuilt at
// most once for its columns and indexes. The foreign keys follow, since they need the indexes of other tables.
func (s *source) finishingStatements(ctx context.Context, target db.Session, tables []db.Placement) ([]string, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	definer, ok := target.(db.Definer)
	if !ok {
		return nil, fault.Permanent(report.Describe("finish", errors.New("the target is not MySQL or MariaDB")), "")
	}

	placed := map[binlog.Name]db.Name{}
	for _, table := range tables {
		placed[binlog.Name(table.From.Name)] = table.Name
	}

	var steps, later []string
	for _, table := range tables {
		f := &finisher{server: server, log: s.log, Placement: table, placed: placed}
		if err := f.readDefinitions(ctx, definer); err != nil {
			return nil, err
		}

		steps = f.appendStep(steps, f.changes())
		later = f.appendStep(later, f.foreignKeys())
	}

	return append(steps, later...), nil
}

// finisher compares one table.
type finisher struct {
	*server
	db.Placement
	log    *slog.Logger
	placed map[binlog.Name]db.Name

	wanted, existing binlog.Definition
	// replaced has the columns that are dropped and added again.
	replaced []string
}

func (f *finisher) readDefinitions(ctx context.Context, target db.Definer) error {
	create, err := f.ShowCreate(ctx, binlog.Name(f.From.Name))
	if err == nil && create == "" {
		err = errors.New("it was dropped, or the user may not read it")
	}

	if err != nil {
		return report.WrapError("read the definition of "+f.From.ID, err)
	}

	f.wanted = binlog.ParseDefinition(create, f.From.Name.Schema)
	create, err = target.Definition(ctx, f.Name)
	f.existing = binlog.ParseDefinition(create, f.Name.Schema)
	return err
}

func quotePlaced(name db.Name) string {
	if name.Schema == "" {
		return dial.QuoteName(name.Table)
	}

	return QuoteTable(binlog.Name(name))
}

func (f *finisher) appendStep(steps, parts []string) []string {
	if len(parts) == 0 {
		return steps
	}

	return append(steps, "ALTER TABLE "+quotePlaced(f.Name)+" "+strings.Join(parts, ", "))
}

func (f *finisher) skip(item binlog.Item, reason string) {
	f.log.Warn("a definition is not carried to the target", "table", f.From.ID, "name", item.Name, "reason", reason)
}

// items returns those of a kind that need only synced columns.
func (f *finisher) items(kind binlog.ItemKind) (items []binlog.Item) {
	isLeftOut := func(column string) bool { return !f.hasColumn(binlog.Name(f.From.Name), column) }
	for _, item := range f.wanted.Items {
		switch {
		case item.Kind != kind, kind == binlog.ItemColumn && isLeftOut(item.Name):
		case slices.ContainsFunc(item.Uses, isLeftOut):
			f.skip(item, "it needs a column that is left out")
		default:
			items = append(items, item)
		}
	}

	return items
}

// changes returns the parts of an ALTER TABLE for everything but foreign keys.
func (f *finisher) changes() []string {
	parts := f.columns()
	for _, index := range f.items(binlog.ItemIndex) {
		switch existing := f.existing.Find(binlog.ItemIndex, index.Name); {
		case existing == nil:
			parts = append(parts, "ADD "+index.Text)
		case slices.ContainsFunc(existing.Uses, func(column string) bool { return slices.Contains(f.replaced, column) }):
			parts = append(parts, "DROP INDEX "+dial.QuoteName(index.Name), "ADD "+index.Text)
		}
	}

	for _, check := range f.items(binlog.ItemCheck) {
		if f.existing.Find(binlog.ItemCheck, check.Name) == nil {
			parts = append(parts, "ADD "+check.Text)
		}
	}

	wanted, _ := strconv.ParseUint(f.wanted.AutoIncrement, 10, 64)
	if existing, _ := strconv.ParseUint(f.existing.AutoIncrement, 10, 64); wanted > existing {
		parts = append(parts, fmt.Sprintf("AUTO_INCREMENT = %d", wanted))
	}

	// The text of a column leaves out the character set of its table.
	if f.wanted.Charset != f.existing.Charset || f.wanted.Collation != f.existing.Collation && f.wanted.Collation != "" {
		option := "DEFAULT CHARACTER SET " + f.wanted.Charset
		if f.wanted.Collation != "" {
			option += " COLLATE " + f.wanted.Collation
		}

		parts = append(parts, option)
	}

	return parts
}

func (f *finisher) columns() (parts []string) {
	place := "FIRST"
	for _, column := range f.items(binlog.ItemColumn) {
		name, existing, at := dial.QuoteName(column.Name), f.existing.Find(binlog.ItemColumn, column.Name), f.From.Find(column.Name)
		switch {
		case existing == nil || at < 0:
			f.skip(column, "the target doesn't have the column yet")
			continue
		case column.IsLike(existing):
		case hasLostEmoji(&f.From.Columns[at]):
			f.skip(column, "its labels have a ?, which is also how the server shows emoji")
		case column.IsGenerated && !slices.Contains(f.From.Key, at): // a stored column can't become a virtual one
			parts, f.replaced = append(parts, "DROP COLUMN "+name, "ADD COLUMN "+column.Text+" "+place), append(f.replaced, column.Name)
		default:
			parts = append(parts, "MODIFY COLUMN "+column.Text)
		}

		place = "AFTER " + name
	}

	return parts
}

func hasLostEmoji(column *db.Column) bool { return strings.Contains(column.Native, "?") }

func (f *finisher) foreignKeys() (parts []string) {
	for _, key := range f.items(binlog.ItemForeignKey) {
		parent := f.Fold(key.Parent)
		placed, isSynced := f.placed[parent]
		switch {
		case f.existing.Find(binlog.ItemForeignKey, key.Name) != nil:
		case !isSynced || slices.ContainsFunc(key.ParentColumns, func(column string) bool { return !f.hasColumn(parent, column) }):
			f.skip(key, "it refers to a table or a column that is left out")
		case placed.Schema == "" && f.Name.Schema != "": // a name without a schema would mean that of this table
			f.skip(key, "it refers from another database to that of the URL")
		default:
			key.Parent = binlog.Name(placed)
			parts = append(parts, "ADD "+foreignKeyText(key))
		}
	}

	return parts
}

func foreignKeyText(key binlog.Item) string {
	quote := func(names []string) string { return strings.Join(lists.Map(names, dial.QuoteName), ", ") }
	return fmt.Sprintf("CONSTRAINT %s FOREIGN KEY (%s) REFERENCES %s (%s)%s",
		dial.QuoteName(key.Name), quote(key.Uses), quotePlaced(db.Name(key.Parent)), quote(key.ParentColumns), key.Actions)
}

// FinishingSteps implements db.Finisher.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	statements, err := s.finishingStatements(ctx, target, handover.Tables)
	return db.StepsOf(statements...), err
}

// CompareSchemas implements db.Finisher.
func (*source) CompareSchemas(context.Context, db.Session, db.Handover) ([]db.Mismatch, error) {
	return []db.Mismatch{{Object: "the schema", What: "was not compared"}}, nil
}
