package create

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// Freedom says what a route may do to its table.
type Freedom uint8

const (
	// Fixed leaves the table as it is.
	Fixed Freedom = iota
	// MayWiden adds columns, widens their types and allows NULL.
	MayWiden
	// MayRetype also corrects the types that the route itself has inferred from too few records.
	MayRetype
)

// Request has the records that a table must hold.
type Request struct {
	Config   *config.Endpoint
	Messages *message.Batch
	// Edits is nil if each message is a new row.
	Edits *changes.Reader
	// Table has no columns if it is missing.
	Table   *tableinfo.Table
	Freedom Freedom
	// RouteUID is noted in a new table with inferred types. See IsCreator.
	RouteUID string
	// Surveyed is nil unless the input was read beforehand.
	Surveyed tabular.Guesses
}

// Plan says which columns to add and to change. Since it is made for one version of the table, its statements
// may run only while the table has that shape.
type Plan struct {
	Request
	// columns has those of the table, and then the new ones.
	columns  []plannedColumn
	existing *changes.ColumnNames
	added    map[string]int // by their folded names
	required []int          // the columns with NOT NULL and without a default

	// record counts from 1. undo has the columns as they were before it.
	record int
	undo   []savedColumn
	// hasKnownValue means that the record has a value for a column of the table.
	hasKnownValue bool
	// source is the table of the last record, and fields caches its names as the payloads spell them.
	source *message.Table
	fields map[string]*plannedField

	placeholder string
	converter   colconv.Converter
	guesser     tabular.Guesser
}

type plannedColumn struct {
	tableinfo.Column
	change     typeChange
	allowsNull bool // it loses its NOT NULL

	lastRecord int
	lastField  string
}

type typeChange uint8

const (
	unchanged typeChange = iota
	widened
	becomesText
	settled // a placeholder gets its first values
	isNew
)

type savedColumn struct {
	at     int
	column plannedColumn
}

type plannedField struct {
	name   string
	column int // -1 if it has none yet
	source int // in the table of the record, or -1
	from   *message.Column
}

// NewPlan compares the records with the table. If some can't be made to fit, it returns a *connectors.RowsError, so
// that bad records leave no columns behind.
func NewPlan(request Request) (*Plan, error) {
	p := &Plan{Request: request, added: map[string]int{}, fields: map[string]*plannedField{}, converter: request.Config.NewConverter()}
	p.placeholder = placeholders[p.Config.Dialect()]
	p.existing = changes.NewColumnNames(lists.Map(p.Table.Columns, func(column tableinfo.Column) string { return column.Name }))
	for c, column := range p.Table.Columns {
		if p.columns = append(p.columns, plannedColumn{Column: column}); column.IsRequired && column.NoDefault && !p.isReserved(column.Name) {
			p.required = append(p.required, c)
		}
	}

	var bad connectors.RowsError
	for i := range p.Messages.Len() {
		count := len(p.columns)
		p.record, p.undo, p.hasKnownValue = i+1, p.undo[:0], false
		if err := p.addRecord(i); err != nil {
			p.rollBack(count)
			bad.Add(i, fmt.Errorf("table %s: %w", p.Config.QuotedTable(), err))
		}
	}

	return p, bad.AsError()
}

// IsEmpty reports whether the table can stay as it is.
func (p *Plan) IsEmpty() bool {
	return !slices.ContainsFunc(p.columns, func(column plannedColumn) bool { return column.change != unchanged || column.allowsNull })
}

func (p *Plan) isMissing() bool { return len(p.Table.Columns) == 0 }

// edit returns a column that the present record changes.
func (p *Plan) edit(c int) *plannedColumn {
	p.undo = append(p.undo, savedColumn{c, p.columns[c]})
	return &p.columns[c]
}

// rollBack forgets what the present record has asked for. count is the number of columns before it.
func (p *Plan) rollBack(count int) {
	for _, saved := range slices.Backward(p.undo) {
		p.columns[saved.at] = saved.column
	}

	for _, column := range p.columns[count:] {
		delete(p.added, changes.FoldName(column.Name))
	}

	p.columns = p.columns[:count]
	clear(p.fields)
}

var plainWrite = &changes.Edit{Action: changes.ActionWrite}

func (p *Plan) addRecord(i int) (err error) {
	row, edit := p.Messages.Row(i), plainWrite
	if p.Edits != nil {
		if edit, err = p.Edits.Read(p.Messages, i); err != nil {
			return err
		}
	}

	if p.useSource(row.Table); edit.Action != changes.ActionWrite {
		return nil
	}

	for members, _ := jsontext.NewMembers(p.Messages.Payload(i)); members.Next(); {
		field := p.findField(members.Name)
		if slices.Contains(edit.Unchanged, field.name) {
			continue
		}

		if err := p.addValue(field, members.Value, row); err != nil {
			return cause.InField(field.name, fmt.Errorf("field %.100q %w", field.name, err))
		}
	}

	for _, c := range p.required {
		// An update may leave a field out. That means NULL only if the source has lost the column.
		if column := &p.columns[c]; column.lastRecord != p.record && (!edit.KeepsMissing || lacksColumn(row.Table, column.Name)) {
			p.allowNull(c)
		}
	}

	// A stray record, such as {}, must not remove each NOT NULL of the table.
	if !p.hasKnownValue && len(p.undo) > 0 {
		return fmt.Errorf("the record has no value for any of its columns, and %q is NOT NULL", p.undo[0].column.Name)
	}

	return p.checkKey(edit)
}

