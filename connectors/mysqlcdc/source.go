package mysqlcdc

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/mysql/binlog"
	"github.com/mqbridge/mqb/route"
)

// source is a connectors.Source. Each run has its own connections.
type source struct {
	config *Config
	spec   *route.Spec
	dial   *dial.Config
	tables tableFilter
}

var (
	_ connectors.Connector  = (*source)(nil)
	_ connectors.Warner     = (*source)(nil)
	_ connectors.Backlogger = (*source)(nil)
)

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	s := &source{config: config.(*Config), spec: site.Spec}
	settings, err := s.config.TLS.ClientIfGiven(site.Spec.Access)
	if err != nil {
		return nil, connectors.Permanent(s.describe("connect", err), "")
	}

	s.dial, err = dial.Parse(s.config.serverURL(), dial.Options{TLS: settings, Access: site.Spec.Access, MaxConns: 4})
	if err != nil {
		return nil, connectors.Permanent(s.describe("connect", err), "")
	}

	s.tables = newTableFilter(s.dial.Database(), s.config.Tables)
	return s, nil
}

// tableFilter has the tables to read by schema. nil means all tables of a schema.
type tableFilter map[string]map[string]bool

func newTableFilter(database string, names []string) tableFilter {
	if len(names) == 0 {
		return tableFilter{database: nil}
	}

	filter := tableFilter{}
	for _, name := range names {
		schema, table, found := strings.Cut(name, ".")
		if !found {
			schema, table = database, name
		}

		if filter[schema] == nil {
			filter[schema] = map[string]bool{}
		}

		filter[schema][table] = true
	}

	return filter
}

// lower returns the filter for a server that ignores the case of names.
func (f tableFilter) lower() tableFilter {
	lowered := tableFilter{}
	for schema, tables := range f {
		var names map[string]bool
		if tables != nil {
			names = map[string]bool{}
		}

		for table := range tables {
			names[strings.ToLower(table)] = true
		}

		lowered[strings.ToLower(schema)] = names
	}

	return lowered
}

func (f tableFilter) has(schema, table []byte) bool {
	tables, ok := f[string(schema)]
	return ok && (tables == nil || tables[string(table)])
}

// lists returns the filter for a position.
func (f tableFilter) lists() map[string][]string {
	lists := make(map[string][]string, len(f))
	for schema, tables := range f {
		lists[schema] = slices.Sorted(maps.Keys(tables))
	}

	return lists
}

// parseFilter is the inverse of lists.
func parseFilter(lists map[string][]string) tableFilter {
	filter := tableFilter{}
	for schema, tables := range lists {
		if filter[schema] = nil; tables != nil {
			filter[schema] = map[string]bool{}
		}

		for _, table := range tables {
			filter[schema][table] = true
		}
	}

	return filter
}

// String returns the tables in a stable order.
func (f tableFilter) String() string {
	return strings.TrimPrefix(fmt.Sprint(map[string]map[string]bool(f)), "map")
}

// Partitions returns one partition: a binary log has one order.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "binlog", PartSource: s.dial.Database()}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	server, err := s.connect(ctx)
	if err != nil {
		return err
	}

	return server.db.Close()
}

// Identify tells MySQL from MariaDB. GTIDs identify the data itself: all servers of a replication
// group have the same ones, and Open compares them.
func (s *source) Identify(ctx context.Context, _ connectors.Partition, recorded string) (string, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return "", err
	}
	defer server.db.Close()

	identity := "mysql"
	if server.isMariaDB {
		identity = "mariadb"
	}

	if recorded != "" && recorded != identity {
		return "", s.gap(fmt.Errorf("the position belongs to a server of %s, and this is %s: %w", recorded, identity, checkpoint.ErrForeign))
	}

	return identity, nil
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	server, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer server.db.Close()

	return server.check(ctx)
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	from, recorded, err := decodePosition(claim.Record.Position)
	if err != nil {
		return nil, s.wrapError("open", err)
	}

	if tables := s.tables.String(); recorded.Changes > 0 && recorded.Tables != tables {
		return nil, connectors.Permanent(s.describe("open", fmt.Errorf("the position is inside transaction %s, of which the tables %s were read", recorded.Inside, recorded.Tables)),
			"restore tables until the route has read this transaction")
	}

	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	if from.backfill.IsCopying() {
		from.number = changes.FirstNumber(claim.Record, from.number)
	}

	reader := newReader(server, claim, from)
	if err := reader.start(ctx, recorded.Reads); err != nil {
		_ = reader.Close()
		return nil, err
	}

	return reader, nil
}

