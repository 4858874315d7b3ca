package postgrescdc

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// changeRows are the rows of the change that is being read. Their memory is reused.
type changeRows struct {
	before, after db.Row
	key, oldKey   []byte
	old           []byte // one value of before, as JSON
	unchanged     []byte // names, as a JSON array
	jsonNulls     []int
}

// current returns the new row, or the old one of a delete.
func (r *changeRows) current() db.Row {
	if len(r.after) == 0 {
		return r.before
	}

	return r.after
}

var operations = [...]string{message.OpInsert: "insert", message.OpUpdate: "update", message.OpDelete: "delete"}

func (r *reader) AddPending(ctx context.Context, batch *message.Batch) (added bool, err error) {
	if r.pending.Kind == capture.EntryTruncate {
		added, err = r.addTruncate(ctx, batch)
	} else {
		added, err = r.addRow(ctx, batch)
	}

	if added {
		r.pending = nil
	}

	return added, err
}

func (r *reader) addRow(ctx context.Context, batch *message.Batch) (added bool, err error) {
	if r.Adder.IsFull(batch) {
		return false, nil
	}

	relation, err := r.findRelation(ctx, r.pending.Table.RelationID)
	if err == nil {
		err = r.checkSent(ctx, relation)
	}

	if err == nil && r.pending.Op != message.OpInsert {
		err = r.checkOldRows(ctx, relation)
	}

	if err != nil {
		return false, err
	}

	operation := operations[r.pending.Op]
	r.scratch.before, r.scratch.after = r.pending.Old, r.pending.New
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

	if err := r.log.Load().CheckText(r.pending, db.Selection{}); err != nil {
		return false, connectors.Permanent(r.describe("read slot "+r.config.SlotName, err),
			dial.EncodingRemedy+". To get past the change, "+remedy.SlotUnusable(r.spec, r.config.SlotName))
	}

	if r.splits(relation, operation) {
		return r.addHalves(ctx, batch, relation)
	}

	return r.addChange(ctx, batch, relation, operation, cdc.Whole)
}

// splits also finishes an update that an earlier run has split, even if the setting is off now.
func (r *reader) splits(relation *relation, operation string) bool {
	if operation != "update" || len(r.scratch.before) == 0 || !r.KeyChanges.NeedsKeys() && !r.next.isHalfway {
		return false
	}

	return r.KeyChanges.Splits(relation.change(operation, &r.scratch), !slices.ContainsFunc(r.scratch.after, db.IsUnchanged)) || r.next.isHalfway
}

// addHalves adds the halves of the pending update that weren't read yet.
func (r *reader) addHalves(ctx context.Context, batch *message.Batch, relation *relation) (added bool, err error) {
	if r.scratch.after = nil; !r.next.isHalfway {
		if added, err := r.addChange(ctx, batch, relation, "delete", cdc.OldHalf); !added || r.Adder.IsFull(batch) {
			return false, err
		}
	}

	r.scratch.before, r.scratch.after = nil, r.pending.New

	return r.addChange(ctx, batch, relation, "insert", cdc.NewHalf)
}

// addTruncate adds a change for each table that a TRUNCATE names.
func (r *reader) addTruncate(ctx context.Context, batch *message.Batch) (added bool, err error) {
	tables := r.pending.Truncated
	if batch.Read > 0 && batch.Read+len(tables) > r.claim.Spec.BatchSize {
		return false, nil
	}

	// Look up all tables first, so that an error leaves the truncate pending as a whole.
	for _, table := range tables {
		if _, err := r.findRelation(ctx, table.RelationID); err != nil {
			return false, err
		}
	}

	r.scratch.before, r.scratch.after = nil, nil
	for _, table := range tables {
		if r.transaction.changes < r.transaction.skip || r.wasTruncateCopied(r.relations[table.RelationID]) {
			r.transaction.changes++
			continue
		}

		if _, err := r.addChange(ctx, batch, r.relations[table.RelationID], "truncate", cdc.Whole); err != nil {
			return false, err
		}
	}

	return true, nil
}

// addChange adds the change in scratch to the batch.
func (r *reader) addChange(ctx context.Context, batch *message.Batch, relation *relation, operation string, half cdc.Half) (added bool, err error) {
	number := max(r.next.number, int64(r.transaction.lsn))
	start := len(batch.Arena)
	batch.Arena = relation.appendPayload(batch.Arena, &r.scratch)
	added, isMessage, err := r.Adder.AddPayload(ctx, batch, start, number, func() string {
		return fmt.Sprintf("%s.%s in the transaction at %s, change %d", relation.schema, relation.table, r.transaction.lsn, r.transaction.changes+1)
	})
	if err != nil || !added {
		return added, err
	}

	if isMessage {
		r.addMetadata(batch, relation, operation, half)
	}

	r.next.Last, r.next.isHalfway = r.pending.Changed, half == cdc.OldHalf
	r.positions.Add(transactionPart{lsn: r.transaction.lsn, version: r.next.version, backfill: r.next.backfill, notes: r.next.serverNotes, isHalfway: r.next.isHalfway}, number, r.transaction.changes)
	r.next.lsn, r.next.changes, r.next.number = r.transaction.lsn, r.transaction.changes+1, number+1
	r.transaction.changes = cdc.Completed(r.next.changes, r.next.isHalfway)

	return true, nil
}

func (r *reader) addMetadata(batch *message.Batch, relation *relation, operation string, half cdc.Half) {
	width, offset := r.KeyChanges.Width(), r.KeyChanges.Offset(half)
	r.Adder.AddMetadata(batch, relation.change(operation, &r.scratch))
	r.KeyChanges.Label(batch, half)
	relation.addNotes(batch, &r.scratch)
	batch.SetTime(r.transaction.time)
	batch.AddMeta("postgres.lsn", r.transaction.lsnText)
	changes.AddVersion(batch, r.transaction.version-width+1+offset)
	if r.config.SourceMetadata {
		batch.AddMeta(route.SourcePrefix+"postgres_slot", []byte(r.config.SlotName))
		batch.AddMeta(route.SourcePrefix+"postgres_lsn", r.transaction.lsnText)
		batch.AddMeta(route.SourcePrefix+"postgres_ordinal", strconv.AppendInt(nil, r.transaction.changes*width+offset, 10))
	}
}
