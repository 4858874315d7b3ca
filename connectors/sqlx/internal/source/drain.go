package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// maxSentBytes bounds the places in a position, which must fit into a checkpoint record.
	maxSentBytes = 64 << 10
	// lastDeleteTimeout limits the delete at the end of a run. The next run makes up for it.
	lastDeleteTimeout = 2 * time.Second
)

// drainSource empties a table, such as the outbox of an application: it reads the oldest rows, and deletes
// them when they are durable in the output.
//
// It chooses rows by their presence, since a cursor would pass a row whose transaction commits late. Its
// position lists the rows of the last batch. An output that commits the position with the rows thus
// tells the next run which rows to delete instead of sending them again.
type drainSource struct {
	// rows has order_column as its cursor column.
	rows *source
}

func newDrainSource(rows *source, site connectors.Site) (connectors.Source, error) {
	if site.IsNested {
		return nil, connectors.Permanent(fmt.Errorf("route %s: order_column cannot be used inside another input", site.Spec.Name), "use a route of its own for the table")
	}

	if rows.cfg.Partitions > 1 && !site.Spec.ExitOnEmpty {
		return nil, connectors.Permanent(fmt.Errorf("route %s: partitions with order_column needs a route that ends, since all new rows would be in the last range", site.Spec.Name),
			"set exit_on_empty: true (in a copy, --drain), or remove partitions")
	}

	config := *rows.cfg
	config.CursorColumn = config.OrderColumn
	rows.cfg = &config
	return &drainSource{rows: rows}, nil
}

// Partitions implements connectors.Source.
func (s *drainSource) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	partitions, err := s.rows.Partitions(ctx)
	return partitions, nameOrderColumn(err)
}

// Split implements connectors.Splitter.
func (s *drainSource) Split(ctx context.Context) ([]connectors.Partition, error) {
	partitions, err := s.rows.Split(ctx)
	return partitions, nameOrderColumn(err)
}

// Identify notices a table that was created again, whose rows may have the keys of sent ones.
func (s *drainSource) Identify(ctx context.Context, partition connectors.Partition, recorded string) (string, error) {
	identity, err := s.rows.Identify(ctx, partition, recorded)
	return identity, nameOrderColumn(err)
}

// Connect implements connectors.Connector.
func (s *drainSource) Connect(ctx context.Context) error { return s.Check(ctx) }

// Check implements connectors.Source.
func (s *drainSource) Check(ctx context.Context) error {
	table, err := s.openTable(ctx, keyRange{})
	if err == nil {
		table.close()
	}

	return err
}

// Warnings implements connectors.Warner.
func (s *drainSource) Warnings(ctx context.Context) ([]string, error) {
	warnings, err := s.rows.Warnings(ctx)
	for i := range warnings {
		warnings[i] = orderColumnWording.Replace(warnings[i])
	}

	return warnings, err
}

// TableColumns implements connectors.ColumnLister.
func (s *drainSource) TableColumns(ctx context.Context, name string) ([]string, error) {
	return s.rows.TableColumns(ctx, name)
}

// Close implements connectors.Source.
func (s *drainSource) Close() error { return s.rows.Close() }

// orderColumnWording adapts the advice of the cursor's tables.
var orderColumnWording = strings.NewReplacer("cursor_column", "order_column", "grant SELECT on", "grant SELECT and DELETE on")

func nameOrderColumn(err error) error {
	if classified, ok := errors.AsType[*connectors.Error](err); ok {
		return &connectors.Error{Class: classified.Class, Err: classified.Err, Hint: orderColumnWording.Replace(classified.Hint)}
	}

	return err
}

func (s *drainSource) wrapError(operation string, err error) error {
	return nameOrderColumn(s.rows.wrapError(operation+" "+s.rows.cfg.Table, err))
}

func (s *drainSource) openTable(ctx context.Context, keys keyRange) (drainTable, error) {
	opened, err := s.rows.openRange(ctx, keys, connectors.TimeRange{})
	if err != nil {
		return nil, nameOrderColumn(err)
	}

	table := opened.(drainTable)
	if err := table.checkDrainable(ctx); err != nil {
		table.close()
		return nil, nameOrderColumn(s.rows.wrapOpenError(err))
	}

	return table, nil
}

