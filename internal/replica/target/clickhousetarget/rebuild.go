package clickhousetarget

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

var (
	_ db.Rebuilder = (*session)(nil)
	_ db.Purger    = (*session)(nil)
)

// Rebuild implements db.Rebuilder.
func (s *session) Rebuild(ctx context.Context, staged db.Staged) error {
	return wrapError("rebuild table "+staged.Name.String(), s.rebuild(ctx, staged))
}

func (s *session) rebuild(ctx context.Context, staged db.Staged) error {
	existing, err := s.readExisting(ctx, staged.Name)
	if err != nil {
		return err
	}

	copied, err := s.readColumns(ctx, staged.Staging)
	if err != nil {
		return err
	}

	version, err := s.nextVersion(ctx, staged.Name)
	if err != nil {
		return err
	}

	var shared, others []string
	replaced := existing.relaxKey(staged.From)
	for _, old := range existing.columns {
		at := findColumn(copied, old.Name)
		if at < 0 || staged.From.Find(old.Name) < 0 {
			others = append(others, clickhouse.QuoteName(old.Name))
			continue
		}

		if shared = append(shared, clickhouse.QuoteName(old.Name)); copied[at].Type != old.Type || describeColumn(copied[at]).Type != describeColumn(old).Type {
			replaced[old.Name] = copied[at]
		}
	}

	key := keyNames(staged.From)
	return s.exchange(ctx, staged.Name, existing.redefine(replaced, key, false), func(spare db.Name) []string {
		names, staging := strings.Join(shared, ", "), s.quoteTable(staged.Staging)
		insert := fmt.Sprintf("%s SELECT %s, %d, 0 FROM %s FINAL", s.insertInto(spare, shared...), names, version, staging)
		if len(others) == 0 || !existing.hasKeyOf(staged.From) {
			return []string{insert}
		}

		// Keys of different types are matched as texts.
		const match = db.OwnPrefix + "key"
		texts := lists.Map(staged.From.Key, func(i int) string { return "toString(" + clickhouse.QuoteName(staged.From.Columns[i].Name) + ")" })
		return []string{
			fmt.Sprintf("%s SELECT %s, %s, %d, 0 FROM (SELECT %[2]s, %[5]s FROM %s FINAL) AS copied ALL INNER JOIN (SELECT %[3]s, %[5]s FROM %[7]s FINAL) AS stored USING (%s)",
				s.insertInto(spare, slices.Concat(shared, others)...), names, strings.Join(others, ", "), version,
				"tuple("+strings.Join(texts, ", ")+") AS "+match, staging, s.quoteTable(staged.Name), match),
			fmt.Sprintf("%s WHERE (%s) NOT IN (SELECT %[2]s FROM %s)", insert, key, s.quoteTable(spare)),
		}
	})
}

// relaxKey returns the columns that leave the key and may be NULL afterwards.
func (t *table) relaxKey(from *db.Table) map[string]clickhouse.Column {
	relaxed := map[string]clickhouse.Column{}
	for _, at := range t.key() {
		column := t.columns[at]
		if i := from.Find(column.Name); i < 0 || from.Columns[i].Nullable && !slices.Contains(from.Key, i) {
			column.Type = nullableType(column.Type)
			relaxed[column.Name] = column
		}
	}

	return relaxed
}

// ExplainRebuild implements db.Rebuilder.
func (s *session) ExplainRebuild(ctx context.Context, placement db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	existing, err := s.readExisting(ctx, placement.Name)
	if err = cmp.Or(err, refuse(s.checkTable(placement, existing))); err != nil {
		return nil, wrapError("look at table "+placement.Name.String(), err)
	}

	from, key, replaced := placement.From, existing.keyNames(nil), existing.relaxKey(placement.From)
	if isRekeyed {
		key = keyNames(from)
	}

	for _, old := range existing.columns {
		i := from.Find(old.Name)
		if isKey := slices.Contains(from.Key, i); slices.Contains(retyped, i) {
			replaced[old.Name] = newColumn(&from.Columns[i].Column, from.Columns[i].Nullable && !isKey)
		} else if isKey && describeColumn(old).Nullable {
			old.Type = requiredType(old.Type)
			replaced[old.Name] = old
		}
	}

	return []string{"CREATE OR REPLACE TABLE " + s.quoteTable(placement.Name) + existing.redefine(replaced, key, false)}, nil
}

// exchange creates a table with another definition, fills it with some statements, and swaps the two. If the server
// refuses the definition, the error matches errors.ErrUnsupported.
func (s *session) exchange(ctx context.Context, name db.Name, definition string, fill func(spare db.Name) []string) error {
	hash := fnv.New64a()
	hash.Write([]byte(name.Table))
	prefix := fmt.Sprintf("%srebuild_%016x_", db.OwnPrefix, hash.Sum64())
	spare := db.Name{Schema: name.Schema, Table: fmt.Sprint(prefix, s.term)}

	// Without its table, the late EXCHANGE of an earlier term fails.
	var leftovers []db.Name
	tables := fmt.Sprintf("FROM system.tables WHERE database = %s AND startsWith(name, %s)", clickhouse.QuoteText(s.databaseOf(name)), clickhouse.QuoteText(prefix))
	err := s.selectRows(ctx, []string{"name"}, tables, func(row db.Row) error {
		leftovers = append(leftovers, db.Name{Schema: name.Schema, Table: string(unquote(row[0]))})
		return nil
	})
	if err != nil {
		return err
	}

	for _, leftover := range leftovers {
		if err := s.dropTable(ctx, leftover); err != nil {
			return err
		}
	}

	if err := s.executeDDL(ctx, "CREATE TABLE "+s.quoteTable(spare)+definition); err != nil {
		return explainRefusal(err)
	}

	for _, statement := range append(fill(spare), "EXCHANGE TABLES "+s.quoteTable(spare)+" AND "+s.quoteTable(name)) {
		if err := s.executeDDL(ctx, statement); err != nil {
			return err
		}
	}

	return s.dropTable(ctx, spare)
}

// explainRefusal marks the errors that mean that a table can't have a definition.
func explainRefusal(err error) error {
	switch clickhouse.Code(err) {
	case 36, 43, 44, 47, 53, 80, 386, 450, 524: // arguments, types and columns of expressions; indexes; TTL; a column in use
		return fault.Permanent(fmt.Errorf("%w: %w", errors.ErrUnsupported, err), "remove what depends on the column in the target")
	}

	return err
}
