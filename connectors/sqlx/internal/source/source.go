// Package source reads a table: with a cursor, by deleting its oldest rows, or as a queue of several consumers.
// It also reads the result of a query once.
//
// An input with order_column has one batch in flight, and its position lists the keys of that batch. A run
// deletes the rows of the stored position before it reads, so a crash between commit and delete repeats
// nothing.
package source

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// source reads a table in the order of a column.
type source struct {
	cfg     *config.Endpoint
	spec    *route.Spec
	node    string
	open    func(ctx context.Context) (cursorTable, error)
	connect func() (*sql.DB, error)
	client  io.Closer // nil in SQLite
	// isInteger reports whether the cursor column was an integer when Identify last saw it.
	isInteger *atomic.Bool
	meter     backlogMeter
}

// New implements connectors.Type.NewSource.
func New(keys any, site connectors.Site) (connectors.Source, error) {
	s := &source{cfg: config.Of(keys), spec: site.Spec, node: site.Env.Node, isInteger: new(atomic.Bool)}
	if site.Spec.SharedStorage && !site.IsNested { // a sequence has the node in the name of its stored position
		s.node = ""
	}

	fail := func(err error) (connectors.Source, error) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: %w", site.Spec.Name, s.cfg.Dialect(), err), "")
	}

	if errs := s.cfg.ValidateInput(); len(errs) > 0 {
		return fail(errors.Join(errs...))
	}

	settings, err := s.cfg.TLS.ClientIfGiven(site.Spec.Access)
	if err != nil {
		return fail(err)
	}

	if err := s.connectInput(site, settings); err != nil {
		return fail(err)
	}

	if s.cfg.Query != "" {
		return &querySource{database: s}, nil
	}

	if s.cfg.OrderColumn != "" {
		return newDrainSource(s, site)
	}

	if s.cfg.CursorColumn == "" {
		return &queueSource{s}, nil
	}

	return s, nil
}

// Partitions returns one partition, which keeps the order of the column, unless the table is split.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	if s.cfg.Partitions > 1 {
		return rangePartitions(s.cfg), s.Check(ctx) // no run would report that the table can't be opened
	}

	partition := connectors.Partition{ID: s.cfg.Table, PartSource: s.cfg.Table}
	if s.cfg.Dialect() == dialect.SQLite {
		partition.Node = s.node
	}

	return []connectors.Partition{partition}, nil
}

// openTable connects, and reads what the table looks like.
func (s *source) openTable(ctx context.Context) (cursorTable, error) {
	table, err := s.open(ctx)
	return table, s.wrapOpenError(err)
}

// wrapOpenError is wrapError for errors that may have a class already, but don't name the route yet.
func (s *source) wrapOpenError(err error) error {
	if classified, ok := errors.AsType[*connectors.Error](err); ok {
		return connectors.Permanent(fmt.Errorf("route %s: %s: open %s: %w", s.spec.Name, s.cfg.Dialect(), s.cfg.Table, classified.Err), classified.Hint)
	}

	return s.wrapError("open "+s.cfg.Table, err)
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error { return s.Check(ctx) }

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	table, err := s.openTable(ctx)
	if err == nil {
		table.close()
	}

	return err
}

// Warnings implements connectors.Warner.
func (s *source) Warnings(ctx context.Context) ([]string, error) {
	if s.cfg.CursorColumn == "" {
		return nil, nil
	}

	table, err := s.openTable(ctx)
	if err != nil {
		return nil, err
	}
	defer table.close()

	warnings := s.tableWarnings(table)
	hasNull, err := table.hasNullCursor(ctx)
	if hasNull {
		warnings = append(warnings, nullWarning(s.cfg))
	}

	warnings = lists.Map(warnings, func(warning string) string {
		return "route " + s.spec.Name + ": " + s.cfg.Dialect().String() + ": " + warning
	})
	return warnings, s.wrapError("read "+s.cfg.Table, err)
}