// Open implements connectors.Source.
func (s *drainSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	first, end, err := message.RunNumbers(claim.Epoch)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	keys, err := s.rows.rangeOf(claim.Partition)
	if err != nil {
		return nil, err
	}

	table, err := s.openTable(ctx, keys)
	if err != nil {
		return nil, err
	}

	r := &drainReader{
		source: s, claim: claim, keys: keys, table: table, pool: message.NewPool(claim.Budget, readBytes),
		limit: min(claim.Spec.BatchSize, pageRows), position: claim.Record.Position, end: end,
		deleted: map[uint64]struct{}{}, seed: maphash.MakeSeed(), settled: make(chan struct{}, 1), life: wait.NewLifetime(),
	}
	r.hasNamedNulls = !keys.isFirst() // one range speaks for the table
	r.hasSeveralOutputs = slices.ContainsFunc(claim.Spec.Outputs(), func(leg route.OutputLeg) bool { return leg.Through != nil })
	stored, _ := r.position.Number()
	r.next = max(first, stored)
	if err := r.inheritSent(); err != nil {
		table.close()
		return nil, err
	}

	for _, warning := range table.warnings() {
		claim.Log.Warn(warning, logging.Loss)
	}

	return r, nil
}

// sentRows are the rows of one batch. They don't change once the batch is read.
type sentRows struct {
	rowNamer
	first int64 // the number of the first row
	// token has the names of the place's columns, and then the place of each row. Each text ends with a zero.
	token []byte
	// starts has the offset of each place in token, and then the length of token.
	starts []int
	// isUnlisted means that positions have no token. Each of several outputs has its own position, and may
	// lack a row that the slowest one lists. So they all get the rows again after a crash.
	isUnlisted bool
}

func newSentRows(columns []string, first int64, capacity int) *sentRows {
	token := []byte("sent " + strings.Join(columns, ", ") + "\x00")
	return &sentRows{rowNamer: rowNamer{columns: columns}, first: first, token: token, starts: append(make([]int, 0, capacity+1), len(token))}
}

func (s *sentRows) count() int { return len(s.starts) - 1 }

// places returns the places of rows [i, j).
func (s *sentRows) places(i, j int) []byte { return s.token[s.starts[i]:s.starts[j]] }

// positionAfter returns the position after the first n rows.
func (s *sentRows) positionAfter(n int) message.Position {
	position := message.Position{Sort: message.SortKey(s.first + int64(n))}
	if !s.isUnlisted {
		position.Token = s.token[:s.starts[n]:s.starts[n]]
	}

	return position
}

// After implements message.Positioner.
func (s *sentRows) After(m *message.Message) message.Position {
	return s.positionAfter(int(m.Next - s.first))
}

// drainReader is the connectors.Reader of a drainSource. It has one batch in flight, so all rows that a
// query finds are new. Rows get numbers that no other run uses, since a row that commits late would
// take the number of another one.
type drainReader struct {
	source *drainSource
	claim  connectors.Claim
	keys   keyRange
	table  drainTable // nil after a failure
	pool   *message.Pool

	hasSeveralOutputs bool

	limit     int // rows of the next query
	next, end int64
	position  message.Position // after the last batch
	sent      *sentRows        // nil if all sent rows are deleted
	pause     time.Duration

	// deleted has the hashes of the places that were deleted last.
	deleted map[uint64]struct{}
	seed    maphash.Seed

	polls         int
	hasNamedNulls bool

	durable atomic.Int64 // the number of the settled position
	settled chan struct{}

	reading sync.Mutex // held by Read and Close
	life    wait.Lifetime
}

// inheritSent takes over the rows that the stored position lists.
func (r *drainReader) inheritSent() error {
	token := r.position.Token
	if len(token) == 0 {
		return nil
	}

	columns := r.table.placeColumns()
	sent := newSentRows(columns, 0, 0)
	if !bytes.HasPrefix(token, sent.token) {
		return &connectors.Error{
			Class: connectors.ClassForeign,
			Err:   fmt.Errorf("route %s: %s: the stored position is not for this order_column and primary key: %w", r.claim.Spec.Name, r.source.rows.cfg.Dialect(), checkpoint.ErrForeign),
			Hint:  "undo the change. Or, " + remedy.PositionUnusable(remedy.Partition{Spec: r.claim.Spec}),
		}
	}

	for at, texts := len(sent.token), 0; at < len(token); at++ {
		if token[at] != 0 {
			continue
		}

		if texts++; texts%len(columns) == 0 {
			sent.starts = append(sent.starts, at+1)
		}
	}

	sent.token, sent.first = token, r.next-int64(sent.count())
	r.sent = sent
	r.durable.Store(r.next)
	return nil
}

