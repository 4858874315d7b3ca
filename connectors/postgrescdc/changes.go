package postgrescdc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/dial/postgres"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// rowFormat encodes values as mq-bridge does.
var rowFormat = dial.RowFormat{Base64: true}

// relation describes a table as the server sent it before the changes.
type relation struct {
	oid           uint32
	schema, table []byte
	encoder       *dial.RowEncoder
	key           []int // columns of the key
	// needsKey: the replica identity is the whole row, so the primary key must be looked up.
	needsKey bool
	names    []string
}

func (r *reader) newRelation(sent *pglogrepl.RelationMessage) *relation {
	relation := &relation{oid: sent.RelationID, schema: []byte(sent.Namespace), table: []byte(sent.RelationName), needsKey: sent.ReplicaIdentity == 'f'}
	columns := make([]dial.Column, len(sent.Columns))
	for i, column := range sent.Columns {
		columns[i] = dial.Column{Name: column.Name, Type: column.DataType}
		if base, ok := r.domains[column.DataType]; ok {
			columns[i].Type = base
		}

		relation.names = append(relation.names, column.Name)
		if column.Flags&1 != 0 && !relation.needsKey {
			relation.key = append(relation.key, i)
		}
	}

	relation.encoder = dial.NewRowEncoder(columns, rowFormat)
	return relation
}

// addDomain remembers the base type of a domain, which the server names. It sends an empty
// namespace for pg_catalog.
func (r *reader) addDomain(sent *pglogrepl.TypeMessage) {
	if base, ok := pgtype.NewMap().TypeForName(sent.Name); ok && sent.Namespace == "" {
		r.domains[sent.DataType] = base.OID
	}
}

// lookUpKey reads the primary key of a table with REPLICA IDENTITY FULL.
func (r *reader) lookUpKey(ctx context.Context, relation *relation) error {
	conn, err := r.dial.Connect(ctx)
	if err != nil {
		return r.wrapError("connect", err)
	}
	defer conn.Close(ctx)

	var names []string
	err = conn.QueryRow(ctx, `SELECT coalesce(array_agg(a.attname::text), '{}') FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)
		WHERE i.indrelid = $1 AND i.indisprimary`, relation.oid).Scan(&names)
	if err != nil {
		return r.wrapError("read the primary key of "+string(relation.table), err)
	}

	for i, name := range relation.names {
		if slices.Contains(names, name) {
			relation.key = append(relation.key, i)
		}
	}

	relation.needsKey = false
	return nil
}

// changeRows are the rows of the change that is being read. Their memory is reused.
type changeRows struct {
	before, after []value
	key, oldKey   []byte
}

// value is a column of a row, in text format.
type value struct {
	kind byte // as in pglogrepl.TupleDataType…
	text []byte
}

var errCutMessage = errors.New("a message of the server ends too early")

// readRow reads a row and returns the rest of the message. It allocates nothing, unlike the
// decoder of pglogrepl.
func readRow(data []byte, row []value) (_ []value, rest []byte, err error) {
	if len(data) < 2 {
		return row, nil, errCutMessage
	}

	row = row[:0]
	columns := int(binary.BigEndian.Uint16(data))
	data = data[2:]
	for range columns {
		if len(data) < 1 {
			return row, nil, errCutMessage
		}

		column := value{kind: data[0]}
		data = data[1:]
		if column.kind == pglogrepl.TupleDataTypeText {
			if len(data) < 4 || uint64(len(data)-4) < uint64(binary.BigEndian.Uint32(data)) {
				return row, nil, errCutMessage
			}

			end := 4 + int(binary.BigEndian.Uint32(data))
			column.text, data = data[4:end:end], data[end:]
		}

		row = append(row, column)
	}

	return row, data, nil
}

// addPending adds the pending change to the batch. It returns false if the change has to wait
// for the next batch.
func (r *reader) addPending(ctx context.Context, batch *message.Batch, positions *batchPositions) (added bool, err error) {
	if pglogrepl.MessageType(r.pending[0]) == pglogrepl.MessageTypeTruncate {
		return r.addTruncate(ctx, batch, positions)
	}

	if r.adder.IsFull(batch) {
		return false, nil
	}

	if len(r.pending) < 5 {
		return false, r.wrapError("decode a change", errCutMessage)
	}

	relation := r.relations[binary.BigEndian.Uint32(r.pending[1:])]
	if relation == nil {
		return false, r.wrapError("decode a change", errors.New("the server did not describe its table"))
	}

	if relation.needsKey {
		if err := r.lookUpKey(ctx, relation); err != nil {
			return false, err
		}
	}

	operation, err := r.readRows(r.pending, len(relation.names))
	if err != nil {
		return false, r.wrapError("decode a change of "+string(relation.table), err)
	}

	if r.transaction.isPartlyCopied {
		copied, err := r.wasCopied(ctx, relation, &operation)
		if err != nil {
			return false, err
		}

		if copied {
			r.transaction.changes++
			return true, nil
		}
	}

	return r.addChange(ctx, batch, positions, relation, operation)
}

