package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// Table describes a table of the target. It leaves out the columns that mqb has added for itself.
type Table struct {
	Name    db.Name
	Quoted  string
	Columns []Column
	// Indexes include the primary key.
	Indexes []Index
}

// Column is a column of a Table.
type Column struct {
	db.Column
	Quoted string
	// Compared is the column in a condition on the key.
	Compared string
	// IsComputed means that the database sets the values.
	IsComputed bool
	// IsLenient means that the column takes different texts for equal, such as 'a' and 'A'.
	IsLenient bool
	// MaxBytes is the limit of a type such as tinytext, or 0.
	MaxBytes int
}

// Index is an index of a Table.
type Index struct {
	Name                string
	IsPrimary, IsUnique bool
	// Columns has "" for an expression.
	Columns []string
	// IsPartial means that the index can't identify a row, for example because it has only a prefix of a column.
	IsPartial bool
}

// Find returns the column with a name, or nil. Both systems ignore the letter case.
func (t *Table) Find(name string) *Column {
	i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name })
	if i < 0 {
		i = slices.IndexFunc(t.Columns, func(c Column) bool { return strings.EqualFold(c.Name, name) })
	}

	if i < 0 {
		return nil
	}

	return &t.Columns[i]
}

// HasColumns reports whether there are names, and the table has them all.
func (t *Table) HasColumns(names []string) bool {
	return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return t.Find(name) == nil })
}

// StoredColumns returns a list of the columns that aren't computed.
func (t *Table) StoredColumns() string {
	stored := slices.DeleteFunc(slices.Clone(t.Columns), func(c Column) bool { return c.IsComputed })
	return JoinEach(stored, ", ", func(c Column) string { return c.Quoted })
}

// HasIndex reports whether an index has a name.
func (t *Table) HasIndex(name string) bool {
	return slices.ContainsFunc(t.Indexes, func(i Index) bool { return strings.EqualFold(i.Name, name) })
}

// PrimaryKey returns the columns of the primary key, or nil.
func (t *Table) PrimaryKey() []string {
	if at := slices.IndexFunc(t.Indexes, func(i Index) bool { return i.IsPrimary }); at >= 0 {
		return t.Indexes[at].Columns
	}

	return nil
}

// Lender returns the column whose type a column of a staging table gets, or nil. The table may be nil.
func (t *Table) Lender(staged db.Staged, i int) *Column {
	if t == nil || staged.Lender(i) == "" {
		return nil
	}

	return t.Find(staged.Lender(i))
}

// HasKeyOf reports whether a unique index has exactly the key columns of a source's table.
func (t *Table) HasKeyOf(from *db.Table) bool {
	return len(from.Key) == 0 || slices.ContainsFunc(t.Indexes, func(i Index) bool {
		return i.IsUnique && !i.IsPartial && len(i.Columns) == len(from.Key) &&
			!slices.ContainsFunc(from.Key, func(k int) bool { return !ContainsName(i.Columns, from.Columns[k].Name) })
	})
}

// Describe implements db.Session.
func (s *Session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	delete(s.Plans, name)
	existing, err := s.db.ReadTable(ctx, name)
	if existing == nil {
		return nil, s.Wrap(err, "describe table", name)
	}

	described := &db.Table{ID: name.String(), Name: name, System: s.System}
	for _, column := range existing.Columns {
		described.Columns = append(described.Columns, column.Column)
	}

	for _, index := range existing.Indexes {
		if !index.IsPrimary {
			described.Indexes = append(described.Indexes, s.describeIndex(index))
			continue
		}

		for _, name := range index.Columns {
			if i := described.Find(name); i >= 0 {
				described.Key = append(described.Key, i)
			}
		}
	}

	return described, nil
}

func (s *Session) describeIndex(index Index) db.Index {
	described := db.Index{Name: index.Name, IsUnique: index.IsUnique}
	if !s.isMySQL() {
		described.Name = SourceIndexName(index.Name)
	}

	if !index.IsPartial && !slices.Contains(index.Columns, "") {
		described.Columns = index.Columns
	}

	return described
}

// DescribeExisting describes a table that must exist.
func (s *Session) DescribeExisting(ctx context.Context, name db.Name) (*Table, error) {
	existing, err := s.db.ReadTable(ctx, name)
	if existing == nil && err == nil {
		err = fault.Permanent(&db.MissingError{Table: name}, "")
	}

	return existing, err
}

// Plan says how the rows of one version of a source's table are written to a table of the target.
type Plan struct {
	From  *db.Table
	Table *Table
	// To has the target's column for each column of the source.
	To []*Column
	// Written are the source's columns without those that the target computes, and ColumnList their names.
	Written    []int
	ColumnList string
	// upsert follows the rows of an INSERT. It is "" without a key.
	upsert string
	// LenientKey has the key's columns in which the target takes texts for equal that the source may tell apart.
	LenientKey []int
	enums      []int // see findEnums
}

