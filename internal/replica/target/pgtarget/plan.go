package pgtarget

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// findRelation returns nil if the target has no such table.
func (s *session) findRelation(ctx context.Context, name db.Name) (*postgres.Relation, error) {
	name = s.Resolve(name)
	var oid uint32
	err := s.conn.QueryRow(ctx, "SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = $2 AND relkind IN ('r', 'p')",
		name.Schema, name.Table).Scan(&oid)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}

	var found []*postgres.Relation
	if err == nil {
		found, err = postgres.ReadRelations(ctx, s.conn, postgres.CatalogQuery{OIDs: []uint32{oid}})
	}

	if err != nil || len(found) == 0 {
		return nil, s.WrapError("describe "+name.String(), err)
	}

	return found[0], nil
}

func primaryKey(r *postgres.Relation) *postgres.Index {
	if at := slices.IndexFunc(r.Indexes, func(i postgres.Index) bool { return i.IsPrimary && !i.IsLate }); at >= 0 {
		return &r.Indexes[at]
	}

	return nil
}

// targetTable describes a table of the target, with its primary key.
func targetTable(r *postgres.Relation) *db.Table {
	table := r.Table(r.Attributes, primaryKey(r))
	if r.IsPartitioned {
		table.Storage = `{"partitioned":true}`
	}

	return table
}

func (s *session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	found, err := s.findRelation(ctx, name)
	if found == nil {
		return nil, err
	}

	return targetTable(found), nil
}

func (s *session) HasRows(ctx context.Context, name db.Name) (hasRows bool, err error) {
	err = s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+s.quoted(name)+")").Scan(&hasRows)
	return hasRows, s.WrapError("read "+name.String(), err)
}

func (s *session) Scan(ctx context.Context, table, from *db.Table, keys []db.Row, each func(db.Row) error) error {
	sql := postgres.SelectRows(table, postgres.FromClause(table))
	s.builder.arrays.Reset()
	if keys != nil {
		var key []int
		for _, column := range from.Key {
			key = append(key, table.Find(from.Columns[column].Name))
			if err := s.builder.addArray(newField(from, column, table), keys); err != nil {
				return s.WrapError("read "+table.Name.String(), err)
			}
		}

		sql += postgres.WhereKeyIn(table, key, &s.builder.arrays)
	}

	return s.WrapError("read "+table.Name.String(), postgres.EachRow(s.conn.PgConn().ExecParams(ctx, sql, s.builder.arrays.Params(), nil, postgres.BinaryFormat, nil), each))
}

// plan says how the rows of a version are written to a table of the target.
type plan struct {
	from   *db.Table
	quoted string
	// only is quoted, without the tables that inherit from it.
	only   string
	fields []field
	// hasForeignKeys means that the server checks some. mayRefuse also counts second unique indexes.
	hasForeignKeys, mayRefuse bool
	// hasTriggers means that some of the user's triggers run in this session.
	hasTriggers bool
	// lacksUpsert means that the table has a rule for updates. The server then refuses ON CONFLICT, even if the rule is disabled.
	lacksUpsert bool
	// cascading has the columns, other than the key, to which foreign keys with actions refer.
	cascading [][]int
}

// field carries a column of the source to the one with its name.
type field struct {
	from   *db.Table
	column int
	table  db.Name
	to     *message.Column
	quoted string
	cast   string
	// isSame means that the target reads the source's own text.
	isSame  bool
	isFixed bool
	// refusal is the error for each value but NULL, if any.
	refusal error
}

func newField(from *db.Table, column int, to *db.Table) *field {
	at := to.Find(from.Columns[column].Name)
	f := &field{from: from, column: column, table: to.Name, to: &to.Columns[at].Column, quoted: postgres.Quote(to.Columns[at].Name), cast: postgres.DetailsOf(to, at).Cast}
	f.refusal = db.CheckUnit(from, column, to.Columns[at].Unit)
	f.isSame = f.refusal == nil && from.System == message.SystemPostgres && f.to.Native == from.Columns[column].Native && db.HasSameBase(f.to, &from.Columns[column].Column)
	return f
}