func lacksColumn(table *message.Table, name string) bool {
	return table != nil && table.Rest == nil &&
		!slices.ContainsFunc(table.Columns, func(column message.Column) bool { return changes.SameName(column.Name, name) })
}

// checkKey refuses a new row without its key. The encoder would do so only after the table was altered.
func (p *Plan) checkKey(edit *changes.Edit) error {
	for _, name := range p.Config.Key {
		if c := p.findColumn(name); !edit.KeepsMissing && (c < 0 || p.columns[c].lastRecord != p.record) {
			return fmt.Errorf("key %q is missing", name)
		}
	}

	return nil
}

// useSource gives a missing table all columns of the source, since a delete lacks their fields.
func (p *Plan) useSource(table *message.Table) {
	if table == p.source {
		return
	}

	p.source = table
	clear(p.fields)
	if table == nil || !p.isMissing() {
		return
	}

	for _, column := range table.Columns {
		if p.findColumn(column.Name) < 0 && !p.isReserved(column.Name) {
			_, _ = p.addColumn(column.Name) // a record with a value for it gets the error
		}
	}
}

// maxCachedFields bounds the memory for names, since the input controls them.
const maxCachedFields = 4096

func (p *Plan) findField(escaped []byte) *plannedField {
	if field := p.fields[string(escaped)]; field != nil {
		return field
	}

	field := &plannedField{name: string(jsontext.AppendUnescaped(nil, escaped)), column: -1, source: -1}
	if p.source != nil {
		if field.source, field.from = p.source.Index(field.name), p.source.Rest; field.source >= 0 {
			field.from = &p.source.Columns[field.source]
		}
	}

	if len(p.fields) < maxCachedFields {
		p.fields[string(escaped)] = field
	}

	return field
}

// findColumn returns the column that the encoder will choose for a field, or -1.
func (p *Plan) findColumn(field string) int {
	if c, _ := p.existing.Find(field); c >= 0 || len(p.added) == 0 {
		return c
	}

	if c, ok := p.added[changes.FoldName(field)]; ok {
		return c
	}

	return -1
}

// isReserved reports whether a name is that of a column which takes no field.
func (p *Plan) isReserved(field string) bool {
	matches := func(column string) bool { return column != "" && changes.SameName(column, field) }
	return matches(p.Config.ExtraColumn) || matches(p.Config.DeletedColumn) || slices.ContainsFunc(p.Table.Generated, matches)
}

func (p *Plan) addValue(field *plannedField, raw []byte, row message.Row) error {
	isNull := raw[0] == 'n' && (field.source < 0 || !row.IsJSONNull(field.source))
	if field.column < 0 {
		if err := p.assignColumn(field, isNull); field.column < 0 {
			return err
		}
	}

	column := &p.columns[field.column]
	if column.lastRecord == p.record && column.lastField != field.name {
		return fmt.Errorf("and field %.100q both match column %q (rename one of them)", column.lastField, column.Name)
	}

	column.lastRecord, column.lastField = p.record, field.name
	switch {
	case column.change == isNew:
	case column.change == settled:
		p.hasKnownValue = true
	case isNull, isCell(field.from) && string(raw) == `""` && !column.Type.IsText():
		if column.NoDefault || isDeclared(field.from) && !column.IsIdentity {
			p.allowNull(field.column)
		}
	case raw[0] != 'n':
		p.hasKnownValue = true
		return p.fitValue(field.column, raw, field.from)
	}

	return nil
}

// assignColumn finds or adds the column of a field, unless it needs none.
func (p *Plan) assignColumn(field *plannedField, isNull bool) (err error) {
	if p.isReserved(field.name) {
		return nil
	}

	// A null doesn't tell the type, so its column waits for a value, unless a placeholder can be corrected later.
	waits := isNull && !isDeclared(field.from) && p.Freedom != MayRetype
	if field.column = p.findColumn(field.name); field.column >= 0 || p.Freedom == Fixed || waits {
		return nil
	}

	name := field.name
	if name == "" && !isNull && p.Config.InfersTypes() && p.Config.ExtraColumn == "" {
		name = changes.UnnamedColumn
	}

	if field.column, err = p.addColumn(name); isNull || p.Config.ExtraColumn != "" {
		return nil
	}

	return err
}

var errAmbiguous = errors.New("matches several columns that differ only in letter case or spaces (rename it)")

func (p *Plan) addColumn(field string) (c int, err error) {
	name := strings.TrimSpace(field)
	if problem := nameProblem(p.Config.Dialect(), name); problem != "" {
		return -1, fmt.Errorf("can't become a column: its name %s (rename or remove it in a step, or set extra_column)", problem)
	}

	if limit := p.Config.ColumnLimit(); len(p.columns) >= limit {
		return -1, fmt.Errorf("can't become a column: the table has reached max_columns, which is %d (raise it, or set extra_column)", limit)
	}

	if slices.ContainsFunc(p.Table.Columns, func(column tableinfo.Column) bool { return changes.SameName(column.Name, name) }) {
		return -1, errAmbiguous
	}

	p.added[changes.FoldName(name)] = len(p.columns)
	p.columns = append(p.columns, plannedColumn{Column: tableinfo.Column{Name: name}, change: isNew})

	return len(p.columns) - 1, nil
}

// allowNull leaves the columns of unique indexes alone, since they identify rows.
func (p *Plan) allowNull(c int) {
	if column := &p.columns[c]; column.IsRequired && !column.allowsNull && !column.Type.Field.IsKey && p.Freedom != Fixed {
		p.edit(c).allowsNull = true
	}
}