// Read implements connectors.Reader. It holds none of the memory budget while it waits.
func (r *drainReader) Read(ctx context.Context) (*message.Batch, error) {
	r.reading.Lock()
	defer r.reading.Unlock()

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for r.sent != nil && r.durableRows() < r.sent.count() {
		if err := wait.For(ctx, r.settled); err != nil {
			return nil, err
		}
	}

	watch := cause.WatchOf(ctx)
	watch.Begin()
	defer watch.End()

	for {
		batch, err := r.poll(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, ctx.Err()
		case isLockTimeout(err):
			continue
		case err != nil || batch != nil:
			return batch, err
		case r.claim.Spec.ExitOnEmpty:
			return nil, connectors.ErrEndOfInput
		}

		r.pause = r.source.rows.cfg.NextPause(r.pause)
		if err := sleepUnwatched(ctx, r.pause); err != nil {
			return nil, err
		}
	}
}

// poll deletes the sent rows and reads the next ones. It returns nil if there is nothing to pass on.
func (r *drainReader) poll(ctx context.Context) (batch *message.Batch, err error) {
	if r.table == nil {
		if r.table, err = r.source.openTable(ctx, r.keys); err != nil {
			return nil, err
		}
	}

	stop := context.AfterFunc(ctx, r.table.interrupt)
	if err = r.deleteDurable(ctx); err == nil {
		batch, err = r.readOldest(ctx)
	}

	if !stop() || err != nil {
		r.table.close()
		r.table = nil
	}

	return batch, err
}

// durableRows returns how many of the sent rows are durable.
func (r *drainReader) durableRows() int {
	return int(min(max(r.durable.Load()-r.sent.first, 0), int64(r.sent.count())))
}

func (r *drainReader) deleteDurable(ctx context.Context) error {
	if r.sent == nil {
		return nil
	}

	count := r.durableRows()
	hook.At("drain.before-delete")
	if err := r.table.deleteRows(ctx, r.sent.places(0, count)); err != nil {
		return r.source.wrapError("delete the sent rows of", err)
	}

	hook.At("drain.deleted")
	clear(r.deleted)
	for i := range count {
		r.deleted[maphash.Bytes(r.seed, r.sent.places(i, i+1))] = struct{}{}
	}

	r.sent = nil
	return nil
}