func (s *session) planFor(ctx context.Context, name db.Name, from *db.Table) (*plan, error) {
	if known := s.plans[name]; known != nil && known.from == from {
		return known, nil
	}

	found, err := s.findExisting(ctx, name)
	if err != nil {
		return nil, err
	}

	table := targetTable(found)
	p := &plan{from: from, quoted: postgres.QuoteName(table.Name), only: postgres.FromClause(table)}
	for i, column := range from.Columns {
		if table.Find(column.Name) < 0 {
			return nil, fault.Permanent(&db.MissingError{Table: name, Column: column.Name}, "")
		}

		p.fields = append(p.fields, *newField(from, i, table))
		p.fields[i].isFixed = found.Attribute(column.Name).IsFixed
	}

	if err := s.readConstraints(ctx, p, found); err != nil {
		return nil, err
	}

	s.plans[name] = p
	return p, nil
}

// addArray adds a parameter with one value of each row. It is text if a value is unusual, such as infinity.
func (b *statementBuilder) addArray(f *field, rows []db.Row) error {
	if oid, isParsed := postgres.ParsedTypes[f.cast]; isParsed {
		if ok, err := b.addArrayOf(postgres.ElementType{Name: f.cast, OID: oid}, f, rows); ok || err != nil {
			return err
		}

		b.arrays.RemoveLast()
	}

	_, err := b.addArrayOf(postgres.TextElements, f, rows)
	return err
}

func (b *statementBuilder) addArrayOf(element postgres.ElementType, f *field, rows []db.Row) (ok bool, err error) {
	b.arrays.BeginOf(element, len(rows))
	for _, row := range rows {
		if text, err := b.textOf(f, row[f.column]); err != nil || !b.arrays.Add(text) {
			return false, err
		}
	}

	return true, nil
}

// textOf returns what the target's column reads as a value. It is nil for NULL, and valid until the next call.
func (b *statementBuilder) textOf(f *field, value []byte) ([]byte, error) {
	switch {
	case value == nil || db.IsUnchanged(value):
		return nil, nil
	case f.isSame:
		return value, nil
	case f.refusal != nil:
		return nil, f.refusal
	}

	fitted, err := b.fit(f, value)
	if err != nil || fitted.IsNull() {
		return nil, err
	}

	if b.text == nil {
		b.text = make([]byte, 0, 1024) // so that an empty text isn't NULL
	}

	if b.text, err = b.appendText(b.text[:0], fitted, f.to); err != nil {
		return nil, db.WrapUnfit(f.from, f.column, err)
	}

	return b.text, nil
}

var errNUL = errors.New("has the character NUL, which PostgreSQL can't store")

func (b *statementBuilder) appendText(dst []byte, value colconv.Value, to *message.Column) ([]byte, error) {
	switch {
	case to.Type == message.TypeBytes:
		return hex.AppendEncode(append(dst, `\x`...), value.Text), nil
	case value.Type == message.TypeArray:
		return b.appendArray(dst, bytes.Clone(value.Text), value.Element(), to.Element) // converting an element overwrites the text
	case bytes.IndexByte(value.Text, 0) >= 0:
		return dst, errNUL
	}

	return append(dst, value.Text...), nil // an instant is in UTC, like the session
}

// appendArray turns a JSON array into the server's text.
func (b *statementBuilder) appendArray(dst, array []byte, from, to *message.Column) (_ []byte, err error) {
	isNested := to.Type != message.TypeJSON && (from == nil || from.Type != message.TypeJSON)
	dst = append(dst, '{')
	start := len(dst)
	for elements, _ := jsontext.NewElements(array); err == nil && elements.Next(); {
		if len(dst) > start {
			dst = append(dst, ',')
		}

		if elements.Value[0] == '[' && isNested {
			dst, err = b.appendArray(dst, elements.Value, from, to)
		} else {
			dst, err = b.appendElement(dst, elements.Value, from, to)
		}
	}

	return append(dst, '}'), err
}

func (b *statementBuilder) appendElement(dst, element []byte, from, to *message.Column) ([]byte, error) {
	value, err := b.converter.Convert(element, from, to)
	if err != nil || value.IsNull() {
		return append(dst, "NULL"...), err
	}

	text, err := b.appendText(nil, value, to)
	dst = append(dst, '"')
	for _, c := range text {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}

		dst = append(dst, c)
	}

	return append(dst, '"'), err
}
