package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/convert"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

// table describes a table of the target. It leaves out the columns that mqb has added for itself.
type table struct {
	name    db.Name
	quoted  string
	columns []column
	// indexes include the primary key.
	indexes []index
}

type column struct {
	db.Column
	quoted string
	// compared is the column in a condition on the key.
	compared string
	// isComputed means that the database sets the values.
	isComputed bool
	// isLenient means that the column takes different texts for equal, such as 'a' and 'A'.
	isLenient bool
	// maxBytes is the limit of a type such as tinytext, or 0.
	maxBytes int
}

type index struct {
	name                string
	isPrimary, isUnique bool
	// columns has "" for an expression.
	columns []string
	// isPartial means that the index can't identify a row, for example because it has only a prefix of a column.
	isPartial bool
}

// find returns the column with a name, or nil. Both systems ignore the letter case.
func (t *table) find(name string) *column {
	i := slices.IndexFunc(t.columns, func(c column) bool { return c.Name == name })
	if i < 0 {
		i = slices.IndexFunc(t.columns, func(c column) bool { return strings.EqualFold(c.Name, name) })
	}

	if i < 0 {
		return nil
	}

	return &t.columns[i]
}

// hasColumns reports whether there are names, and the table has them all.
func (t *table) hasColumns(names []string) bool {
	return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return t.find(name) == nil })
}

// storedColumns returns a list of the columns that aren't computed.
func (t *table) storedColumns() string {
	stored := slices.DeleteFunc(slices.Clone(t.columns), func(c column) bool { return c.isComputed })
	return joinEach(stored, ", ", func(c column) string { return c.quoted })
}

func (t *table) hasIndex(name string) bool {
	return slices.ContainsFunc(t.indexes, func(i index) bool { return strings.EqualFold(i.name, name) })
}

// primaryKey returns the columns of the primary key, or nil.
func (t *table) primaryKey() []string {
	if at := slices.IndexFunc(t.indexes, func(i index) bool { return i.isPrimary }); at >= 0 {
		return t.indexes[at].columns
	}

	return nil
}

// lender returns the column whose type a column of a staging table gets, or nil. The table may be nil.
func (t *table) lender(staged db.Staged, i int) *column {
	if t == nil || staged.Lender(i) == "" {
		return nil
	}

	return t.find(staged.Lender(i))
}

// addIndexPart adds a column to the last index, or begins a new one.
func (t *table) addIndexPart(part index, column string) {
	if len(t.indexes) == 0 || t.indexes[len(t.indexes)-1].name != part.name {
		t.indexes = append(t.indexes, part)
	}

	last := &t.indexes[len(t.indexes)-1]
	last.columns, last.isPartial = append(last.columns, column), last.isPartial || part.isPartial
}

// hasKeyOf reports whether a unique index has exactly the key columns of a source's table.
func (t *table) hasKeyOf(from *db.Table) bool {
	return len(from.Key) == 0 || slices.ContainsFunc(t.indexes, func(i index) bool {
		return i.isUnique && !i.isPartial && len(i.columns) == len(from.Key) &&
			!slices.ContainsFunc(from.Key, func(k int) bool { return !containsName(i.columns, from.Columns[k].Name) })
	})
}

func containsName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
}

// Describe implements db.Session.
func (s *session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	delete(s.plans, name)
	existing, err := s.db.describe(ctx, name)
	if existing == nil {
		return nil, s.wrap(err, "describe table", name)
	}

	described := &db.Table{ID: name.String(), Name: name, System: s.system}
	for _, column := range existing.columns {
		described.Columns = append(described.Columns, column.Column)
	}

	for _, index := range existing.indexes {
		if !index.isPrimary {
			described.Indexes = append(described.Indexes, s.describeIndex(index))
			continue
		}

		for _, name := range index.columns {
			if i := described.Find(name); i >= 0 {
				described.Key = append(described.Key, i)
			}
		}
	}

	return described, nil
}

func (s *session) describeIndex(index index) db.Index {
	described := db.Index{Name: index.name, IsUnique: index.isUnique}
	if !s.isMySQL() {
		described.Name = sourceIndexName(index.name)
	}

	if !index.isPartial && !slices.Contains(index.columns, "") {
		described.Columns = index.columns
	}

	return described
}

func (s *session) describeExisting(ctx context.Context, name db.Name) (*table, error) {
	existing, err := s.db.describe(ctx, name)
	if existing == nil && err == nil {
		err = fault.Permanent(fmt.Errorf("the target has no table %s", name), "create it, or copy the table again")
	}

	return existing, err
}

// plan says how the rows of one version of a source's table are written to a table of the target.
type plan struct {
	from  *db.Table
	table *table
	// to has the target's column for each column of the source.
	to []*column
	// written are the source's columns without those that the target computes, and columnList their names.
	written    []int
	columnList string
	// upsert follows the rows of an INSERT. It is "" without a key.
	upsert string
	// lenientKey has the key's columns in which the target takes texts for equal that the source may tell apart.
	lenientKey []int
}