// Close implements connectors.Source. The runs close their connections.
func (s *source) Close() error { return nil }

// Backlogs returns the transactions after each position. Some of them may belong to other tables.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.db.Close()

	end, err := server.present(ctx)
	if err != nil {
		return nil, err
	}

	backlogs := make([]connectors.Backlog, len(from))
	for i, committed := range from {
		backlogs[i].Count = -1
		if at, _, err := decodePosition(committed.Position); err == nil && at.number > 0 {
			backlogs[i].Count = max(0, end.count()-at.history.count())
		}
	}

	return backlogs, nil
}

// serverID identifies the reader of a route. Real servers usually have small ids.
func (s *source) serverID(claim connectors.Claim) uint32 {
	if s.config.ServerID > 0 {
		return uint32(s.config.ServerID)
	}

	return uint32(xxh3.HashString(claim.RouteUID+"/"+claim.Route)) | 1<<31
}

func (s *source) describe(operation string, err error) error {
	return fmt.Errorf("route %s: mysql_cdc: %s: %w", s.spec.Name, operation, err)
}

// gap says what to do about lost changes.
func (s *source) gap(err error) error { return s.gapOr(err, "") }

// gapOr is gap with another remedy at the start of the hint.
func (s *source) gapOr(err error, remedy string) error {
	hint := "to continue with the changes from now on, run mqbctl checkpoint reset " + s.spec.Name + "; the output lacks those in between"
	if s.config.Consume != "capture_new" {
		hint = "to copy all tables again, empty the output and run mqbctl checkpoint reset " + s.spec.Name
	}

	return &connectors.Error{Class: connectors.Classify(err), Err: s.describe("read the binary log", err), Hint: remedy + hint}
}

const (
	codeAccessDenied = 1045
	codeTableDenied  = 1142
	codeReadBinlog   = 1236 // the server can't send the binary log
)

// remedies are hints for errors of the server.
var remedies = map[uint16]string{
	codeAccessDenied: "check the user and the password in url, and GRANT REPLICATION SLAVE ON *.* to the user",
	1044:             "GRANT SELECT on the database to the user, and LOCK TABLES for the first copy",
	1049:             "create the database, or correct url",
	codeTableDenied:  "GRANT SELECT on the tables to the user",
	1143:             "GRANT SELECT on all columns of the tables to the user",
	1227:             "GRANT REPLICATION SLAVE ON *.* to the user",
}

// wrapError adds the operation, the class and a hint to an error.
func (s *source) wrapError(operation string, err error) error {
	if _, ok := errors.AsType[*connectors.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	code := max(dial.Code(err), dial.ReplicationCode(err))
	described := s.describe(operation, err)
	switch {
	case code == codeReadBinlog:
		return s.explainRefusal(err)
	case remedies[code] != "":
		return connectors.Permanent(described, remedies[code])
	case dial.IsReplicationLost(err):
		return connectors.Connection(described)
	}

	return &connectors.Error{Class: connectors.Classify(err), Err: described}
}

// explainRefusal tells why the server doesn't send its binary log.
func (s *source) explainRefusal(err error) error {
	said := err.Error()
	switch {
	case strings.Contains(said, "same server_"):
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, s.describe("read the binary log", fmt.Errorf("%w (if no other run of this route has taken over, set another server_id)", err)))
	case strings.Contains(said, "max_allowed_packet"):
		return connectors.Permanent(s.describe("read the binary log", err), "raise max_allowed_packet of the server")
	case strings.Contains(said, "purged"):
		return s.gap(fmt.Errorf("the server has deleted changes that were not read yet; it keeps its binary logs for too short a time: %w", connectors.ErrGap))
	}

	return s.gap(fmt.Errorf("%w: %w", err, connectors.ErrGap))
}

// server is a connection for statements.
type server struct {
	*source
	db        *sql.DB
	isMariaDB bool
	settings  map[string]string
	// tables are those of source, in the spelling that the server compares.
	tables      tableFilter
	ignoresCase bool

	charsets   map[string]*binlog.Charset
	collations map[uint64]string // names of their character sets, once they are needed
}

func (s *source) connect(ctx context.Context) (*server, error) {
	db, err := s.dial.WithAllRows().Pool()
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	server := &server{source: s, db: db, tables: s.tables, charsets: map[string]*binlog.Charset{}}
	if err := server.readSettings(ctx); err != nil {
		_ = db.Close()
		return nil, s.wrapError("connect", err)
	}

	return server, nil
}
