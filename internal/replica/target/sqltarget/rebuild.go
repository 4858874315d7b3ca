package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// Reshaping says how a rebuild changes the definition of a table.
type Reshaping struct {
	Existing *Table
	From     *db.Table
	// Retyped has the new types, by the names of the existing columns.
	Retyped   map[string]db.Column
	IsRekeyed bool
}

// NewKey returns the columns of the source's key.
func (r *Reshaping) NewKey() []string {
	return lists.Map(r.From.Key, func(i int) string { return r.From.Columns[i].Name })
}

// IsRelaxed reports whether a column leaves the key, and may be NULL afterwards.
func (r *Reshaping) IsRelaxed(name string) bool {
	at := r.From.Find(name)
	return r.IsRekeyed && ContainsName(r.Existing.PrimaryKey(), name) && !ContainsName(r.NewKey(), name) && (at < 0 || r.From.Columns[at].Nullable)
}

// IsRetyped reports whether a column gets another type.
func (r *Reshaping) IsRetyped(name string) bool {
	_, ok := r.Retyped[name]
	return ok
}

// TouchesKey reports whether the key gets other columns or other types.
func (r *Reshaping) TouchesKey() bool {
	return r.IsRekeyed || slices.ContainsFunc(append(r.NewKey(), r.Existing.PrimaryKey()...), r.IsRetyped)
}

// PlanRebuild compares a table with its staging table.
func (s *Session) PlanRebuild(ctx context.Context, staged db.Staged) (*Reshaping, error) {
	existing, err := s.DescribeExisting(ctx, staged.Name)
	if err != nil {
		return nil, err
	}

	staging, err := s.DescribeExisting(ctx, staged.Staging)
	if err != nil {
		return nil, err
	}

	r := &Reshaping{Existing: existing, From: staged.From, Retyped: map[string]db.Column{}}
	r.IsRekeyed = !slices.EqualFunc(existing.PrimaryKey(), staging.PrimaryKey(), strings.EqualFold)
	for _, source := range staged.From.Columns {
		present, wanted := existing.Find(source.Name), staging.Find(source.Name)
		if present == nil || wanted == nil {
			return nil, MissingColumnError(source.Name)
		}

		if present.Native != wanted.Native || present.Type != wanted.Type || present.Details != wanted.Details {
			r.Retyped[present.Name] = wanted.Column
		}
	}

	return r, nil
}

// PlanExplained is PlanRebuild without a staging table. typeOf returns the type for a column of the source.
func (s *Session) PlanExplained(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool, typeOf func(int) db.Column) (*Reshaping, error) {
	existing, err := s.DescribeExisting(ctx, placed.Name)
	if err != nil {
		return nil, err
	}

	r := &Reshaping{Existing: existing, From: placed.From, Retyped: map[string]db.Column{}, IsRekeyed: isRekeyed}
	for _, i := range retyped {
		present := existing.Find(placed.From.Columns[i].Name)
		if present == nil {
			return nil, MissingColumnError(placed.From.Columns[i].Name)
		}

		r.Retyped[present.Name] = typeOf(i)
	}

	return r, nil
}

// FillStatements copy a staging table into an empty table of the new shape. If the key stays, the other columns get
// their values from the existing table. matchRetyped compares a column of the key in the tables "former" and "copied".
func (s *Session) FillStatements(r *Reshaping, staging, filled db.Name, matchRetyped func(former *Column, copied db.Column) string) []string {
	var shared, all, values []string
	for _, present := range r.Existing.Columns {
		switch {
		case present.IsComputed:
		case slices.ContainsFunc(r.From.Columns, func(source db.Column) bool { return strings.EqualFold(source.Name, present.Name) }):
			shared, all, values = append(shared, present.Name), append(all, present.Name), append(values, "copied."+present.Quoted)
		default:
			all, values = append(all, present.Name), append(values, "former."+present.Quoted)
		}
	}

	into, copied := s.QuotePlaced(filled), s.QuotePlaced(staging)+" copied"
	insert := fmt.Sprintf("%s%s (%s) SELECT %[3]s FROM %s", s.insert, into, s.QuoteNames(shared...), copied)
	if len(shared) == len(all) || len(r.From.Key) == 0 || !r.Existing.HasKeyOf(r.From) {
		return []string{insert}
	}

	isStored := JoinEach(r.NewKey(), " AND ", func(name string) string {
		present := r.Existing.Find(name)
		if r.IsRetyped(present.Name) {
			return matchRetyped(present, r.Retyped[present.Name])
		}

		return "copied." + present.Quoted + " = former." + present.Quoted
	})
	isFilled := JoinEach(r.NewKey(), " AND ", func(name string) string { return "filled." + s.QuoteName(name) + " = copied." + s.QuoteName(name) })

	return []string{
		fmt.Sprintf("%s%s (%s) SELECT %s FROM %s JOIN %s former ON %s", s.insert, into, s.QuoteNames(all...), strings.Join(values, ", "), copied, r.Existing.Quoted, isStored),
		fmt.Sprintf("%s WHERE NOT EXISTS (SELECT 1 FROM %s filled WHERE %s)", insert, into, isFilled),
	}
}
