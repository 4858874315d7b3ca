package mysqltarget

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

// A rebuild swaps tables twice. First a stand-in with the new types and rows takes the table's name. Then the
// original is altered and filled under another name, and takes its name back.
//
// One swap would lose triggers and foreign keys, which follow a renamed table. They can't be copied, since the server
// hides them from a user with ordinary rights.

// sparePrefix begins the names of the tables of this sync's rebuilds.
func (s *session) sparePrefix() string {
	return fmt.Sprintf("%srebuild_%.6x_", db.OwnPrefix, sha256.Sum256([]byte(s.target.config.Database()+"/"+s.target.options.Sync)))
}

// spareNames returns the names that the stand-in and the original have while the other one is the table.
func (s *session) spareNames(name db.Name) (standIn, original db.Name) {
	if s.server.foldsNames {
		name.Table = strings.ToLower(name.Table)
	}

	stem := fmt.Sprintf("%s%.8x", s.sparePrefix(), sha256.Sum256([]byte(name.Table)))
	return db.Name{Schema: name.Schema, Table: stem + "_new"}, db.Name{Schema: name.Schema, Table: stem + "_old"}
}

// Rebuild implements db.Rebuilder.
func (s *session) Rebuild(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "rebuild table", staged.Name, func() error {
		if err := s.finishRebuild(ctx, staged.Name); err != nil {
			return err
		}

		err := s.placeStandIn(ctx, staged)
		return cmp.Or(err, s.finishRebuild(ctx, staged.Name))
	})
}

func (s *session) placeStandIn(ctx context.Context, staged db.Staged) error {
	r, err := s.PlanRebuild(ctx, staged)
	if err != nil {
		return err
	}

	keys, err := s.ddl.foreignKeysInTheWay(ctx, r)
	if err != nil {
		return err
	} else if len(keys) > 0 {
		return fault.Permanent(fmt.Errorf("the foreign key %s needs its present types and key", keys[0].Name), sqltarget.JoinEach(keys, "; ", s.ddl.dropForeignKey))
	}

	clauses, weakened, err := s.ddl.reshapeClauses(ctx, r)
	if err != nil {
		return err
	}

	for _, name := range weakened {
		if !slices.ContainsFunc(staged.From.Indexes, func(index db.Index) bool { return indexName(index) == name }) {
			return fault.Permanent(fmt.Errorf("the index %s can't have the new types", name), "ALTER TABLE "+r.Existing.Quoted+" DROP INDEX "+s.QuoteName(name))
		}

		s.Log.Warn("index is left out or not unique in the target", "table", staged.Name.String(), "index", name, "reason", "the target can't index the whole values of its new types")
	}

	standIn, original := s.spareNames(staged.Name)
	return s.define(ctx, staged.Name, slices.Concat(
		[]string{"CREATE TABLE " + s.QuotePlaced(standIn) + " LIKE " + r.Existing.Quoted, s.ddl.alterTable(standIn, clauses)},
		s.FillStatements(r, staged.Staging, standIn, matchRetyped),
		[]string{s.ddl.swapTables(staged.Name, original, standIn)})...)
}

func (b *ddlBuilder) alterTable(name db.Name, clauses []string) string {
	return "ALTER TABLE " + b.QuotePlaced(name) + " " + strings.Join(clauses, ", ")
}

func (b *ddlBuilder) swapTables(name, aside, successor db.Name) string {
	return fmt.Sprintf("RENAME TABLE %s TO %s, %s TO %[1]s", b.QuotePlaced(name), b.QuotePlaced(aside), b.QuotePlaced(successor))
}

// matchRetyped compares a key with the key in its former type, in a way that can use an index and never fails.
func matchRetyped(former *sqltarget.Column, copied db.Column) string {
	isNumber := func(typ message.Type) bool { return typ == message.TypeInt || typ == message.TypeDecimal }
	text, other, details := "copied."+former.Quoted, "former."+former.Quoted, copied.Details
	if details == "" {
		text, other, details = other, text, former.Details
	}

	switch charset, collation := sqltarget.SplitDetails(details); {
	case details != "" && former.Type != message.TypeBytes && copied.Type != message.TypeBytes:
		return fmt.Sprintf("%s = CONVERT(%s USING %s) COLLATE %s AND HEX(CONVERT(%[1]s USING utf8mb4)) = HEX(CONVERT(%[2]s USING utf8mb4))", text, other, charset, collation)
	case former.Type == copied.Type, isNumber(former.Type) && isNumber(copied.Type):
		return text + " = " + other
	}

	return "FALSE"
}