// readRows reads the rows of a change into scratch. A missing row is empty.
func (r *reader) readRows(data []byte, columns int) (operation string, err error) {
	rows := &r.scratch
	rows.before, rows.after = rows.before[:0], rows.after[:0]
	switch pglogrepl.MessageType(data[0]) {
	case pglogrepl.MessageTypeInsert:
		operation = "insert"
	case pglogrepl.MessageTypeUpdate:
		operation = "update"
	default:
		operation = "delete"
	}

	for data = data[5:]; len(data) > 0 && err == nil; {
		kind := data[0]
		if kind == 'N' {
			rows.after, data, err = readRow(data[1:], rows.after)
		} else { // K: only the key, O: the whole row
			rows.before, data, err = readRow(data[1:], rows.before)
		}
	}

	required, optional := rows.after, rows.before
	if operation == "delete" {
		required, optional = optional, required
	}

	if err == nil && (len(required) != columns || len(optional) > 0 && len(optional) != columns) {
		err = errors.New("the row doesn't have the columns that the server described")
	}

	// A large value that an update didn't change is only in the old row, if at all.
	for i := range min(len(rows.before), len(rows.after)) {
		if rows.after[i].kind == pglogrepl.TupleDataTypeToast && rows.before[i].kind == pglogrepl.TupleDataTypeText {
			rows.after[i] = rows.before[i]
		}
	}

	return operation, err
}

// addTruncate adds a change for each table that a TRUNCATE names.
func (r *reader) addTruncate(ctx context.Context, batch *message.Batch, positions *batchPositions) (added bool, err error) {
	parsed, err := pglogrepl.Parse(r.pending)
	if err != nil {
		return false, r.wrapError("decode a truncate", err)
	}

	if r.transaction.isPartlyCopied {
		return false, r.gap(fmt.Errorf("a table was truncated while its first copy was interrupted: %w", connectors.ErrGap))
	}

	tables := parsed.(*pglogrepl.TruncateMessage).RelationIDs
	if batch.Read > 0 && batch.Read+len(tables) > r.claim.Spec.BatchSize {
		return false, nil
	}

	r.scratch.before, r.scratch.after = nil, nil
	for _, oid := range tables {
		if r.transaction.changes < r.transaction.skip {
			r.transaction.changes++
			continue
		}

		if relation := r.relations[oid]; relation == nil {
			return false, r.wrapError("decode a truncate", errors.New("the server did not describe its table"))
		} else if _, err := r.addChange(ctx, batch, positions, relation, "truncate"); err != nil {
			return false, err
		}
	}

	return true, nil
}

// addChange adds the change in scratch to the batch.
func (r *reader) addChange(ctx context.Context, batch *message.Batch, positions *batchPositions, relation *relation, operation string) (added bool, err error) {
	number := max(r.next.number, int64(r.transaction.lsn))
	start := len(batch.Arena)
	batch.Arena = relation.appendPayload(batch.Arena, &r.scratch)
	added, isMessage, err := r.adder.AddPayload(ctx, batch, start, number, func() string {
		return fmt.Sprintf("%s.%s in the transaction at %s, change %d", relation.schema, relation.table, r.transaction.lsn, r.transaction.changes+1)
	})
	if err != nil || !added {
		return added, err
	}

	if isMessage {
		r.addMetadata(batch, relation, operation)
	}

	positions.Add(transactionPart{lsn: r.transaction.lsn, backfill: r.next.backfill}, number, r.transaction.changes)
	r.transaction.changes++
	r.next = position{lsn: r.transaction.lsn, changes: r.transaction.changes, number: number + 1, backfill: r.next.backfill}
	return true, nil
}

func (r *reader) addMetadata(batch *message.Batch, relation *relation, operation string) {
	rows := &r.scratch
	change := changes.Change{Operation: operation, Schema: relation.schema, Table: relation.table}
	if len(relation.key) > 0 && operation != "truncate" {
		row := rows.after
		if operation == "delete" {
			row = rows.before
		}

		rows.key = relation.appendKey(rows.key[:0], row)
		change.Key = rows.key
		if operation != "delete" && len(rows.before) > 0 {
			rows.oldKey = relation.appendKey(rows.oldKey[:0], rows.before)
			change.OldKey = rows.oldKey
		}
	}

	r.adder.AddMetadata(batch, change)
	batch.AddMeta("postgres.lsn", r.transaction.lsnText)
	if r.config.SourceMetadata {
		batch.AddMeta(route.SourcePrefix+"postgres_slot", []byte(r.config.SlotName))
		batch.AddMeta(route.SourcePrefix+"postgres_lsn", r.transaction.lsnText)
		batch.AddMeta(route.SourcePrefix+"postgres_ordinal", strconv.AppendInt(nil, r.transaction.changes, 10))
	}
}

// appendPayload appends the new row, or the old one of a delete. The field of a value that the
// server didn't send is left out.
func (t *relation) appendPayload(dst []byte, rows *changeRows) []byte {
	start := len(dst)
	row := rows.after
	if len(row) == 0 {
		row = rows.before
	}

	for i, column := range row {
		if column.kind != pglogrepl.TupleDataTypeToast {
			dst = t.encoder.AppendField(dst, i, column.text)
		}
	}

	return jsontext.CloseObject(dst, start)
}

// appendKey appends the values of the key as a JSON array.
func (t *relation) appendKey(dst []byte, row []value) []byte {
	separator := byte('[')
	for _, i := range t.key {
		dst = t.encoder.AppendValue(append(dst, separator), i, row[i].text)
		separator = ','
	}

	return append(dst, ']')
}