func (r *drainReader) readOldest(ctx context.Context) (*message.Batch, error) {
	if r.next+int64(r.limit) >= r.end {
		return nil, &connectors.Error{Class: connectors.ClassRetryable, Err: errors.New("this run has used all of its record numbers; the next run continues")}
	}

	if err := r.warnOfNulls(ctx); err != nil {
		return nil, r.source.wrapError("read", err)
	}

	hasRow, err := r.table.queryOldest(ctx, r.limit)
	if err != nil {
		return nil, r.source.wrapError("read", err)
	}

	if !hasRow && len(r.position.Token) == 0 {
		return nil, nil
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	if hasRow {
		err = r.fillBatch(ctx, batch)
	} else {
		// Empty the stored list. If the table starts its keys again, the next run must not delete new rows.
		r.next++
		batch.End = message.Position{Sort: message.SortKey(r.next)}
	}

	if err != nil {
		batch.Release()
		return nil, err
	}

	batch.From, r.position, r.pause = r.position, batch.End, 0
	clear(r.deleted)
	return batch, nil
}

func (r *drainReader) warnOfNulls(ctx context.Context) (err error) {
	if r.polls++; r.hasNamedNulls || r.polls%nullPolls != 1 {
		return nil
	}

	if r.hasNamedNulls, err = r.table.hasNullCursor(ctx); r.hasNamedNulls {
		r.claim.Log.Warn(orderColumnWording.Replace(nullWarning(r.source.rows.cfg)), logging.Loss)
	}

	return err
}

// fillBatch moves the rows of the query into the batch, and ends the query.
func (r *drainReader) fillBatch(ctx context.Context, batch *message.Batch) (err error) {
	sent, identity := newSentRows(r.table.placeColumns(), r.next, r.limit), r.claim.Identity()
	sent.table, sent.isUnlisted = r.source.rows.cfg.Table, r.hasSeveralOutputs
	for hasRow := true; hasRow && batch.Bytes() < readBytes && len(sent.token) < maxSentBytes; {
		start := len(batch.Arena)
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

		sent.token, _, _ = r.table.appendPlace(sent.token)
		sent.starts = append(sent.starts, len(sent.token))
		place, number := sent.places(batch.Read, batch.Read+1), sent.first+int64(batch.Read)
		if err := r.checkPlace(place); err != nil {
			return err
		}

		if badRow != nil {
			payload := batch.Arena[start:]
			batch.Arena = batch.Arena[:start]
			if err := r.claim.Reject(ctx, connectors.BadRecord{Ordinal: number, Place: sent.nameRow(place), Payload: payload, Err: badRow}); err != nil {
				return err
			}

			batch.Dropped++
		} else {
			id := identity.HashText(place)
			batch.Add(start, size, number, number+1)
			r.table.describeRow(batch)
			addSourceMetadata(r.source.rows.cfg, batch, place)
			batch.AddMeta(route.MessageIDKey, id[:])
		}

		batch.Read++
		if hasRow, err = r.table.next(); err != nil {
			return r.source.wrapError("read", err)
		}
	}

	if err := r.table.skipRest(); err != nil {
		return r.source.wrapError("read", err)
	}

	// Large rows fill a batch early. Don't fetch many more than fit.
	r.limit = min(r.claim.Spec.BatchSize, pageRows)
	if batch.Bytes() >= readBytes {
		r.limit = min(r.limit, 2*batch.Read)
	}

	r.sent, r.next = sent, sent.first+int64(sent.count())
	batch.Positions, batch.End = sent, sent.positionAfter(sent.count())
	return nil
}

// checkPlace refuses a row that would be sent again and again, because it can't be deleted.
func (r *drainReader) checkPlace(place []byte) error {
	config := r.source.rows.cfg
	refuse := func(problem, hint string) error {
		return connectors.Permanent(fmt.Errorf("route %s: %s: read %s: the row with %s = %s %s", r.claim.Spec.Name, r.source.rows.cfg.Dialect(), config.Table, config.OrderColumn, firstText(place), problem), hint)
	}

	if _, isBack := r.deleted[maphash.Bytes(r.seed, place)]; isBack {
		return refuse("was sent and deleted, but is still there", "look for a policy, rule or trigger that prevents the delete, and never use a key twice")
	}

	if config.Dialect() == dialect.SQLite && bytes.Contains(place, []byte("\x00"+nullMark+"\x00")) {
		return refuse("has NULL in its primary key", "give it a key")
	}

	return nil
}

// Settle implements connectors.Reader. The next Read deletes the rows.
func (r *drainReader) Settle(_ context.Context, position message.Position) error {
	if number, ok := position.Number(); ok && number > r.durable.Load() {
		r.durable.Store(number)
		wait.Wake(r.settled)
	}

	return nil
}

// Finish implements connectors.Finisher. It deletes the durable rows that no Read has deleted.
func (r *drainReader) Finish(ctx context.Context) (err error) {
	r.reading.Lock()
	defer r.reading.Unlock()

	if r.sent == nil || r.durableRows() == 0 {
		return nil
	}

	if r.table == nil {
		if r.table, err = r.source.openTable(ctx, r.keys); err != nil {
			return err
		}
	}

	if err = r.deleteDurable(ctx); err != nil {
		r.table.close()
		r.table = nil
	}

	return err
}

// Lag is unknown, since counting the rows would read them.
func (r *drainReader) Lag() int64 { return -1 }

// Close implements connectors.Reader. It deletes the durable rows, since there may be no next run.
func (r *drainReader) Close() error {
	r.life.End()
	ctx, cancel := context.WithTimeout(context.Background(), lastDeleteTimeout)
	defer cancel()
	if err := r.Finish(ctx); err != nil {
		r.claim.Log.Warn("sent rows stay in the table until the next run", "error", err)
	}

	r.reading.Lock()
	defer r.reading.Unlock()
	if r.table != nil {
		r.table.close()
	}

	return nil
}