// planWrites returns the plan for a table that the transaction is going to use.
func (s *session) planWrites(ctx context.Context, from *db.Table, name db.Name) (*plan, error) {
	s.db.touch(name)
	if known := s.plans[name]; known != nil && known.from == from {
		return known, nil
	}

	existing, err := s.describeExisting(ctx, name)
	if err != nil {
		return nil, err
	}

	p := &plan{from: from, table: existing}
	for i := range from.Columns {
		to := existing.find(from.Columns[i].Name)
		if to == nil {
			return nil, missingColumnError(from.Columns[i].Name)
		}

		if p.to = append(p.to, to); !to.isComputed {
			p.written = append(p.written, i)
		}
	}

	if !existing.hasKeyOf(from) {
		return nil, fault.Permanent(fmt.Errorf("the target has no unique index on the key (%s)", s.quoteColumns(from, from.Key)), "create one")
	}

	p.columnList = joinEach(p.written, ", ", func(i int) string { return p.to[i].quoted })
	if len(from.Key) > 0 {
		p.upsert, p.lenientKey = s.db.upsertClause(p), s.lenientKey(p.from, existing)
	}

	s.plans[name] = p
	return p, nil
}

func (p *plan) isKey(column int) bool { return slices.Contains(p.from.Key, column) }

// appendValue appends a value of the source as a literal for a column.
func (s *session) appendValue(dst []byte, from *db.Table, i int, raw []byte, to *column) ([]byte, error) {
	value, err := s.converter.ValueFor(from, i, raw, &to.Column.Column)
	switch {
	case err != nil:
		return dst, err
	case value.IsNull() && !to.Nullable: // for NULL, some columns would make up a number or a time
		return dst, valueError(from, i, refusedNull)
	case to.maxBytes > 0 && len(value.Text) > to.maxBytes: // the server's error wouldn't show the value
		return dst, valueError(from, i, convert.Unfit(value, &to.Column.Column).Error())
	}

	return s.AppendLiteral(dst, value, &to.Column.Column), nil
}

const refusedNull = "has the value NULL, which the target doesn't allow (remove NOT NULL from the column)"

func valueError(from *db.Table, column int, predicate string) error {
	return fmt.Errorf("%w: column %s of %s %s", db.ErrValue, from.Columns[column].Name, from.Name, predicate)
}

// appendRow appends the written values of a row, in parentheses.
func (s *session) appendRow(dst []byte, p *plan, row db.Row) (_ []byte, err error) {
	separator := byte('(')
	for _, i := range p.written {
		if dst, err = s.appendValue(append(dst, separator), p.from, i, row[i], p.to[i]); err != nil {
			return dst, err
		}

		separator = ','
	}

	return append(dst, ')'), nil
}

// appendKeyCondition appends the condition for the key of a row.
func (s *session) appendKeyCondition(dst []byte, p *plan, row db.Row) (_ []byte, err error) {
	for n, i := range p.from.Key {
		if n > 0 {
			dst = append(dst, " AND "...)
		}

		if dst, err = s.appendValue(append(append(dst, p.to[i].compared...), '='), p.from, i, row[i], p.to[i]); err != nil {
			return dst, err
		}
	}

	return dst, nil
}

// sharesCollation reports whether a column of the source and one of the target take the same texts for equal.
func (s *session) sharesCollation(from *db.Table, i int, to *column) bool {
	_, source := splitDetails(from.Columns[i].Details)
	_, target := splitDetails(to.Details)
	return from.System == s.system && source == target
}

// lenientKey returns the columns for plan.lenientKey.
func (s *session) lenientKey(from *db.Table, existing *table) []int {
	return slices.DeleteFunc(slices.Clone(from.Key), func(i int) bool {
		to := existing.find(from.Columns[i].Name)
		return to == nil || !to.isLenient || to.Labels != nil || from.Columns[i].Type != message.TypeText || s.sharesCollation(from, i, to)
	})
}

// appendExactKey narrows the condition for a key. If the source inserts and deletes 'A' between two commits, only the
// delete arrives, and it must not hit 'a'.
func (s *session) appendExactKey(dst []byte, p *plan, row db.Row) (_ []byte, err error) {
	for _, i := range p.lenientKey {
		to, trim := p.to[i], ""
		if to.Padded {
			trim = "RTRIM"
		}

		dst = fmt.Appendf(dst, " AND CAST(%s AS BINARY)=CAST(CONVERT(%s(", to.quoted, trim)
		if dst, err = s.appendValue(dst, p.from, i, row[i], to); err != nil {
			return dst, err
		}

		charset, _ := splitDetails(to.Details)
		dst = fmt.Appendf(dst, ") USING %s) AS BINARY)", charset)
	}

	return dst, nil
}
