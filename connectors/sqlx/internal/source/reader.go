package source

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// readBytes is how much of the memory budget one batch uses.
const readBytes = 256 << 10

// cursorTable is a table that is read in the order of a column.
type cursorTable interface {
	sampledTable
	// restrict limits lastValue and the queries to a range.
	restrict(keys keyRange) error
	// placeColumns returns the columns of a place, as SQL.
	placeColumns() []string
	// rowsTable describes the columns.
	rowsTable() *message.Table
	// identity changes when the table is created again. "" means that this is unknown.
	identity() string
	hasIntegerCursor() bool
	// warnings name what the reader can't see, such as rows that a policy hides.
	warnings() []string
	// hasNullCursor reports whether the column is NULL in any row.
	hasNullCursor(ctx context.Context) (bool, error)
	// hasEqualRows reports whether several rows have a value that equals that of the place, with no key
	// to tell them apart. It need not report values with the same text.
	hasEqualRows(ctx context.Context, place rowPlace) (bool, error)
	// lastValue returns the highest value of the column after a row, or false if there is none.
	lastValue(ctx context.Context, after rowPlace) (string, bool, error)
	// awaitWriters waits until every transaction that is writing to the table now has ended.
	// One of them may have taken a lower value than one that has committed already.
	awaitWriters(ctx context.Context) error
	// query reads the rows after a row, up to a value. If pause ends queries, it may stop after
	// limit rows.
	query(ctx context.Context, after rowPlace, until string, limit int) error
	// next moves to the next row of the query.
	next() (bool, error)
	// interrupt makes a blocked next return. The table can't be used after that.
	interrupt()
	// appendRow appends the row as a JSON object. An error means that the object isn't exact.
	appendRow(dst []byte) ([]byte, error)
	// describeRow describes the last message of the batch as the row that appendRow has appended.
	describeRow(batch *message.Batch)
	// appendPlace appends the place of the row: the texts of its column and of its key, each
	// followed by a zero. number is the value of the column if that is an integer.
	appendPlace(dst []byte) (place []byte, number int64, isNumber bool)
	// pause is called between two batches. It ends a query that would disturb others while the
	// output is slow, and reports whether it did.
	pause() (ended bool)
	close()
}

// rowPlace is the place of a row in the order: the value of the column, and those of a key
// that tells rows with equal values apart. It is nil before the first row.
type rowPlace []string

// isNumber reports whether the place is a unique value that equals number.
func (p rowPlace) isNumber(number int64) bool {
	return len(p) == 1 && p[0] == strconv.FormatInt(number, 10)
}

func encodeRowPosition(place rowPlace, next int64) message.Position {
	token, err := json.Marshal(place)
	if err != nil {
		panic(err) // cannot fail: only strings
	}

	return message.Position{Token: token, Sort: message.SortKey(next)}
}

func decodeRowPosition(position message.Position) (place rowPlace, next int64, err error) {
	if position.IsZero() {
		return nil, 0, nil
	}

	next, numbered := position.Number()
	if err := json.Unmarshal(position.Token, &place); err != nil || !numbered {
		return nil, 0, fmt.Errorf("position %q is not one of a table: %w", position.Sort, checkpoint.ErrForeign)
	}

	return place, next, nil
}

// CountsRows implements connectors.RowCounter. If the row before end has its unique value as its
// number, all earlier rows have too (see cursorReader.isCounting), and all later rows have higher ones.
func (s *source) CountsRows(_, end message.Position) bool {
	place, next, _ := decodeRowPosition(end)
	return !s.isInteger.Load() || !place.isNumber(next-1)
}

// tablePositions makes the positions of a batch.
type tablePositions struct {
	rowNamer
	number []int64 // of each row
	places []byte  // of all rows
	ends   []int   // of each row's part of places
}

func (p *tablePositions) placeOf(i int) rowPlace { return recordname.Split(p.places, p.ends, i) }

// After implements message.Positioner.
func (p *tablePositions) After(m *message.Message) message.Position {
	i := len(p.number) - 1
	for p.number[i] > m.Ordinal {
		i--
	}

	return encodeRowPosition(p.placeOf(i), m.Next)
}

// cursorReader is a connectors.Reader of a table.
type cursorReader struct {
	*source
	claim connectors.Claim
	table cursorTable
	pool  *message.Pool
	// batchRows is the size of a batch. A query has one more row, which shows whether the batch
	// can end there.
	batchRows int

	// isCounting: a unique value was negative, so its row was numbered by counting. Numbers then never
	// equal the values, so that every later position shows it.
	isCounting bool

	last      rowPlace
	number    int64  // the lowest possible number of the next row
	until     string // rows up to this value can be read
	hasUntil  bool
	isOpen    bool // a query is running
	held      bool // its row is not in a batch yet
	failed    error
	nextPlace []byte // scratch
	rowID     []byte // scratch
	pause     time.Duration

	isLastChecked bool // by checkLastPlace
	polls         int
	hasNamedNulls bool

	reading sync.Mutex // held by Read and Close
	life    wait.Lifetime
}

