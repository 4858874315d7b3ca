package capture

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/lists"
)

// snapshot has several sessions that see all transactions of its view. In tables that weren't locked when they
// began, they may also see later ones.
type snapshot struct {
	// skipsLocks means that no table is locked, so the view may be wrong.
	skipsLocks bool

	view   db.View
	tables []*db.Table
	copied map[string]*copiedTable // by ID

	sessions []*sql.Conn
	idle     chan *sql.Conn
	closing  sync.Once
}

type copiedTable struct {
	Ordered
	columns []Column // that are synced
}

func (s *source) Snapshot(ctx context.Context, tables []*db.Table, readers int) (db.Snapshot, error) {
	return s.openSnapshot(ctx, tables, readers, false)
}

// SnapshotWithoutView is Snapshot for a caller that doesn't use View. It waits for no writer.
func (s *source) SnapshotWithoutView(ctx context.Context, tables []*db.Table, readers int) (db.Snapshot, error) {
	return s.openSnapshot(ctx, tables, readers, true)
}

func (s *source) openSnapshot(ctx context.Context, tables []*db.Table, readers int, skipsLocks bool) (db.Snapshot, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	readers = max(readers, 1)
	opened := &snapshot{skipsLocks: skipsLocks, copied: map[string]*copiedTable{}, idle: make(chan *sql.Conn, readers)}
	if err := opened.open(ctx, server, tables, readers); err != nil {
		_ = opened.Close()
		return nil, report.WrapError("begin to copy the tables", err)
	}

	return opened, nil
}

func (s *snapshot) open(ctx context.Context, server *server, tables []*db.Table, readers int) error {
	listed, err := server.listAmong(ctx, tables)
	if err != nil {
		return err
	}

	// Until the readers hold the tables, this session keeps ALTER TABLE away. So the slow steps need no lock against changes.
	keeper, err := openSession(ctx, server)
	if err != nil {
		return err
	}
	defer Discard(keeper)

	if _, err := keeper.ExecContext(ctx, "START TRANSACTION READ ONLY"); err != nil {
		return err
	}

	names := namesOf(listed)
	if err := holdTables(ctx, keeper, names); err != nil {
		return err
	}

	if err := server.UnlessBlocked(ctx, func(ctx context.Context) error { return s.describe(ctx, server, keeper, listed) }); err != nil {
		return err
	}

	for range readers {
		session, err := openSession(ctx, server)
		if err != nil {
			return err
		}

		s.sessions = append(s.sessions, session)
	}

	if err := server.WhileLocked(ctx, s.needingLocks(server), func() error { return s.begin(ctx, server) }); err != nil {
		return err
	}

	// A reader that opened a table later would queue behind an ALTER TABLE, which in turn waits for the other readers.
	for _, session := range s.sessions {
		if err := holdTables(ctx, session, names); err != nil {
			return err
		}

		s.idle <- session
	}

	return nil
}

func openSession(ctx context.Context, server *server) (*sql.Conn, error) {
	session, err := server.DB.Conn(ctx)
	if err != nil {
		return nil, err
	}

	// A reader may be idle while the others copy a large table, and a query may take long.
	limits := "max_execution_time = 0, information_schema_stats_expiry = 0"
	if server.IsMariaDB {
		limits = "max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0"
	}

	if _, err = session.ExecContext(ctx, "SET SESSION wait_timeout = 86400, "+limits); err == nil {
		err = LimitLockWaits(ctx, session)
	}

	if err != nil {
		Discard(session)
		return nil, err
	}

	return session, nil
}

// holdTables keeps tables from being altered until the transaction of a session ends.
func holdTables(ctx context.Context, session *sql.Conn, tables []binlog.Name) error {
	for some := range slices.Chunk(tables, 50) {
		queries := lists.Map(some, func(table binlog.Name) string {
			return "SELECT 1 FROM " + QuoteTable(table) + " WHERE FALSE"
		})
		if _, err := session.ExecContext(ctx, strings.Join(queries, " UNION ALL ")); dial.Code(err) == dial.CodeLockTimeout {
			return fmt.Errorf("a table is being altered or is locked: %w", err)
		} else if err != nil {
			return err // also if a table was dropped a moment ago; the next attempt doesn't list it
		}
	}

	return nil
}

