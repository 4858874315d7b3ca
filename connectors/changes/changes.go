// Package changes has what the sources of database changes share: messages, their metadata and
// the positions between them.
//
// A change notes the old value of each changed column, since the output's key need not be that of the source.
//
// Two rules hold for each output that applies changes by key, and so declares a route.ChangeTarget. The soak's parts
// "changes" and "neighbors" test them with generated routes:
//
//   - The target has the same rows as a fresh copy. So filters and switches turn a change that doesn't match into a
//     delete of its old row.
//   - Rows that the route didn't write stay, unless it has announced otherwise. So outputs add the filter's tests to
//     their deletes, and a table that the route captures gets no such deletes (internal/rows/deleteguard).
//
// An output alters its tables between two commits, under a lock, after checking its owner. MySQL can't fence ALTER
// TABLE, so the statement runs in the owner's session, which the next owner ends.
package changes

import (
	"bytes"
	"context"
	"fmt"
	"sort"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// BatchBytes is how much of the memory budget one batch uses.
const BatchBytes = 256 << 10

// Capabilities returns the capabilities of a source with the given consume setting.
func Capabilities(consume string) route.SourceCapabilities {
	capabilities := route.SourceCapabilities{
		Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true,
		EndsItself: consume == "snapshot", OneResult: consume == "snapshot", Versioned: true, Locality: route.Shared,
	}
	if consume == "capture_new" {
		capabilities.Start = "with changes only; consume: capture_all also reads existing rows"
	} else {
		capabilities.StableIdentity, capabilities.NumberedPosition = false, false
		capabilities.CountsRows, capabilities.Changing = true, true
		capabilities.Why = "a row that is copied again may have changed"
	}

	return capabilities
}

// Adder adds changes to the batches of one run.
type Adder struct {
	claim                    connectors.Claim
	operation, schema, table string
	key, old, keyColumns     string
	lastKeys                 *recordname.Keys // of the last batch
}

// NewAdder returns an adder. The names of its metadata begin with the prefix, such as
// "postgres.".
func NewAdder(claim connectors.Claim, prefix string) *Adder {
	return &Adder{
		claim:     claim,
		operation: prefix + "operation", schema: prefix + "schema", table: prefix + "table",
		key: prefix + "key", old: prefix + "old_key", keyColumns: prefix + "key_columns",
	}
}

// IsFull reports whether a batch takes no more changes.
func (a *Adder) IsFull(batch *message.Batch) bool {
	return batch.Read >= a.claim.Spec.BatchSize || batch.Bytes() >= BatchBytes
}

// AddPayload makes a message of the bytes since start in the arena, or rejects them if they
// exceed the size limit. It returns false if they have to wait for the next batch.
func (a *Adder) AddPayload(ctx context.Context, batch *message.Batch, start int, number int64, place func() string) (added, isMessage bool, err error) {
	size := len(batch.Arena) - start
	switch {
	case int64(size) <= a.claim.Spec.MaxRecordBytes:
		batch.Add(start, size, number, number+1)
		batch.Read++
		return true, true, nil
	case batch.Read > 0:
		batch.Arena = batch.Arena[:start]
		return false, false, nil
	}

	payload := batch.Arena[start:]
	batch.Arena = batch.Arena[:start]
	if err := a.claim.Reject(ctx, connectors.BadRecord{
		Ordinal: number, Place: place(), Payload: payload,
		Err: fmt.Errorf("row of %d bytes is larger than max_record_bytes %d", size, a.claim.Spec.MaxRecordBytes),
	}); err != nil {
		return false, false, err
	}

	batch.Read++
	batch.Dropped++
	return true, false, nil
}

// EmptyBatch returns a batch that only moves the position.
func EmptyBatch(ctx context.Context, pool *message.Pool, from, end message.Position) (*message.Batch, error) {
	batch, err := pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.End = from, end
	return batch, nil
}

// Change describes the last message of a batch. An empty field means that it has none.
type Change struct {
	Operation     string
	Schema, Table []byte
	// Key and OldKey are JSON arrays. OldKey is that of the previous row.
	Key, OldKey []byte
	// KeyColumns has the names of the values in Key. See NameKeyColumns.
	KeyColumns []byte

	// Description has the columns of the payload.
	Description *message.Table
	// JSONNulls are the columns whose null is the JSON value.
	JSONNulls []int
}

// NameKeyColumns returns the names of a key's columns as a JSON array, or nil if there are none. If a
// change comes through a broker, an output needs them to find the row of an old key.
func NameKeyColumns(names []string) []byte {
	if len(names) == 0 {
		return nil
	}

	var array []byte
	for _, name := range names {
		array = jsontext.AppendString(append(array, ','), []byte(name))
	}

	array[0] = '['
	return append(array, ']')
}

func (c *Change) op() message.Op {
	switch c.Operation {
	case "insert":
		return message.OpInsert
	case "update":
		return message.OpUpdate
	case "delete":
		return message.OpDelete
	case "truncate":
		return message.OpTruncate
	}

	return message.OpRead
}

// AddMetadata adds the metadata, the key and the description of the last message. Further notes
// on its columns may follow.
func (a *Adder) AddMetadata(batch *message.Batch, change Change) {
	a.noteKey(batch, &change)
	if change.Description != nil {
		batch.Describe(change.Description, change.op())
		for _, column := range change.JSONNulls {
			batch.NoteJSONNull(column)
		}
	}

	if change.Operation != "" {
		batch.AddText(a.operation, change.Operation)
	}

	batch.AddMeta(a.schema, change.Schema)
	batch.AddMeta(a.table, change.Table)
	if len(change.Key) == 0 {
		return
	}

	batch.SetKey(change.Key)
	batch.AddMeta(a.key, change.Key)
	if len(change.OldKey) == 0 || bytes.Equal(change.Key, change.OldKey) {
		return
	}

	batch.AddMeta(a.old, change.OldKey)
	if len(change.KeyColumns) > 0 {
		batch.AddMeta(a.keyColumns, change.KeyColumns)
	}
}

// Positions makes the positions of a batch from its transactions. T identifies a transaction.
type Positions[T comparable] struct {
	// At returns the position after some changes of a transaction. number is that of the next
	// change.
	At func(transaction T, changes, number int64) message.Position

	parts []part[T]
}

// part is a part of a transaction without gaps.
type part[T comparable] struct {
	transaction T
	first       int64 // number of its first change in the batch
	before      int64 // changes of the transaction before that one
}

// Add adds a change to the batch. before counts the changes of the transaction before it.
func (p *Positions[T]) Add(transaction T, number, before int64) {
	if last := len(p.parts) - 1; last >= 0 && p.parts[last].transaction == transaction && number-p.parts[last].first == before-p.parts[last].before {
		return
	}

	p.parts = append(p.parts, part[T]{transaction: transaction, first: number, before: before})
}

// After implements message.Positioner.
func (p *Positions[T]) After(m *message.Message) message.Position {
	next := sort.Search(len(p.parts), func(i int) bool { return p.parts[i].first > m.Ordinal })
	part := p.parts[next-1]
	return p.At(part.transaction, part.before+m.Ordinal-part.first+1, m.Next)
}
