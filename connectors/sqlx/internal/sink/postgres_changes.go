package sink

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/apply"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// pipeline is the Queue of PostgreSQL.
type pipeline struct {
	writer *postgresWriter
	target *encode.Target

	batch     *pgconn.Batch
	needsRows []bool // of each statement in batch
	size      int    // of their values

	upserts  encode.Cache[encode.RowKind, *apply.Statement]
	prepared int // statements

	values, cells [][]byte // scratch
	formats       []int16  // scratch
	text          []byte   // scratch
}

// applyRows writes rows [i, j) of a transaction in their order, after the statement in the argument first.
func (w *postgresWriter) applyRows(ctx context.Context, x *encode.Target, txn *tx.Txn, i, j int, first string) error {
	if w.applier == nil {
		queue := &pipeline{writer: w, target: x}
		w.applier = apply.New(x, dialect.Postgres, queue, w.displaced)
	}

	if err := w.exec(ctx, first); err != nil {
		return err
	}

	return w.applier.ApplyRows(ctx, txn, i, j)
}

// mayDependOnOrder reports whether rows may have been refused only because an upsert sorted them by their key.
func mayDependOnOrder(err error) bool {
	const foreignKey, unique, exclusion = "23503", "23505", "23P01"
	return slices.Contains([]string{foreignKey, unique, exclusion}, postgres.Code(err))
}

func (p *pipeline) Add(ctx context.Context, statement *apply.Statement, cells [][]byte, needsRow bool) error {
	p.bind(statement, cells)
	return p.send(ctx, statement, p.values, p.formats, needsRow)
}

// bind sets the parameters of a statement and their formats.
func (p *pipeline) bind(statement *apply.Statement, cells [][]byte) {
	p.values, p.formats = p.values[:0], p.formats[:0]
	for _, place := range statement.Places {
		p.values, p.formats = append(p.values, cells[place.Cell]), append(p.formats, encode.FormatOf(p.target.Columns[place.Column].Type.OID))
	}
}

// maxPreparedChanges bounds the memory of the server, since the messages determine which columns are written.
const maxPreparedChanges = 200

// send queues a statement with its parameters.
func (p *pipeline) send(ctx context.Context, statement *apply.Statement, values [][]byte, formats []int16, needsRow bool) error {
	if statement.Prepared == nil && statement.IsShared && p.prepared < maxPreparedChanges {
		p.prepared++
		statement.Prepared = postgres.NewStatement(numberPlaces(statement), p.typesOf(statement), nil)
	}

	if p.batch == nil {
		p.batch = &pgconn.Batch{}
	}

	if statement.Prepared != nil {
		if err := p.writer.borrowed.Declare(ctx, statement.Prepared); err != nil {
			p.clear()
			return err
		}

		p.writer.borrowed.Queue(p.batch, statement.Prepared, values, formats)
	} else {
		p.batch.ExecParams(numberPlaces(statement), values, p.typesOf(statement), formats, nil)
	}

	p.needsRows = append(p.needsRows, needsRow)
	for _, value := range values {
		p.size += 4 + len(value)
	}

	if p.size < flushBytes {
		return nil
	}

	return p.Flush(ctx)
}

// numberPlaces returns the SQL of a statement, with parameters.
func numberPlaces(statement *apply.Statement) string {
	var sql strings.Builder
	for n, text := range statement.Around {
		if n > 0 {
			sql.WriteString("$" + strconv.Itoa(n))
		}

		sql.WriteString(text)
	}

	return sql.String()
}

func (p *pipeline) typesOf(statement *apply.Statement) []uint32 {
	return lists.Map(statement.Places, func(at apply.Place) uint32 { return p.target.Columns[at.Column].Type.OID })
}

func (p *pipeline) clear() { p.batch, p.needsRows, p.size = nil, p.needsRows[:0], 0 }

func (p *pipeline) Flush(ctx context.Context) error {
	if p.batch == nil {
		return nil
	}

	defer p.clear()

	results := p.writer.pg.ExecBatch(ctx, p.batch)
	for n := 0; results.NextResult(); n++ {
		if tag, err := results.ResultReader().Close(); err == nil && p.needsRows[n] && tag.RowsAffected() == 0 {
			if err := results.Close(); err != nil && postgres.Code(err) == "" { // an error of the server is about a later row
				return err
			}

			return changes.ErrNoRow
		}
	}

	return results.Close()
}

func (p *pipeline) QueryRow(ctx context.Context, statement *apply.Statement, cells [][]byte) ([]string, error) {
	if err := p.Flush(ctx); err != nil {
		return nil, err
	}

	p.bind(statement, cells)
	result := p.writer.pg.ExecParams(ctx, numberPlaces(statement), p.values, p.typesOf(statement), p.formats, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return nil, result.Err
	}

	return lists.Map(result.Rows[0], func(literal []byte) string { return string(literal) }), nil
}

// minCopiedRows is how many upserts in a row get a COPY, which needs round trips of its own.
const minCopiedRows = 256

var allBinary = []int16{pgx.BinaryFormatCode}

func (p *pipeline) AddUpserts(ctx context.Context, txn *tx.Txn, i, j int) error {
	if j-i >= minCopiedRows && !p.writer.keepsOrder {
		if err := p.Flush(ctx); err != nil {
			return err
		}

		return p.writer.copyRows(ctx, p.target, txn, i, j, "")
	}

	kind := txn.Kind(i)
	statement := p.upsertOf(kind &^ encode.TextRow)
	for ; i < j; i++ {
		row, formats := txn.Encoded(i, i+1), allBinary
		if kind&encode.TextRow == 0 {
			p.cells = encode.AppendParameters(p.cells[:0], row[2:]) // after the number of fields
		} else {
			p.splitCopyText(row)
			formats = nil
		}

		if err := p.send(ctx, statement, p.cells, formats, false); err != nil {
			return err
		}
	}

	return nil
}

// upsertOf returns the statement for one row of a kind.
func (p *pipeline) upsertOf(kind encode.RowKind) *apply.Statement {
	statement := p.upserts[kind]
	if statement == nil {
		statement = apply.UpsertStatement(p.target, dialect.Postgres, kind)
		p.upserts.Put(kind, statement)
	}

	return statement
}

// copyUnescape undoes the escapes of postgres.AppendCopyText.
var copyUnescape = [256]byte{'\\': '\\', 'n': '\n', 'r': '\r', 't': '\t'}

// splitCopyText sets the cells to the values of a row in COPY's text format.
func (p *pipeline) splitCopyText(row []byte) {
	p.cells, p.text = p.cells[:0], slices.Grow(p.text[:0], len(row))
	for field := range bytes.SplitSeq(row[:len(row)-1], []byte{'\t'}) {
		if string(field) == `\N` {
			p.cells = append(p.cells, nil)
			continue
		}

		start := len(p.text)
		for at := bytes.IndexByte(field, '\\'); at >= 0; at = bytes.IndexByte(field, '\\') {
			p.text, field = append(append(p.text, field[:at]...), copyUnescape[field[at+1]]), field[at+2:]
		}

		p.text = append(p.text, field...)
		p.cells = append(p.cells, p.text[start:])
	}
}