// finishRebuild gives the original its name back, if it has lost it, and drops the stand-in.
func (s *session) finishRebuild(ctx context.Context, name db.Name) error {
	standIn, original := s.spareNames(name)
	parked, err := s.ReadTable(ctx, original)
	if err != nil {
		return err
	}

	if parked != nil {
		if err := s.restoreOriginal(ctx, parked, name, standIn); err != nil {
			return fmt.Errorf("fill %s, which has the table's triggers and foreign keys: %w", original, err)
		}
	}

	return s.define(ctx, name, "DROP TABLE IF EXISTS "+s.QuotePlaced(standIn))
}

func (s *session) restoreOriginal(ctx context.Context, parked *sqltarget.Table, name, standIn db.Name) error {
	present, err := s.DescribeExisting(ctx, name)
	if err != nil {
		return err
	}

	has, err := s.ddl.readDefinition(ctx, parked.Name)
	if err != nil {
		return err
	}

	wanted, err := s.ddl.readDefinition(ctx, name)
	if err != nil {
		return err
	}

	return s.define(ctx, name, "DELETE FROM "+parked.Quoted, s.ddl.alterTable(parked.Name, matchingClauses(has, wanted)),
		fmt.Sprintf("INSERT INTO %s (%s) SELECT %[2]s FROM %s", parked.Quoted, present.StoredColumns(), present.Quoted),
		s.ddl.swapTables(name, standIn, parked.Name))
}

func (b *ddlBuilder) readDefinition(ctx context.Context, name db.Name) (binlog.Definition, error) {
	create, err := b.showCreate(ctx, name)
	return binlog.ParseDefinition(create, b.target.databaseOf(name)), err
}

// matchingClauses give a table the columns, the key and the indexes of another one.
func matchingClauses(has, wanted binlog.Definition) (clauses []string) {
	isIn := func(definition binlog.Definition, item binlog.Item) bool {
		return slices.ContainsFunc(definition.Items, func(other binlog.Item) bool { return other.Text == item.Text })
	}

	for _, item := range has.Items {
		switch {
		case isIn(wanted, item):
		case strings.HasPrefix(item.Text, "PRIMARY KEY"):
			clauses = append(clauses, "DROP PRIMARY KEY")
		case item.Kind == binlog.ItemIndex:
			clauses = append(clauses, "DROP INDEX "+sqltext.MySQL.QuoteName(item.Name))
		case item.Kind == binlog.ItemColumn && wanted.Find(item.Kind, item.Name) == nil:
			clauses = append(clauses, "DROP COLUMN "+sqltext.MySQL.QuoteName(item.Name))
		}
	}

	for _, item := range wanted.Items {
		switch {
		case isIn(has, item), item.Kind == binlog.ItemCheck, item.Kind == binlog.ItemForeignKey:
		case item.Kind == binlog.ItemColumn && has.Find(item.Kind, item.Name) != nil:
			clauses = append(clauses, "MODIFY COLUMN "+item.Text)
		default:
			clauses = append(clauses, "ADD "+item.Text)
		}
	}

	return clauses
}

// Commit implements db.Session. A claim also finishes the rebuild in which an earlier term has ended.
func (s *session) Commit(ctx context.Context, update db.Update) error {
	if err := s.Session.Commit(ctx, update); err != nil || !update.IsClaim || update.Term == 0 {
		return err
	}

	return s.Wrap(s.finishInterrupted(ctx, update.Term), "finish the rebuild of an earlier run", db.Name{})
}

func (s *session) finishInterrupted(ctx context.Context, term uint64) error {
	spares, err := s.catalog().WithPrefix(ctx, s.sparePrefix())
	if err != nil || len(spares) == 0 {
		return err
	}

	// The server may still be running the last statement of a killed process.
	if err := s.target.EndSessions(ctx, term); err != nil {
		return err
	}

	for _, spare := range spares {
		tables, err := s.catalog().List(ctx, spare.Schema, "")
		for _, listed := range tables {
			name := db.Name{Schema: listed.Schema, Table: listed.Table}
			if standIn, original := s.spareNames(name); err == nil && (spare.Table == standIn.Table || spare.Table == original.Table) {
				err = s.finishRebuild(ctx, name)
			}
		}

		if err != nil {
			return err
		}
	}

	return nil
}
