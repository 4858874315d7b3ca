package encode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// StatementEncoder writes messages as rows of one statement: as lines of COPY's text format,
// or as parameters of a Bind message (length and bytes; -1 is NULL).
type StatementEncoder struct {
	values
	columns  []column
	fields   *fieldFinder
	identity message.Identity
	letters  bool
	// table is that of the last message. sources has the index of each field in it, or -1.
	table   *message.Table
	sources []int
	rest    *message.Column // describes the fields with -1
	// around is the text around the values, for literals.
	around []string

	codecs       []pgbinary.Codec // of columns; nil if rows can't be in COPY's binary format
	textRowsLeft int              // rows to write as text without trying the binary format
}

// column is one value of a row.
type column struct {
	token *route.Token // nil: the whole payload
	name  string       // for messages
	field int          // index in fields, or -1 for other tokens
	typ   tableinfo.ColumnType
	// hasReadings means that the token may find a value if field is missing. source is its column in table, or -1.
	hasReadings bool
	table       *message.Table
	source      int
}

var (
	errNotJSON  = errors.New("payload is not valid JSON")
	errNoObject = errors.New("payload is not a JSON object")
)

// checkJSON returns an error unless the payload is valid JSON, which includes valid UTF-8.
func checkJSON(payload []byte) error {
	at, problem := jsontext.Check(payload)
	if problem == jsontext.OK {
		return nil
	}

	return jsontext.HintAtParse(fmt.Errorf("%w: %s at %s", errNotJSON, problem, jsontext.Place(payload, at)), payload)
}

// NewStatementEncoder creates an encoder. types are the types of the values, in order.
func NewStatementEncoder(stmt *syntax.Statement, types []tableinfo.ColumnType, copy bool, identity message.Identity) *StatementEncoder {
	e := &StatementEncoder{values: values{copy: copy}, identity: identity, letters: stmt.Letters, columns: make([]column, stmt.ValueCount())}
	var names []string
	for i := range e.columns {
		column := &e.columns[i]
		column.typ, column.field, column.name = types[i], -1, "payload"
		column.typ.InExpression = column.typ.InExpression || stmt.Letters // a letter must not be lost for a digit
		if stmt.Tokens == nil {
			continue
		}

		switch stmt.Tokens[i].Namespace {
		case syntax.WholeNamespace:
			continue
		case syntax.LetterNamespace:
			column.token, column.name = &stmt.Tokens[i], "metadata"
			continue
		}

		column.token = &stmt.Tokens[i]
		column.name = column.token.Namespace + ":" + column.token.Selector
		if to := column.typ.Column; to != nil && to.Name != "" && to.Name != column.token.Selector {
			column.name += " for column " + strconv.Quote(to.Name)
		}

		column.hasReadings = len(column.token.Members()) > 1
		if name, ok := column.token.Member(); ok {
			column.field = slices.Index(names, name)

			if column.field < 0 {
				column.field = len(names)
				names = append(names, name)
			}
		}
	}

	if len(names) > 0 {
		e.fields, e.sources = newFieldFinder(names), make([]int, len(names))
	}

	return e
}

// UseLiterals writes values as literals, between the texts of NewInsertion.
func (e *StatementEncoder) UseLiterals(d dialect.Dialect, around []string) {
	e.literals, e.around = d.Literals(), around
}

// UseBinary writes rows in COPY's binary format if all of their values are fields of the payload. The
// server parses it faster.
func (e *StatementEncoder) UseBinary() {
	types := make([]tableinfo.ColumnType, len(e.columns))
	for i, column := range e.columns {
		if column.field < 0 || column.hasReadings {
			return
		}

		types[i] = column.typ
	}

	e.codecs = codecsOf(types)
}

// AppendRow implements tx.Encoder.
func (e *StatementEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	dst, kind, err := e.encodeRow(dst, batch, i)
	e.converter.Rounded.End(err)
	if e.fields != nil {
		clear(e.fields.raw) // or an idle run would keep its last batch alive
	}

	return dst, kind, err
}

func (e *StatementEncoder) encodeRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	start := len(dst)
	payload, row := batch.Payload(i), batch.Row(i)
	if e.fields != nil {
		if err := e.fields.readObject(payload); err != nil {
			return dst, 0, err
		}

		e.useTable(row.Table)
	}

	if e.codecs != nil && e.textRowsLeft == 0 {
		out, ok, err := e.appendBinary(dst, row)
		if ok || err != nil {
			return out, 0, err
		}

		e.textRowsLeft = rowsAsText
		e.converter.Rounded.Truncate(0)
	}

	if e.textRowsLeft > 0 {
		e.textRowsLeft--
	}

	for n := range e.columns {
		column := &e.columns[n]
		if e.copy && n > 0 {
			dst = append(dst, '\t')
		} else if e.around != nil {
			dst = append(dst, e.around[n]...)
		}

		var err error
		switch {
		case column.token == nil:
			dst, err = e.appendBytes(dst, payload, &column.typ)
		case column.field >= 0 && (!column.hasReadings || len(e.fields.raw[column.field]) > 0):
			dst, err = e.appendField(dst, e.valueOf(column.field, row), &column.typ)
		default:
			dst, err = e.appendToken(dst, column, batch, i)
		}

		if err != nil {
			return dst[:start], 0, cause.InField(column.name, fmt.Errorf("%s %w", column.name, err))
		}
	}

	if e.copy {
		dst = append(dst, '\n')
	} else if e.around != nil {
		dst = append(append(dst, e.around[len(e.columns)]...), ',')
	}

	return dst, TextRow, nil
}