// planWrites returns the plan for a table that the transaction is going to use.
func (s *Session) planWrites(ctx context.Context, from *db.Table, name db.Name) (*Plan, error) {
	s.db.Touch(name)
	if known := s.Plans[name]; known != nil && known.From == from {
		return known, nil
	}

	existing, err := s.DescribeExisting(ctx, name)
	if err != nil {
		return nil, err
	}

	p := &Plan{From: from, Table: existing}
	for i := range from.Columns {
		to := existing.Find(from.Columns[i].Name)
		if to == nil {
			return nil, fault.Permanent(&db.MissingError{Table: name, Column: from.Columns[i].Name}, "")
		}

		if p.To = append(p.To, to); !to.IsComputed {
			p.Written = append(p.Written, i)
		}
	}

	if !existing.HasKeyOf(from) {
		return nil, fault.Permanent(fmt.Errorf("the target has no unique index on the key (%s)", s.QuoteColumns(from, from.Key)), "create one")
	}

	p.enums = p.findEnums()
	p.ColumnList = JoinEach(p.Written, ", ", func(i int) string { return p.To[i].Quoted })
	if len(from.Key) > 0 {
		p.upsert, p.LenientKey = s.db.UpsertClause(p), s.LenientKey(p.From, existing)
	}

	s.Plans[name] = p
	return p, nil
}

// IsKey reports whether a column of the source is in its key.
func (p *Plan) IsKey(column int) bool { return slices.Contains(p.From.Key, column) }

// appendValue appends a value of the source as a literal for a column.
func (w *rowWriter) appendValue(dst []byte, from *db.Table, i int, raw []byte, to *Column) ([]byte, error) {
	value, err := w.converter.ValueFor(from, i, raw, &to.Column.Column)
	switch {
	case err != nil:
		return dst, err
	case value.IsNull() && !to.Nullable: // for NULL, some columns would make up a number or a time
		return dst, refuseNull(from, i)
	case to.MaxBytes > 0 && len(value.Text) > to.MaxBytes: // the server's error wouldn't show the value
		return dst, db.WrapUnfit(from, i, colconv.Unfit(value, &to.Column.Column))
	}

	return w.AppendLiteral(dst, value, &to.Column.Column), nil
}

func refuseNull(from *db.Table, column int) error {
	return db.RefuseValue(from, column, "has the value NULL, which the target doesn't allow", "remove NOT NULL from the column")
}

// appendRow appends the written values of a row, in parentheses.
func (w *rowWriter) appendRow(dst []byte, p *Plan, row db.Row) (_ []byte, err error) {
	separator := byte('(')
	for _, i := range p.Written {
		if dst, err = w.appendValue(append(dst, separator), p.From, i, row[i], p.To[i]); err != nil {
			return dst, err
		}

		separator = ','
	}

	return append(dst, ')'), nil
}

// appendKeyCondition appends the condition for the key of a row.
func (w *rowWriter) appendKeyCondition(dst []byte, p *Plan, row db.Row) (_ []byte, err error) {
	for n, i := range p.From.Key {
		if n > 0 {
			dst = append(dst, " AND "...)
		}

		if dst, err = w.appendValue(append(append(dst, p.To[i].Compared...), '='), p.From, i, row[i], p.To[i]); err != nil {
			return dst, err
		}
	}

	return dst, nil
}

// SharesCollation reports whether a column of the source and one of the target take the same texts for equal.
func (s *Session) SharesCollation(from *db.Table, i int, to *Column) bool {
	_, source := SplitDetails(from.Columns[i].Details)
	_, target := SplitDetails(to.Details)
	return from.System == s.System && source == target
}

// LenientKey returns the columns for plan.LenientKey.
func (s *Session) LenientKey(from *db.Table, existing *Table) []int {
	return slices.DeleteFunc(slices.Clone(from.Key), func(i int) bool {
		to := existing.Find(from.Columns[i].Name)
		return to == nil || !to.IsLenient || to.Labels != nil || from.Columns[i].Type != message.TypeText || s.SharesCollation(from, i, to)
	})
}

// appendExactKey narrows the condition for a key. If the source inserts and deletes 'A' between two commits, only the
// delete arrives, and it must not hit 'a'.
func (w *rowWriter) appendExactKey(dst []byte, p *Plan, row db.Row) (_ []byte, err error) {
	for _, i := range p.LenientKey {
		to, trim := p.To[i], ""
		if to.Padded {
			trim = "RTRIM"
		}

		dst = fmt.Appendf(dst, " AND CAST(%s AS BINARY)=CAST(CONVERT(%s(", to.Quoted, trim)
		if dst, err = w.appendValue(dst, p.From, i, row[i], to); err != nil {
			return dst, err
		}

		charset, _ := SplitDetails(to.Details)
		dst = fmt.Appendf(dst, ") USING %s) AS BINARY)", charset)
	}

	return dst, nil
}
