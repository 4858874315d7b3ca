package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// resultPrefix is the position in a result: the number of rows before it, and a hash of them all.
//
// A result has no cursor. So a later run starts the query again, and skips these rows if they are the same.
// The output then ends with exactly the new result.
type resultPrefix struct {
	rows int64
	hash uint64
}

func (p *resultPrefix) add(row []byte) { p.rows, p.hash = p.rows+1, xxh3.HashSeed(row, p.hash) }

func (p resultPrefix) position() message.Position {
	if p.rows == 0 {
		return message.Position{}
	}

	return message.Position{Token: strconv.AppendUint(nil, p.hash, 10), Sort: message.SortKey(p.rows)}
}

// resultPositions is the message.Positioner of messages whose Next is the hash.
type resultPositions struct{}

func (resultPositions) After(m *message.Message) message.Position {
	return resultPrefix{m.Ordinal + 1, uint64(m.Next)}.position()
}

// queryReader is the connectors.Reader of a querySource.
type queryReader struct {
	source *querySource
	claim  connectors.Claim
	result queryResult
	pool   *message.Pool

	committed, read resultPrefix
	isStarted       bool
	ended           error // why the result has no current row
	scratch         []byte

	reading sync.Mutex // held by Read and Close
	life    wait.Lifetime
}

func newQueryReader(s *querySource, claim connectors.Claim) (connectors.Reader, error) {
	position := claim.Record.Position
	rows, isNumbered := position.Number()
	hash, err := strconv.ParseUint(string(position.Token), 10, 64)
	if !position.IsZero() && (err != nil || !isNumbered) {
		return nil, fmt.Errorf("route %s: position %q is not one of a query: %w", claim.Route, position.Sort, checkpoint.ErrForeign)
	}

	return &queryReader{
		source: s, claim: claim, result: s.newResult(), pool: message.NewPool(claim.Budget, readBytes),
		committed: resultPrefix{rows, hash}, life: wait.NewLifetime(),
	}, nil
}

// Read implements connectors.Reader.
func (r *queryReader) Read(ctx context.Context) (*message.Batch, error) {
	r.reading.Lock()
	defer r.reading.Unlock()

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, r.result.interrupt)()

	if !r.isStarted && ctx.Err() == nil {
		r.isStarted, r.ended = true, r.start(ctx)
	}

	if err := cmp.Or(ctx.Err(), r.ended); err != nil {
		return nil, err
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.Positions = r.read.position(), resultPositions{}
	if r.fillBatch(ctx, batch); batch.Read == 0 {
		batch.Release()
		return nil, r.ended
	}

	batch.End = r.read.position()
	return batch, nil
}

// start runs the query, and moves to the first row that isn't committed.
func (r *queryReader) start(ctx context.Context) error {
	if err := r.result.prepare(ctx); err != nil {
		return r.source.wrapError(err)
	}

	if err := r.result.run(ctx); err != nil {
		return r.source.wrapError(err)
	}

	r.source.table.Store(r.result.rowsTable())

	err := r.nextRow()
	for ; err == nil && r.read.rows < r.committed.rows; err = r.nextRow() {
		r.scratch, _ = r.result.appendRow(r.scratch[:0]) // an earlier run has dealt with a bad row
		r.read.add(r.scratch)
	}

	if r.read != r.committed && (err == nil || errors.Is(err, connectors.ErrEndOfInput)) {
		return r.source.resumeError("its result no longer begins with the " + wording.Count(r.committed.rows, "row") + " read before; only ORDER BY keeps the order of rows")
	}

	return err
}

func (r *queryReader) nextRow() error {
	hasRow, err := r.result.next()
	switch {
	case err != nil:
		return r.source.wrapError(err)
	case !hasRow:
		return connectors.ErrEndOfInput
	}

	return nil
}

// fillBatch moves rows into the batch until it is full, or ended is set.
func (r *queryReader) fillBatch(ctx context.Context, batch *message.Batch) {
	identity, spec := r.claim.Identity(), r.claim.Spec
	for ; r.ended == nil && batch.Read < spec.BatchSize && batch.Bytes() < readBytes; r.ended = r.nextRow() {
		start, ordinal := len(batch.Arena), r.read.rows
		arena, badRow := r.result.appendRow(batch.Arena)
		row := arena[start:]
		if int64(len(row)) > spec.MaxRecordBytes {
			badRow = fmt.Errorf("row of %d bytes is larger than max_record_bytes %d", len(row), spec.MaxRecordBytes)
		}

		if badRow != nil {
			bad := connectors.BadRecord{Ordinal: ordinal, Place: nameResultRow(ordinal), Payload: row, Err: badRow}
			if r.ended = r.claim.Reject(ctx, bad); r.ended != nil {
				return
			}
		}

		r.read.add(row)
		if batch.Read++; badRow != nil {
			batch.Dropped++
			continue
		}

		batch.Arena = arena
		batch.Add(start, len(row), ordinal, int64(r.read.hash))
		r.result.describeRow(batch)

		// After a crash, another row may get this number. An output that knows ids must not take it for a repeat.
		r.scratch = strconv.AppendInt(append(append(r.scratch[:0], identity...), '/'), ordinal, 10)
		r.scratch = strconv.AppendUint(append(r.scratch, '/'), r.read.hash, 16)
		batch.AddMeta(route.MessageIDKey, r.scratch)
	}
}

// Settle has nothing to do.
func (r *queryReader) Settle(context.Context, message.Position) error { return nil }

// Lag is unknown.
func (r *queryReader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *queryReader) Close() error {
	r.life.End()
	r.reading.Lock()
	defer r.reading.Unlock()

	r.result.close()
	return nil
}