// useTable finds the fields in the table of the next message.
func (e *StatementEncoder) useTable(table *message.Table) {
	if table == e.table || table == nil {
		return
	}

	e.table, e.rest = table, colconv.RestFor(table, e.takesAsText)
	for i, name := range e.fields.names {
		e.sources[i] = table.Index(name)
	}
}

// takesAsText is false within an expression, which may make a number of the text.
func (e *StatementEncoder) takesAsText(field string) bool {
	return slices.ContainsFunc(e.columns, func(c column) bool {
		return c.field >= 0 && e.fields.names[c.field] == field && c.typ.IsText() && !c.typ.InExpression
	})
}

// valueOf returns a found field with what the input knows about it.
func (e *StatementEncoder) valueOf(field int, row message.Row) fieldValue {
	value := fieldValue{raw: e.fields.raw[field]}
	switch at := e.sources[field]; {
	case row.Table == nil:
	case at < 0:
		value.from = e.rest
	default:
		value.from = &row.Table.Columns[at]
		value.isJSONNull = row.HasNotes() && value.isNull() && row.IsJSONNull(at)
	}

	return value
}

// appendBinary appends the found fields in binary format. After an error, or if ok is false, it returns
// dst unchanged.
func (e *StatementEncoder) appendBinary(dst []byte, row message.Row) (out []byte, ok bool, err error) {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(e.columns)))
	for n := range e.columns {
		column := &e.columns[n]
		if dst, ok, err = e.appendBinaryField(dst, e.valueOf(column.field, row), &column.typ, e.codecs[n]); err != nil {
			return dst[:start], false, cause.InField(column.name, fmt.Errorf("%s %w", column.name, err))
		} else if !ok {
			return dst[:start], false, nil
		}
	}

	return dst, true, nil
}

func (e *StatementEncoder) appendToken(dst []byte, column *column, batch *message.Batch, i int) ([]byte, error) {
	switch column.token.Namespace {
	case syntax.LetterNamespace:
		e.object = appendMetadata(e.object[:0], batch, i)
		return e.appendBytes(dst, e.object, &column.typ)
	case "metadata":
		v, ok := batch.Meta(i, column.token.Selector)
		if !ok {
			return e.appendNull(dst), nil
		}

		if e.letters {
			v = replaceUnstorable(v)
		}

		return e.appendBytes(dst, v, &column.typ)
	}

	if column.token.Namespace == "payload" && e.fields == nil && !jsontext.Valid(batch.Payload(i)) {
		return dst, jsontext.HintAtParse(errNotJSON, batch.Payload(i))
	}

	v, ok := column.token.Value(batch, i, e.identity)
	if !ok {
		return e.appendNull(dst), nil
	}

	if v.Raw == "" {
		e.object = append(e.object[:0], v.Str...)
		return e.appendBytes(dst, e.object, &column.typ)
	}

	e.object = append(e.object[:0], strings.TrimSpace(v.Raw)...)
	if !jsontext.Valid(e.object) {
		return dst, errNotJSON
	}

	return e.appendField(dst, fieldValue{raw: e.object, from: column.sourceIn(batch.Row(i).Table)}, &column.typ)
}

// sourceIn returns what the input knows about the value of the token, or nil.
func (c *column) sourceIn(table *message.Table) *message.Column {
	if table == nil {
		return nil
	}

	if table != c.table {
		c.table, c.source = table, c.token.ColumnIn(table)
	}

	switch {
	case c.source >= 0:
		return &table.Columns[c.source]
	case c.token.IsTopLevel(), table.Rest != nil && table.Rest.Spelling == message.SpellingExtendedJSON: // that holds at any depth
		return table.Rest
	}

	return nil
}

// appendMetadata appends all metadata of a message as a JSON object.
func appendMetadata(dst []byte, batch *message.Batch, i int) []byte {
	dst = append(dst, '{')
	for n := range batch.MetaLen(i) {
		if n > 0 {
			dst = append(dst, ',')
		}

		key, value := batch.MetaAt(i, n)
		dst = append(jsontext.AppendString(dst, replaceUnstorable(key)), ':')
		dst = jsontext.AppendString(dst, replaceUnstorable(value))
	}

	return append(dst, '}')
}

// replaceUnstorable replaces text that PostgreSQL can't store. A letter must not be lost
// because of its metadata.
func replaceUnstorable(v []byte) []byte {
	if checkText(v) == nil {
		return v
	}

	return bytes.ReplaceAll(bytes.ToValidUTF8(v, []byte("\uFFFD")), []byte{0}, []byte("\uFFFD"))
}