// describe refuses tables with problems, since they may have been altered or replaced after Check.
func (s *snapshot) describe(ctx context.Context, server *server, session *sql.Conn, listed []Listed) error {
	c, err := server.newChecker(ctx)
	if err != nil {
		return err
	}

	tables, err := c.checkTables(ctx, session, listed)
	if err != nil {
		return err
	}

	if err := c.asError("copy the tables"); err != nil {
		return err
	}

	estimates, err := estimateRows(ctx, session, namesOf(listed))
	if err != nil {
		return err
	}

	for _, present := range tables {
		version := server.presentVersion(present)
		version.Rows = estimates[present.Name]
		s.tables = append(s.tables, version.Table)
		s.copied[version.ID] = &copiedTable{Ordered: Ordered{Table: present, Order: present.Key}, columns: version.picked()}
	}

	return nil
}

// estimateRows needs names in the order of their schemas.
func estimateRows(ctx context.Context, session *sql.Conn, tables []binlog.Name) (map[binlog.Name]int64, error) {
	catalog := dial.Catalog{DB: session}
	if len(tables) == 1 {
		rows, err := catalog.EstimateRows(ctx, tables[0].Schema, tables[0].Table)
		return map[binlog.Name]int64{tables[0]: rows}, err
	}

	estimates := map[binlog.Name]int64{}
	for i, table := range tables {
		if i > 0 && tables[i-1].Schema == table.Schema {
			continue
		}

		all, err := catalog.EstimateAllRows(ctx, table.Schema)
		if err != nil {
			return nil, err
		}

		for name, rows := range all {
			estimates[binlog.Name{Schema: table.Schema, Table: name}] = rows
		}
	}

	return estimates, nil
}

// needingLocks returns the tables that must not change while the readers begin.
//
// MySQL lets new writers overtake a LOCK TABLES that waits, so a busy table may never get its lock. A table with a
// key needs none: MySQL lists a transaction only after it is visible, and a change that is applied twice does no
// harm. MariaDB lists a transaction before it is visible.
func (s *snapshot) needingLocks(server *server) (names []binlog.Name) {
	if s.skipsLocks {
		return nil
	}

	for _, table := range s.tables {
		if server.IsMariaDB || len(table.Key) == 0 {
			names = append(names, s.copied[table.ID].Name)
		}
	}

	return names
}

// begin reads the view first, so that no reader lacks one of its transactions.
func (s *snapshot) begin(ctx context.Context, server *server) error {
	seen, err := server.Present(ctx)
	if err != nil {
		return err
	}

	s.view = db.View(appendHistory(nil, seen))
	for _, session := range s.sessions {
		if err := BeginSnapshot(ctx, session); err != nil {
			return err
		}
	}

	return nil
}

func (s *snapshot) Tables() []*db.Table { return s.tables }

func (s *snapshot) View() db.View { return s.view }

func (s *snapshot) Close() error {
	s.closing.Do(func() {
		for _, session := range s.sessions {
			Discard(session)
		}
	})

	return nil
}

