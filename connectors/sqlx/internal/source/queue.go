package source

import (
	"context"
	"database/sql"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// claimTime is how long a claimed row is hidden from other consumers. The owner extends it
	// three times per period.
	claimTime = time.Minute
	// claimRows is how many rows are claimed at once.
	claimRows = 256
)

// queueSource reads a table with the columns id, payload and locked_until, as an sqlx output
// without columns fills it. Several consumers share the rows.
type queueSource struct {
	*source
}

// Partitions implements connectors.Source.
func (s *queueSource) Partitions(context.Context) ([]connectors.Partition, error) {
	partitions := delivery.Partitions(s.spec, s.cfg.Table)
	if s.cfg.Dialect() == dialect.SQLite {
		for i := range partitions {
			partitions[i].Node = s.node
		}
	}

	return partitions, nil
}

// Identify implements connectors.Source. A queue has no positions that could be wrong.
func (s *queueSource) Identify(ctx context.Context, _ connectors.Partition, _ string) (string, error) {
	return "", s.Check(ctx)
}

// Connect implements connectors.Connector.
func (s *queueSource) Connect(ctx context.Context) error { return s.Check(ctx) }

// Check implements connectors.Source.
func (s *queueSource) Check(ctx context.Context) error {
	queue, err := s.openQueue(ctx)
	if err != nil {
		return err
	}

	return queue.Close()
}

// Open implements connectors.Source.
func (s *queueSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	queue, err := s.openQueue(ctx)
	if err != nil {
		return nil, err
	}

	queue.drains = claim.Spec.ExitOnEmpty
	return delivery.NewReader(claim, queue)
}

func (s *queueSource) openQueue(ctx context.Context) (*tableQueue, error) {
	db, err := s.connect()
	if err != nil {
		return nil, s.wrapError("open "+s.cfg.Table, err)
	}

	q := &tableQueue{source: s.source, db: db, dialect: s.cfg.Dialect(), pending: map[*claimedRow]bool{}}
	q.table = s.cfg.QuotedTable()
	q.life = wait.NewLifetime()
	if err := dialect.QueueVersions.CheckServer(ctx, q.dialect, db); err != nil {
		_ = q.Close()
		return nil, s.wrapOpenError(err)
	}

	if _, err := db.ExecContext(ctx, "SELECT id, payload, locked_until FROM "+q.table+" WHERE 1 = 0"); err != nil {
		_ = q.Close()
		if !dialect.IsMisnamed(err) {
			return nil, s.wrapError("open "+s.cfg.Table, err)
		}

		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: open %s as a queue: %w", s.spec.Name, s.cfg.Dialect(), s.cfg.Table, err),
			"a queue has the columns id, payload and locked_until; to read any other table, set cursor_column; "+config.QueryHint)
	}

	q.background.Go(panics.Supervise(ctx, q.extendClaims))
	return q, nil
}

// claimedRow is a row that this consumer has claimed. until is the value of locked_until, which
// no other claim of the row has.
type claimedRow struct {
	id    any
	until string
}

// tableQueue is a delivery.Queue.
type tableQueue struct {
	*source
	db      *sql.DB
	dialect dialect.Dialect
	table   string

	fetched []delivery.Message[*claimedRow] // claimed, but not delivered yet
	drains  bool                            // exit_on_empty
	isEmpty bool                            // no row was left at the last poll

	mu      sync.Mutex // guards pending and the claims in it
	pending map[*claimedRow]bool

	life       wait.Lifetime
	background sync.WaitGroup
}

// Receive implements delivery.Queue.
func (q *tableQueue) Receive(ctx context.Context, mayWait bool) (*delivery.Message[*claimedRow], error) {
	for pause := time.Duration(0); len(q.fetched) == 0; {
		if !mayWait {
			return nil, nil
		}

		if err := wait.Sleep(ctx, pause); err != nil {
			return nil, err
		}

		if err := q.poll(ctx); err != nil {
			return nil, q.wrapError("read "+q.cfg.Table, err)
		}

		pause = q.cfg.NextPause(pause)
	}

	next := &q.fetched[0]
	q.fetched = q.fetched[1:]
	return next, nil
}

