package postgrescdc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pglogrepl"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// changeRows are the rows of the change that is being read. Their memory is reused.
type changeRows struct {
	before, after []value
	key, oldKey   []byte
	old           []byte // one value of before, as JSON
	texts         [][]byte
	jsonNulls     []int
}

// current returns the new row, or the old one of a delete.
func (r *changeRows) current() []value {
	if len(r.after) == 0 {
		return r.before
	}

	return r.after
}

// value is a column of a row, in text format.
type value struct {
	kind byte // as in pglogrepl.TupleDataType…
	text []byte
}

func (v value) equal(other value) bool {
	return v.kind == other.kind && bytes.Equal(v.text, other.text)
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

	relation, err := r.findRelation(ctx, binary.BigEndian.Uint32(r.pending[1:]))
	if err != nil {
		return false, err
	}

	operation, err := r.readRows(r.pending, len(relation.columns))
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
		return false, r.copyGap(fmt.Errorf("a table was truncated while its first copy was interrupted: %w", connectors.ErrGap))
	}

	tables := parsed.(*pglogrepl.TruncateMessage).RelationIDs
	if batch.Read > 0 && batch.Read+len(tables) > r.claim.Spec.BatchSize {
		return false, nil
	}

	// Look up all tables first, so that an error leaves the truncate pending as a whole.
	for _, oid := range tables {
		if _, err := r.findRelation(ctx, oid); err != nil {
			return false, err
		}
	}

	r.scratch.before, r.scratch.after = nil, nil
	for _, oid := range tables {
		if r.transaction.changes < r.transaction.skip {
			r.transaction.changes++
			continue
		}

		if _, err := r.addChange(ctx, batch, positions, r.relations[oid], "truncate"); err != nil {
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

	positions.Add(transactionPart{lsn: r.transaction.lsn, version: r.next.version, backfill: r.next.backfill, tables: r.next.tables}, number, r.transaction.changes)
	r.transaction.changes++
	r.next.lsn, r.next.changes, r.next.number = r.transaction.lsn, r.transaction.changes, number+1
	return true, nil
}

func (r *reader) addMetadata(batch *message.Batch, relation *relation, operation string) {
	r.adder.AddMetadata(batch, relation.change(operation, &r.scratch))
	relation.addNotes(batch, &r.scratch)
	batch.AddMeta("postgres.lsn", r.transaction.lsnText)
	changes.AddVersion(batch, r.transaction.version)
	if r.config.SourceMetadata {
		batch.AddMeta(route.SourcePrefix+"postgres_slot", []byte(r.config.SlotName))
		batch.AddMeta(route.SourcePrefix+"postgres_lsn", r.transaction.lsnText)
		batch.AddMeta(route.SourcePrefix+"postgres_ordinal", strconv.AppendInt(nil, r.transaction.changes, 10))
	}
}
