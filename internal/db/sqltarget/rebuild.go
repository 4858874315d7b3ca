package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lists"
)

// reshaping says how a rebuild changes the definition of a table.
type reshaping struct {
	existing *table
	from     *db.Table
	// retyped has the new types, by the names of the existing columns.
	retyped   map[string]db.Column
	isRekeyed bool
}

// newKey returns the columns of the source's key.
func (r *reshaping) newKey() []string {
	return lists.Map(r.from.Key, func(i int) string { return r.from.Columns[i].Name })
}

// isRelaxed reports whether a column leaves the key, and may be NULL afterwards.
func (r *reshaping) isRelaxed(name string) bool {
	at := r.from.Find(name)
	return r.isRekeyed && containsName(r.existing.primaryKey(), name) && !containsName(r.newKey(), name) && (at < 0 || r.from.Columns[at].Nullable)
}

// isRetyped reports whether a column gets another type.
func (r *reshaping) isRetyped(name string) bool {
	_, ok := r.retyped[name]
	return ok
}

// touchesKey reports whether the key gets other columns or other types.
func (r *reshaping) touchesKey() bool {
	return r.isRekeyed || slices.ContainsFunc(append(r.newKey(), r.existing.primaryKey()...), r.isRetyped)
}

// planRebuild compares a table with its staging table.
func (s *session) planRebuild(ctx context.Context, staged db.Staged) (*reshaping, error) {
	existing, err := s.describeExisting(ctx, staged.Name)
	if err != nil {
		return nil, err
	}

	staging, err := s.describeExisting(ctx, staged.Staging)
	if err != nil {
		return nil, err
	}

	r := &reshaping{existing: existing, from: staged.From, retyped: map[string]db.Column{}}
	r.isRekeyed = !slices.EqualFunc(existing.primaryKey(), staging.primaryKey(), strings.EqualFold)
	for _, source := range staged.From.Columns {
		present, wanted := existing.find(source.Name), staging.find(source.Name)
		if present == nil || wanted == nil {
			return nil, missingColumnError(source.Name)
		}

		if present.Native != wanted.Native || present.Type != wanted.Type || present.Details != wanted.Details {
			r.retyped[present.Name] = wanted.Column
		}
	}

	return r, nil
}

// planExplained is planRebuild without a staging table. typeOf returns the type for a column of the source.
func (s *session) planExplained(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool, typeOf func(int) db.Column) (*reshaping, error) {
	existing, err := s.describeExisting(ctx, placed.Name)
	if err != nil {
		return nil, err
	}

	r := &reshaping{existing: existing, from: placed.From, retyped: map[string]db.Column{}, isRekeyed: isRekeyed}
	for _, i := range retyped {
		present := existing.find(placed.From.Columns[i].Name)
		if present == nil {
			return nil, missingColumnError(placed.From.Columns[i].Name)
		}

		r.retyped[present.Name] = typeOf(i)
	}

	return r, nil
}

// fillStatements copy a staging table into an empty table of the new shape. If the key stays, the other columns get
// their values from the existing table. matchRetyped compares a column of the key in the tables "former" and "copied".
func (s *session) fillStatements(r *reshaping, staging, filled db.Name, matchRetyped func(former *column, copied db.Column) string) []string {
	var shared, all, values []string
	for _, present := range r.existing.columns {
		switch {
		case present.isComputed:
		case slices.ContainsFunc(r.from.Columns, func(source db.Column) bool { return strings.EqualFold(source.Name, present.Name) }):
			shared, all, values = append(shared, present.Name), append(all, present.Name), append(values, "copied."+present.quoted)
		default:
			all, values = append(all, present.Name), append(values, "former."+present.quoted)
		}
	}

	into, copied := s.quoteTable(filled), s.quoteTable(staging)+" copied"
	insert := fmt.Sprintf("%s%s (%s) SELECT %[3]s FROM %s", s.insert, into, s.QuoteNames(shared...), copied)
	if len(shared) == len(all) || len(r.from.Key) == 0 || !r.existing.hasKeyOf(r.from) {
		return []string{insert}
	}

	isStored := joinEach(r.newKey(), " AND ", func(name string) string {
		present := r.existing.find(name)
		if r.isRetyped(present.Name) {
			return matchRetyped(present, r.retyped[present.Name])
		}

		return "copied." + present.quoted + " = former." + present.quoted
	})
	isFilled := joinEach(r.newKey(), " AND ", func(name string) string { return "filled." + s.QuoteName(name) + " = copied." + s.QuoteName(name) })

	return []string{
		fmt.Sprintf("%s%s (%s) SELECT %s FROM %s JOIN %s former ON %s", s.insert, into, s.QuoteNames(all...), strings.Join(values, ", "), copied, r.existing.quoted, isStored),
		fmt.Sprintf("%s WHERE NOT EXISTS (SELECT 1 FROM %s filled WHERE %s)", insert, into, isFilled),
	}
}