func newCursorReader(s *source, claim connectors.Claim, table cursorTable, last rowPlace, next int64) *cursorReader {
	r := &cursorReader{source: s, claim: claim, table: table, pool: message.NewPool(claim.Budget, readBytes), last: last, number: next}
	r.life, r.batchRows = wait.NewLifetime(), claim.Spec.BatchSize
	r.isCounting = len(last) == 1 && !last.isNumber(next-1)
	if s.cfg.Dialect() != dialect.Postgres {
		r.batchRows = min(r.batchRows, pageRows)
	}

	for _, warning := range s.tableWarnings(table) {
		claim.Log.Warn(warning, logging.Loss)
	}

	return r
}

// Read implements connectors.Reader. It holds none of the memory budget while it waits for rows.
func (r *cursorReader) Read(ctx context.Context) (*message.Batch, error) {
	r.reading.Lock()
	defer r.reading.Unlock()

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	if err := r.holdRow(ctx); err != nil {
		return nil, r.wrapError("read "+r.cfg.Table, err)
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From = encodeRowPosition(r.last, r.number)
	if r.last == nil {
		batch.From = message.Position{}
	}

	if err := r.fillBatch(ctx, batch); err != nil {
		batch.Release()
		return nil, err
	}

	batch.End = encodeRowPosition(r.last, r.number)
	if r.isOpen && r.table.pause() {
		r.isOpen, r.held = false, false
	}

	return batch, nil
}

// holdRow waits for the next row, and for locks.
func (r *cursorReader) holdRow(ctx context.Context) error {
	watch := cause.WatchOf(ctx)
	watch.Begin()
	defer watch.End()

	for !r.held {
		if err := r.findRow(ctx); err != nil && (r.failed != nil || !isLockTimeout(err)) {
			return err
		}
	}

	return nil
}

// findRow moves to the next row. It looks for a new end first, if all rows up to the last one
// were read.
func (r *cursorReader) findRow(ctx context.Context) (err error) {
	if r.failed != nil {
		return r.failed
	}

	if err := r.checkLastPlace(ctx); err != nil {
		return err
	}

	if !r.hasUntil {
		r.until, r.hasUntil, err = r.table.lastValue(ctx, r.last)
		if err == nil {
			err = r.warnOfNulls(ctx)
		}

		switch {
		case err != nil:
			r.hasUntil = false
			return err
		case !r.hasUntil && r.claim.Spec.ExitOnEmpty:
			return connectors.ErrEndOfInput
		case !r.hasUntil:
			return r.awaitRows(ctx)
		}

		r.pause = 0
		if err := sleepUnwatched(ctx, r.cfg.SettleDelay); err != nil {
			r.hasUntil = false
			return err
		}

		if err := r.table.awaitWriters(ctx); err != nil {
			r.hasUntil = false
			return err
		}
	}

	if !r.isOpen {
		if err := r.table.query(ctx, r.last, r.until, r.batchRows+1); err != nil {
			return err
		}

		r.isOpen = true
	}

	defer context.AfterFunc(ctx, r.table.interrupt)()
	r.nextRow()
	if ctx.Err() != nil {
		return ctx.Err()
	}

	return r.failed
}

// nullPolls is after how many polls the reader looks for NULL in the column again.
const nullPolls = 64

// warnOfNulls says once that some rows have no place in the order. That is not an error: a column such as
// published_at may get its value later.
func (r *cursorReader) warnOfNulls(ctx context.Context) (err error) {
	isDue := r.polls%nullPolls == 0 || !r.hasUntil && r.claim.Spec.ExitOnEmpty
	r.polls++
	if r.hasNamedNulls || !isDue {
		return nil
	}

	if r.hasNamedNulls, err = r.table.hasNullCursor(ctx); r.hasNamedNulls {
		r.claim.Log.Warn(nullWarning(r.cfg), logging.Loss)
	}

	return err
}

func nullWarning(c *config.Endpoint) string {
	return fmt.Sprintf("table %s has rows in which %s is NULL, and they are not read (give them a value, or use another cursor_column)", c.Table, c.CursorColumn)
}

// checkLastPlace refuses to continue after a row whose value equals that of another one, though their texts
// differ, such as "a" and "A", or 1.0 and 1.00. The next query would skip the other row.
func (r *cursorReader) checkLastPlace(ctx context.Context) error {
	if r.isLastChecked || r.isOpen || len(r.last) != 1 {
		return nil
	}

	hasEqual, err := r.table.hasEqualRows(ctx, r.last)
	if hasEqual {
		return r.refuseEqualRows(r.last[0])
	}

	r.isLastChecked = err == nil
	return err
}

// nextRow holds the next row of the query. An error is kept for the next Read.
func (r *cursorReader) nextRow() {
	var err error
	r.held, err = r.table.next()
	switch {
	case err != nil:
		r.failed, r.held = err, false
	case !r.held:
		r.isOpen, r.hasUntil = false, false
	}
}

// awaitRows waits between two polls of a table without new rows.
func (r *cursorReader) awaitRows(ctx context.Context) error {
	r.pause = r.cfg.NextPause(r.pause)
	return sleepUnwatched(ctx, r.pause)
}

// fillBatch moves rows into the batch until it is full or the query ends.
func (r *cursorReader) fillBatch(ctx context.Context, batch *message.Batch) error {
	defer context.AfterFunc(ctx, r.table.interrupt)()
	positions := &tablePositions{rowNamer: rowNamer{r.cfg.Table, r.table.placeColumns()}}
	batch.Positions = positions
	identity, hasIDs := r.claim.Identity(), false
	for r.held && batch.Read < r.batchRows && batch.Bytes() < readBytes {
		start, placeStart := len(batch.Arena), len(positions.places)
		var badRow error
		batch.Arena, badRow = r.table.appendRow(batch.Arena)
		size := len(batch.Arena) - start
		if int64(size) > r.claim.Spec.MaxRecordBytes {
			badRow = fmt.Errorf("row of %d bytes is larger than max_record_bytes %d", size, r.claim.Spec.MaxRecordBytes)
		}

		if badRow != nil && batch.Read > 0 {
			batch.Arena = batch.Arena[:start]
			break // the next batch begins with it
		}

		places, value, isNumber := r.table.appendPlace(positions.places)
		positions.places = places
		hasKey := bytes.Count(places[placeStart:], []byte{0}) > 1
		if isNumber {
			r.advanceNumber(value, hasKey)
		}

		if badRow != nil {
			payload := batch.Arena[start:]
			batch.Arena = batch.Arena[:start]
			if err := r.claim.Reject(ctx, connectors.BadRecord{
				Ordinal: r.number, Place: positions.nameRow(places[placeStart:]), Payload: payload,
				Err: badRow,
			}); err != nil {
				return err
			}

			batch.Dropped++
		} else {
			batch.Arena = append(batch.Arena, '\n')
			batch.Add(start, size, r.number, r.number+1)
			r.table.describeRow(batch)
			addSourceMetadata(r.cfg, batch, places[placeStart:])
			if hasKey || !isNumber || r.number != value {
				// The number of such a row changes when others are deleted. Its id must not.
				hasIDs = true
				r.rowID = appendRowID(r.rowID[:0], identity, places[placeStart:])
				batch.AddMeta(route.MessageIDKey, r.rowID)
			}
		}

		positions.ends = append(positions.ends, len(positions.places))
		positions.number = append(positions.number, r.number)
		batch.Read++
		r.number++
		r.nextRow()
		if err := r.checkNextPlace(places[placeStart:]); err != nil {
			return err
		}
	}

	if !hasIDs && !r.cfg.SourceMetadata {
		batch.MarkFramed()
	}

	r.last, r.isLastChecked = positions.placeOf(len(positions.ends)-1), false
	return nil
}

// advanceNumber numbers a row by its integer value. So it keeps its number when it is read again,
// even if others were deleted.
func (r *cursorReader) advanceNumber(value int64, hasKey bool) {
	r.isCounting = r.isCounting || value < 0 && !hasKey
	if !r.isCounting {
		r.number = max(r.number, value)
	} else if r.number == value {
		r.number++
	}
}

// appendRowID appends the id of the row at place.
func appendRowID(dst []byte, identity message.Identity, place []byte) []byte {
	dst = append(dst, identity...)
	for len(place) > 0 {
		var text []byte
		text, place, _ = bytes.Cut(place, []byte{0})
		dst = append(append(dst, '/'), text...)
	}

	return dst
}

// checkNextPlace refuses a row that has the place of the previous one. A position between them
// would skip it.
func (r *cursorReader) checkNextPlace(previous []byte) error {
	if !r.held {
		return r.wrapError("read "+r.cfg.Table, r.failed)
	}

	if r.nextPlace, _, _ = r.table.appendPlace(r.nextPlace[:0]); !bytes.Equal(r.nextPlace, previous) {
		return nil
	}

	return r.refuseEqualRows(firstText(previous))
}

func (r *cursorReader) refuseEqualRows(value string) error {
	r.held = false
	r.failed = connectors.Permanent(fmt.Errorf("route %s: %s: read %s: several rows have %s = %s, and no key tells them apart", r.spec.Name, r.cfg.Dialect(), r.cfg.Table, r.cfg.CursorColumn, value),
		"use a unique cursor_column, or read a table with a primary key")
	return r.failed
}

func firstText(place []byte) string {
	text, _, _ := bytes.Cut(place, []byte{0})
	return string(text)
}

// Settle has nothing to do: the table keeps its rows.
func (r *cursorReader) Settle(context.Context, message.Position) error { return nil }

// Lag is unknown, since counting the rows would read them.
func (r *cursorReader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *cursorReader) Close() error {
	r.life.End()
	r.reading.Lock()
	defer r.reading.Unlock()

	r.table.close()
	return nil
}

// maxRowNumber leaves numbers for the rows with even higher values, which are counted.
const maxRowNumber = math.MaxInt64 - 1<<40

// parseCursor returns the value of an integer column.
func parseCursor(text []byte, isInteger bool) (number int64, isNumber bool) {
	if !isInteger {
		return 0, false
	}

	number, err := strconv.ParseInt(string(text), 10, 64)
	return number, err == nil && number <= maxRowNumber
}
