package capture

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// snapshot implements db.Snapshot. Its leader holds the locks and the snapshot that all readers import.
type snapshot struct {
	*source
	leader   *pgx.Conn
	exported string
	view     db.View
	tables   []*db.Table

	mu   sync.Mutex
	idle []*pgx.Conn
}

const beginSnapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; "

func (s *source) Snapshot(ctx context.Context, tables []*db.Table, _ int) (db.Snapshot, error) {
	leader, err := s.connectForCopy(ctx)
	if err != nil {
		return nil, err
	}

	taken := &snapshot{source: s, leader: leader}
	if err := taken.begin(ctx, tables); err != nil {
		postgres.CloseConn(leader)
		return nil, s.WrapError("take a snapshot", err)
	}

	return taken, nil
}

// copyName is the application_name of the sessions that copy for a slot.
func copyName(slot string) string { return slot + " copy" }

func (s *source) connectForCopy(ctx context.Context) (*pgx.Conn, error) {
	conn, _, err := s.Dial(ctx)
	if slot := s.slot.Load(); err == nil && slot != nil {
		if _, err := conn.Exec(ctx, "SET application_name = "+postgres.QuoteText(copyName(*slot))); err != nil {
			postgres.CloseConn(conn)
			return nil, s.WrapError("connect", err)
		}
	}

	return conn, err
}

func (s *snapshot) begin(ctx context.Context, tables []*db.Table) error {
	if err := awaitLoggedCommits(ctx, s.leader, tables); err != nil {
		return err
	}

	// The locks come first: a table that is rewritten after the snapshot would look empty in it.
	sql := beginSnapshot
	oids := make([]uint32, len(tables))
	for i, table := range tables {
		oids[i] = postgres.OIDOf(table)
		sql += "LOCK TABLE " + postgres.FromClause(table) + " IN ACCESS SHARE MODE; "
	}

	if _, err := s.leader.Exec(ctx, sql); err != nil {
		return err
	}

	// The statement takes the snapshot first, and then looks where the log ends.
	err := s.leader.QueryRow(ctx, "SELECT pg_export_snapshot(), pg_current_wal_insert_lsn() || ' ' || pg_current_snapshot()").Scan(&s.exported, &s.view)
	if err != nil {
		return err
	}

	query := s.catalogQuery(oids...)
	query.HasDefinitions = true
	relations, err := postgres.ReadRelations(ctx, s.leader, query)
	for _, relation := range relations {
		if tables[slices.Index(oids, relation.OID)].Name == relation.FullName() { // otherwise another table is locked
			s.tables = append(s.tables, s.describe(relation))
		}
	}

	return err
}

func (s *snapshot) Tables() []*db.Table { return s.tables }
func (s *snapshot) View() db.View       { return s.view }

func (s *snapshot) Close() error {
	for _, conn := range append(s.idle, s.leader) {
		postgres.CloseConn(conn)
	}

	return nil
}

const (
	// maxRanges bounds the state of a table's copy.
	maxRanges = 1024
	// samplesPerRange is how many rows are looked at for each boundary.
	samplesPerRange = 500
	// rowBytes turns the size of a table into rows, so that a table with few but large rows is split, too.
	rowBytes = 256
)

// Split returns conditions. Those of a table without a key name pages, which hold only in this snapshot.
func (s *snapshot) Split(ctx context.Context, table *db.Table, rows int64) ([]db.Range, error) {
	var bytes, pages int64
	err := s.leader.QueryRow(ctx, `SELECT coalesce(sum(size), 0), coalesce(max(size), 0) / current_setting('block_size')::int
		FROM unnest($1::int8[]) leaf, pg_relation_size(leaf::oid) size`, leavesOf(table)).Scan(&bytes, &pages)
	if err != nil {
		return nil, s.WrapError("split "+table.Name.String(), err)
	}

	count := min(max(table.Rows, bytes/rowBytes)/rows, maxRanges)
	var bounds []string
	columns := "ctid"
	switch {
	case count < 2:
	case len(table.Key) == 0 && postgres.MajorVersion(s.leader) >= 14:
		for n := range count - 1 {
			bounds = append(bounds, fmt.Sprintf("'(%d,0)'::tid", pages*(n+1)/count))
		}
	case len(table.Key) > 0 && !slices.ContainsFunc(table.Key, func(i int) bool { return len(postgres.DetailsOf(table, i).Needs) > 0 }):
		// The operators of a user's type may be outside the search path, and others would compare it as text.
		columns = postgres.QuoteColumns(table, table.Key)
		bounds, err = s.sampleBounds(ctx, table, count, 100*float64(count*samplesPerRange)/float64(max(table.Rows, bytes/rowBytes)))
	}

	return rangesBetween(columns, slices.Compact(bounds)), s.WrapError("split "+table.Name.String(), err)
}

func leavesOf(table *db.Table) (oids []uint32) {
	for oid := range postgres.StorageOf(table).Files {
		oids = append(oids, oid)
	}

	return oids
}