// poll claims rows, even if the deadline of ctx passes meanwhile: a slow server isn't an empty
// queue. Neither is one whose rows another consumer has claimed, since it may be dead.
func (q *tableQueue) poll(ctx context.Context) error {
	ctx, cancel := q.life.Extend(ctx, claimTime)
	defer cancel()

	q.isEmpty = false
	if err := q.claimRows(ctx); err != nil || len(q.fetched) > 0 || !q.drains {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	var left int
	err := q.db.QueryRowContext(ctx, "SELECT count(*) FROM "+q.table+" WHERE locked_until IS NULL OR locked_until <= "+q.sqlTime(2*claimTime)).Scan(&left)
	q.isEmpty = err == nil && left <= len(q.pending)
	return err
}

// IsEmpty implements delivery.Ender. The next Read looks again.
func (q *tableQueue) IsEmpty() (isEmpty bool) {
	isEmpty, q.isEmpty = q.isEmpty, false
	return isEmpty
}

// sqlTime returns the clock of the database, in whole seconds. All claims use this clock only.
func (q *tableQueue) sqlTime(later time.Duration) string {
	return q.dialect.ClockAfter(int(later / time.Second))
}

// bind writes the parameters of a statement as the database wants them.
func (q *tableQueue) bind(statement string) string {
	parts := strings.Split(statement, "?")
	for i := range parts[1:] {
		parts[i] += q.dialect.Parameter(i + 1)
	}

	return strings.Join(parts, "")
}

// claimRows hides the next rows from the other consumers, and fetches them.
func (q *tableQueue) claimRows(ctx context.Context) error {
	txn, err := q.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer txn.Rollback()

	lock, asText := " FOR UPDATE SKIP LOCKED", "CAST("+q.sqlTime(claimTime)+" AS CHAR(40))"
	if q.dialect == dialect.SQLite { // the transaction has locked the database
		lock, asText = "", q.sqlTime(claimTime)
	}

	rows, err := txn.QueryContext(ctx, fmt.Sprintf("SELECT id, payload, %s FROM %s WHERE locked_until IS NULL OR locked_until < %s ORDER BY id LIMIT %d%s", asText, q.table, q.sqlTime(0), claimRows, lock))
	if err != nil {
		return err
	}
	defer rows.Close()

	var fetched []delivery.Message[*claimedRow]
	for rows.Next() {
		row := &claimedRow{}
		var payload []byte
		if err := rows.Scan(&row.id, &payload, &row.until); err != nil {
			return err
		}

		if text, ok := row.id.([]byte); ok {
			row.id = string(text)
		}

		row.until = strings.TrimSpace(row.until)
		// A table may use an id again, for example after TRUNCATE. An inbox must not skip such a row.
		id := fmt.Sprintf("%s/%v/%08x", q.cfg.Table, row.id, crc32.ChecksumIEEE(payload))
		fetched = append(fetched, delivery.Message[*claimedRow]{Tag: row, Payload: payload, ID: id})
	}

	if err := rows.Err(); err != nil || len(fetched) == 0 {
		return err
	}

	claimed := lists.Map(fetched, func(m delivery.Message[*claimedRow]) *claimedRow { return m.Tag })

	where, args := q.rowsOf(claimed)
	if _, err := txn.ExecContext(ctx, q.bind("UPDATE "+q.table+" SET locked_until = ? WHERE "+where), append([]any{claimed[0].until}, args...)...); err != nil {
		return err
	}

	if err := txn.Commit(); err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for _, row := range claimed {
		q.pending[row] = true
	}

	q.fetched = fetched
	return nil
}

// rowsOf returns a condition for rows by their ids.
func (q *tableQueue) rowsOf(rows []*claimedRow) (where string, args []any) {
	args = lists.Map(rows, func(row *claimedRow) any { return row.id })

	return "id IN (?" + strings.Repeat(", ?", len(rows)-1) + ")", args
}

// update changes rows as long as their claim is ours. Another consumer may have taken them
// after this process was frozen.
func (q *tableQueue) update(ctx context.Context, change string, rows []*claimedRow, values ...any) error {
	byClaim := map[string][]*claimedRow{}
	for _, row := range rows {
		byClaim[row.until] = append(byClaim[row.until], row)
	}

	for until, rows := range byClaim {
		where, args := q.rowsOf(rows)
		if _, err := q.db.ExecContext(ctx, q.bind(change+" WHERE locked_until = ? AND "+where), append(append(values, until), args...)...); err != nil {
			return err
		}
	}

	return nil
}

// Acknowledge deletes the rows, or hides them forever.
func (q *tableQueue) Acknowledge(ctx context.Context, tags []*claimedRow) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	change := "DELETE FROM " + q.table
	if !q.cfg.DeleteAfterRead {
		change = "UPDATE " + q.table + " SET locked_until = '9999-12-31 00:00:00'"
	}

	for done := range slices.Chunk(tags, claimRows) {
		if err := q.update(ctx, change, done); err != nil {
			return q.wrapError("acknowledge rows of "+q.cfg.Table, err)
		}

		for _, row := range done {
			delete(q.pending, row)
		}
	}

	return nil
}

// extendClaims keeps the rows hidden while the output is slow.
func (q *tableQueue) extendClaims() {
	for range wait.Ticks(q.life, claimTime/3) {
		_ = q.extendAll(q.life) // a claim outlasts a failed attempt or two
	}
}

func (q *tableQueue) extendAll(ctx context.Context) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	var until string
	if err := q.db.QueryRowContext(ctx, "SELECT CAST("+q.sqlTime(claimTime)+" AS CHAR(40))").Scan(&until); err != nil {
		return err
	}

	until = strings.TrimSpace(until)
	for some := range slices.Chunk(slices.Collect(maps.Keys(q.pending)), claimRows) {
		if err := q.update(ctx, "UPDATE "+q.table+" SET locked_until = ?", some, until); err != nil {
			return err
		}

		for _, row := range some {
			row.until = until
		}
	}

	return nil
}

// Waiting is unknown, since counting the rows would read them.
func (q *tableQueue) Waiting() int64 { return -1 }

// Close returns the rows that were not acknowledged to the other consumers.
func (q *tableQueue) Close() error {
	q.life.End()
	q.background.Wait()

	q.mu.Lock()
	defer q.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for some := range slices.Chunk(slices.Collect(maps.Keys(q.pending)), claimRows) {
		if err := q.update(ctx, "UPDATE "+q.table+" SET locked_until = NULL", some); err != nil {
			break // their claims end within a minute
		}
	}

	return q.db.Close()
}