// TableColumns implements connectors.ColumnLister. The input has one table.
func (s *source) TableColumns(ctx context.Context, _ string) ([]string, error) {
	if s.cfg.CursorColumn == "" {
		return nil, nil
	}

	table, err := s.openTable(ctx)
	if err != nil {
		return nil, err
	}
	defer table.close()

	return lists.Map(table.rowsTable().Columns, func(column message.Column) string { return column.Name }), nil
}

func (s *source) tableWarnings(table cursorTable) []string {
	return slices.Concat(table.warnings(), s.rangeWarnings(table.rowsTable()))
}

// errAltered means that a stored position or range no longer fits the table.
var errAltered = errors.New("the table was altered")

// Identify notices a table that was dropped and created again, since its ids start anew.
func (s *source) Identify(ctx context.Context, partition connectors.Partition, recorded string) (string, error) {
	keys, err := s.rangeOf(partition)
	if err != nil {
		return "", err
	}

	if err := s.checkSameRange(keys, recorded); err != nil {
		return "", err
	}

	table, err := s.openTable(ctx)
	if err != nil {
		return "", err
	}
	defer table.close()

	s.isInteger.Store(table.hasIntegerCursor())
	identity := table.identity() + keys.identity()
	if recorded != "" && identity != recorded {
		return "", &connectors.Error{
			Class: connectors.ClassGap, Err: fmt.Errorf("route %s: %s: table %s was created again since it was read: %w", s.spec.Name, s.cfg.Dialect(), s.cfg.Table, connectors.ErrGap),
			Hint: remedy.TableReplaced(s.spec, "table"),
		}
	}

	return identity, nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	last, next, err := decodeRowPosition(claim.Record.Position)
	if err != nil {
		return nil, fmt.Errorf("route %s: %s: %w", s.spec.Name, s.cfg.Dialect(), err)
	}

	keys, err := s.rangeOf(claim.Partition)
	if err != nil {
		return nil, err
	}

	table, err := s.openRange(ctx, keys, claim.Times)
	if err != nil {
		return nil, err
	}

	reader := newCursorReader(s, claim, table, last, next)
	reader.hasNamedNulls = !keys.isFirst() // one range speaks for the table
	return reader, nil
}

// Close implements connectors.Source.
func (s *source) Close() error {
	if s.client == nil {
		return nil
	}

	return s.client.Close()
}

// codeRepeatedColumn is the error of MySQL for a subquery with two columns of one name.
const codeRepeatedColumn = 1060

// wrapError adds the class, the route and the operation to an error.
func (s *source) wrapError(operation string, err error) error {
	if _, ok := errors.AsType[*connectors.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	class, hint := postgres.Classify(err), ""
	err = fmt.Errorf("route %s: %s: %s: %w", s.spec.Name, s.cfg.Dialect(), operation, postgres.ShortenConnectError(err))
	switch {
	case errors.Is(err, errAltered) && s.cfg.Partitions > 1:
		return connectors.Permanent(err, remedy.RangesOutdated(s.spec))
	case errors.Is(err, errAltered):
		return connectors.Permanent(err, "undo the change. Or, "+remedy.PositionUnusable(remedy.Partition{Spec: s.spec}))
	case errors.Is(err, dialect.ErrNoTable), postgres.Code(err) == postgres.CodeUndefinedTable, mysql.Code(err) == mysql.CodeNoSuchTable:
		return connectors.Permanent(err, "create the table, or correct its name")
	case mysql.Code(err) == dialect.CodeNoTableRight, mysql.Code(err) == dialect.CodeNoColumnRight:
		return connectors.Permanent(err, "grant the user its rights on the whole table")
	case mysql.Code(err) == codeRepeatedColumn:
		return connectors.Permanent(err, repeated.Hint)
	case postgres.Code(err) == "42501":
		hint = "grant SELECT on the table"
	case postgres.Code(err) == "28P01", postgres.Code(err) == "28000":
		hint = "check the user and the password in url"
	}

	switch class {
	case postgres.ClassConnection:
		return connectors.Connection(err)
	case postgres.ClassPermanent, postgres.ClassData:
		return connectors.Permanent(err, hint)
	}

	return err
}