// sampleBounds returns keys that divide a table about evenly, in their order.
func (s *snapshot) sampleBounds(ctx context.Context, table *db.Table, count int64, percent float64) (bounds []string, err error) {
	key := postgres.QuoteColumns(table, table.Key)
	names := postgres.JoinColumns(table.Key, ", ", postgres.ValueName)
	sql := fmt.Sprintf(`SELECT DISTINCT ON (part) %s FROM (SELECT %s, ntile(%d) OVER (ORDER BY %s) FROM %s TABLESAMPLE SYSTEM (%s)) s(%s, part)
		WHERE part > 1 ORDER BY part, %s`, names, key, count, key, postgres.FromClause(table), strconv.FormatFloat(min(percent, 100), 'f', -1, 64), names, names)
	err = postgres.EachRow(s.leader.PgConn().ExecParams(ctx, sql, nil, nil, nil, nil), func(row db.Row) error {
		values := make([]string, len(row))
		for n, column := range table.Key {
			values[n] = postgres.QuoteText(string(row[n])) + "::" + postgres.DetailsOf(table, column).Cast
		}

		bounds = append(bounds, strings.Join(values, ", "))
		return nil
	})
	return bounds, err
}

func rangesBetween(columns string, bounds []string) []db.Range {
	ranges := make([]db.Range, len(bounds)+1)
	for i, bound := range bounds {
		if i > 0 {
			ranges[i] += " AND "
		}

		ranges[i] += db.Range("(" + columns + ") < (" + bound + ")")
		ranges[i+1] = db.Range("(" + columns + ") >= (" + bound + ")")
	}

	return ranges
}

func (s *snapshot) Rows(table *db.Table, part db.Range) db.Rows {
	query := postgres.SelectRows(table, postgres.FromClause(table))
	if part != "" {
		query += " WHERE " + string(part)
	}

	return &snapshotRows{snapshot: s, table: table, query: query}
}

var _ postgres.CopiedRows = (*snapshotRows)(nil)

// snapshotRows implements db.Rows.
type snapshotRows struct {
	snapshot *snapshot
	table    *db.Table
	query    string
}

func (r *snapshotRows) Each(ctx context.Context, each func(db.Row) error) error {
	var refusal error
	err := r.read(ctx, func(conn *pgx.Conn) error {
		return postgres.EachRow(conn.PgConn().ExecParams(ctx, r.query, nil, nil, nil, nil), func(row db.Row) error {
			refusal = each(row)
			return refusal
		})
	})
	if refusal != nil {
		return refusal
	}

	return err
}

// HasPortableBinary reports whether the binary form of all columns is the same on each server.
func (r *snapshotRows) HasPortableBinary() bool {
	for i, column := range r.table.Columns {
		isOther := column.Type == message.TypeOther || column.Element != nil && column.Element.Type == message.TypeOther
		if isOther || len(postgres.DetailsOf(r.table, i).Needs) > 0 {
			return false
		}
	}

	return true
}

// CopyTo writes the rows in a format of COPY.
func (r *snapshotRows) CopyTo(ctx context.Context, to io.Writer, format string) error {
	return r.read(ctx, func(conn *pgx.Conn) error {
		_, err := conn.PgConn().CopyTo(ctx, to, "COPY ("+r.query+") TO STDOUT (FORMAT "+format+")")
		return err
	})
}

// read calls a function with a connection in the snapshot.
func (r *snapshotRows) read(ctx context.Context, run func(*pgx.Conn) error) error {
	conn, err := r.snapshot.reader(ctx)
	if err != nil {
		return err
	}

	// An ALTER TABLE that waits for the leader would make this reader wait, too, and the server sees no deadlock in that.
	_, err = conn.Exec(ctx, beginSnapshot+"SET TRANSACTION SNAPSHOT "+postgres.QuoteText(r.snapshot.exported)+"; SET LOCAL lock_timeout = "+lockTimeout)
	if err == nil {
		err = run(conn)
	}

	if err == nil {
		_, err = conn.Exec(ctx, "COMMIT")
	}

	if err != nil {
		postgres.CloseConn(conn)
		return r.snapshot.WrapError("copy "+r.table.Name.String(), err)
	}

	r.snapshot.mu.Lock()
	defer r.snapshot.mu.Unlock()
	r.snapshot.idle = append(r.snapshot.idle, conn)
	return nil
}

func (s *snapshot) reader(ctx context.Context) (conn *pgx.Conn, err error) {
	s.mu.Lock()
	if n := len(s.idle); n > 0 {
		conn, s.idle = s.idle[n-1], s.idle[:n-1]
	}

	s.mu.Unlock()

	if conn == nil {
		conn, err = s.connectForCopy(ctx)
	}

	return conn, err
}

// view is a parsed db.View: a position, and for a snapshot also what it sees.
type view struct {
	// end is after the commits of all its transactions.
	end          uint64
	isSnapshot   bool
	oldest, next int64
	running      []int64
}

func parseView(text db.View) *view {
	position, taken, isSnapshot := strings.Cut(string(text), " ")
	parsed := &view{end: uint64(parseLSN(position)), isSnapshot: isSnapshot}
	for i, field := range strings.FieldsFunc(taken, func(c rune) bool { return c == ':' || c == ',' }) {
		switch number, _ := strconv.ParseInt(field, 10, 64); i {
		case 0:
			parsed.oldest = number
		case 1:
			parsed.next = number
		default:
			parsed.running = append(parsed.running, number)
		}
	}

	return parsed
}

// has reports whether the view has a transaction. The log has only the lower 32 bits of its id.
func (v *view) has(commit uint64, transaction uint32) bool {
	if commit >= v.end || !v.isSnapshot {
		return commit < v.end
	}

	number := v.next + int64(int32(transaction-uint32(v.next)))
	return number < v.oldest || number < v.next && !slices.Contains(v.running, number)
}