// use lends a session to a function that reads a table.
func (s *snapshot) use(ctx context.Context, table *db.Table, read func(*sql.Conn, *copiedTable) error) error {
	copied := s.copied[table.ID]
	if copied == nil {
		return fault.Permanent(report.Describe("copy "+table.ID, errors.New("the snapshot doesn't have the table")), "")
	}

	select {
	case session := <-s.idle:
		defer func() { s.idle <- session }()
		return read(session, copied)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// keyRange is the form of a db.Range. A key has a binlog.Row.SortValue for the name of each column.
type keyRange struct {
	After   map[string]string `json:"after,omitempty"`
	Through map[string]string `json:"through,omitempty"`
}

func (r keyRange) encode() db.Range {
	if r.After == nil && r.Through == nil {
		return ""
	}

	text, _ := json.Marshal(r) // it has only strings
	return db.Range(text)
}

// Split walks along the index of the key, which gives even ranges however the keys are spread.
func (s *snapshot) Split(ctx context.Context, table *db.Table, rows int64) (ranges []db.Range, err error) {
	err = s.use(ctx, table, func(session *sql.Conn, copied *copiedTable) error {
		if len(copied.Key) == 0 || copied.IsOnePage() || copied.HasGeometryInKey() {
			ranges = []db.Range{""}
			return nil
		}

		for part := (keyRange{}); ; part = (keyRange{After: part.Through}) {
			if part.Through, err = copied.findEnd(ctx, session, part, max(rows, 1)); err != nil {
				return err
			}

			if ranges = append(ranges, part.encode()); part.Through == nil {
				return nil
			}
		}
	})

	return ranges, report.WrapError("divide "+table.ID, err)
}

// findEnd returns the key at which an open range has some rows, or nil if it has fewer.
func (t *copiedTable) findEnd(ctx context.Context, session *sql.Conn, open keyRange, rows int64) (key map[string]string, err error) {
	where, err := t.Between(open.After, open.Through)
	if err != nil {
		return nil, err
	}

	columns := lists.Map(t.KeyColumns(), func(i int) Column { return t.Columns[i] })
	var row binlog.Row
	query := fmt.Sprintf("%s LIMIT 1 OFFSET %d", t.SortedQuery(columns, where), rows-1)
	err = sqlrows.Query(ctx, session, query).Each(row.Targets(Stored(columns)), func() {
		key = map[string]string{}
		for i, column := range columns {
			key[column.Name] = string(row.SortValue(i))
		}
	})

	return key, err
}

func (s *snapshot) Rows(table *db.Table, part db.Range) db.Rows {
	return &rangeRows{snapshot: s, table: table, part: part}
}

type rangeRows struct {
	snapshot *snapshot
	table    *db.Table
	part     db.Range
}

func (r *rangeRows) Each(ctx context.Context, each func(db.Row) error) error {
	return r.snapshot.use(ctx, r.table, func(session *sql.Conn, table *copiedTable) error {
		query, err := table.rangeQuery(r.part)
		if err != nil {
			return report.Gap(err)
		}

		return readRows(ctx, session, table.Name, table.columns, query, each)
	})
}

func (t *copiedTable) rangeQuery(text db.Range) (string, error) {
	if text == "" {
		return "SELECT " + Selected(t.columns) + " FROM " + QuoteTable(t.Name), nil
	}

	var part keyRange
	if err := json.Unmarshal([]byte(text), &part); err != nil {
		return "", fmt.Errorf("a range of %s is malformed: %w: %w", t.Name, err, fault.ErrGap)
	}

	where, err := t.Between(part.After, part.Through)
	return t.SortedQuery(t.columns, where), err
}

// readRows runs a query for some columns. It returns the errors of each as they are. Such an error ends the session.
func readRows(ctx context.Context, session *sql.Conn, table binlog.Name, columns []Column, query string, each func(db.Row) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	rows, err := session.QueryContext(ctx, query)
	if err != nil {
		return report.WrapError("read "+table.String(), err)
	}
	defer rows.Close()

	var row binlog.Row
	var values db.Row
	targets, all := row.Targets(Stored(columns)), make([]int, len(columns))
	for i := range all {
		all[i] = i
	}

	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return report.WrapError("read "+table.String(), err)
		}

		values = appendValues(values[:0], &row, all)
		if err := each(values); err != nil {
			cancel() // otherwise the driver reads all other rows
			return err
		}
	}

	return report.WrapError("read "+table.String(), rows.Err())
}
