package mysqlsource

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/mysqlschema"
)

// snapshot has the tables as they were at its view. It holds nothing in the server.
type snapshot struct {
	server    *server
	log       *slog.Logger
	needsView bool

	view   db.View
	tables []*db.Table
	copied map[string]*copiedTable // by ID
}

type copiedTable struct {
	capture.Ordered
	columns []capture.Column // that are synced
}

func (s *source) Snapshot(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	return s.openSnapshot(ctx, tables, true)
}

// SnapshotWithoutView is Snapshot for a caller that doesn't use View. It waits for no writer.
func (s *source) SnapshotWithoutView(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	return s.openSnapshot(ctx, tables, false)
}

func (s *source) openSnapshot(ctx context.Context, tables []*db.Table, needsView bool) (db.Snapshot, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	opened := &snapshot{server: server, log: s.log, needsView: needsView, copied: map[string]*copiedTable{}}
	if err := opened.open(ctx, tables); err != nil {
		return nil, report.WrapError("begin to copy the tables", err)
	}

	return opened, nil
}

func (s *snapshot) open(ctx context.Context, tables []*db.Table) error {
	present, err := s.describeAtView(ctx, tables)
	if err != nil {
		return err
	}

	present = slices.DeleteFunc(present, func(table *capture.Table) bool { return len(table.Columns) == 0 })
	estimates, err := s.server.estimateRows(ctx, present)
	if err != nil {
		return err
	}

	for _, table := range present {
		version := s.server.presentVersion(table)
		s.warnOfIndexes(table, version.Indexes)
		version.Rows = estimates[table.Name]
		s.tables = append(s.tables, version.Table)
		s.copied[version.ID] = &copiedTable{Ordered: capture.Ordered{Table: table, Order: table.Key}, columns: version.picked()}
	}

	if !s.needsView || !s.server.isFull {
		return nil
	}

	return s.readDefinitions(ctx)
}

// readDefinitions may see a migration after the view. The log then has it too.
func (s *snapshot) readDefinitions(ctx context.Context) error {
	conn, err := s.server.DB.Conn(ctx)
	if err != nil {
		return err
	}
	defer capture.Discard(conn)

	for _, table := range s.tables {
		if table.Definition, err = mysqlschema.ShowExactly(ctx, conn, table.Name); err != nil {
			return err
		}

		spellIndexes(table)
	}

	return nil
}

// describeAtView takes views until all tables are the same before and after one. describeChecked opens each table last,
// and so waits until a statement whose result it has seen is in the log.
func (s *snapshot) describeAtView(ctx context.Context, tables []*db.Table) ([]*capture.Table, error) {
	checked := map[binlog.Name]*capture.Table{}
	for {
		listed, err := s.server.listAmong(ctx, tables)
		if err != nil {
			return nil, err
		}

		if s.view != "" {
			present, err := s.server.readListed(ctx, listed)
			if err != nil {
				return nil, err
			}

			if listed = keepAltered(listed, present, checked); len(listed) == 0 {
				return present, nil
			}
		}

		described, err := s.server.describeChecked(ctx, s.server.DB, listed)
		if err != nil || !s.needsView {
			return described, err
		}

		for _, table := range described {
			checked[table.Name] = table
		}

		seen, err := s.server.AwaitVisible(ctx)
		if err != nil {
			return nil, err
		}

		s.view = db.View(appendHistory(nil, seen))
	}
}

func keepAltered(listed []capture.Listed, present []*capture.Table, earlier map[binlog.Name]*capture.Table) (altered []capture.Listed) {
	for i, table := range present {
		if !reflect.DeepEqual(table, earlier[table.Name]) {
			altered = append(altered, listed[i])
		}
	}

	return altered
}

// describeChecked refuses tables with problems, since they may have been altered or replaced after Check. A table
// that is replaced right now may seem to have one, so it looks twice.
func (s *server) describeChecked(ctx context.Context, session dial.Querier, listed []capture.Listed) (_ []*capture.Table, problem error) {
	for range 2 {
		c, err := s.newChecker(ctx)
		if err != nil {
			return nil, err
		}

		tables, err := c.checkTables(ctx, session, listed)
		if problem = c.asError("copy the tables"); err != nil || problem == nil {
			return tables, err
		}
	}

	return nil, problem
}

// estimateRows needs tables in the order of their schemas.
func (s *server) estimateRows(ctx context.Context, tables []*capture.Table) (map[binlog.Name]int64, error) {
	session, err := s.DB.Conn(ctx)
	if err != nil {
		return nil, err
	}
	defer capture.Discard(session)

	if !s.IsMariaDB {
		if _, err := session.ExecContext(ctx, "SET SESSION information_schema_stats_expiry = 0"); err != nil {
			return nil, err
		}
	}

	catalog := dial.Catalog{DB: session}
	if len(tables) == 1 {
		rows, err := catalog.EstimateRows(ctx, tables[0].Schema, tables[0].Table)
		return map[binlog.Name]int64{tables[0].Name: rows}, err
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

func (s *snapshot) Tables() []*db.Table { return s.tables }

func (s *snapshot) View() db.View { return s.view }

func (*snapshot) Close() error { return nil }

// use lends a session to a function that reads a table.
func (s *snapshot) use(table *db.Table, read func(*capture.Session, *copiedTable) error) error {
	copied := s.copied[table.ID]
	if copied == nil {
		return fault.Permanent(report.Describe("read "+table.ID, errors.New("the snapshot doesn't have the table")), "")
	}

	session := s.server.NewSession(s.log)
	defer session.Close()

	err := read(session, copied)
	if errors.Is(err, capture.ErrGaveWay) || errors.Is(err, capture.ErrDropped) || errors.Is(err, capture.ErrAltered) {
		err = fmt.Errorf("%w: %w", db.ErrInterrupted, err)
	}

	return report.WrapError("read "+table.ID, err)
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

func (s *snapshot) Split(ctx context.Context, table *db.Table, rows int64) (ranges []db.Range, err error) {
	var last map[string]string
	err = s.use(table, func(session *capture.Session, copied *copiedTable) error {
		if !copied.hasChunks() {
			return nil
		}

		return session.Divide(ctx, copied.Ordered, max(rows, 1), func(end map[string]string, _ int64) {
			if end != nil {
				ranges, last = append(ranges, keyRange{After: last, Through: end}.encode()), end
			}
		})
	})

	if errors.Is(err, db.ErrInterrupted) {
		err = nil // reading the ranges says it again
	}

	return append(ranges, keyRange{After: last}.encode()), err
}

func (s *snapshot) Rows(table *db.Table, part db.Range) db.Rows {
	return &rangeRows{snapshot: s, table: table, part: part}
}
