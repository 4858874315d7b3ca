package mysqlcdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/lagtrail"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

// source is a connectors.Source. Each run has its own connections.
type source struct {
	capture.Reporter
	config *Config
	spec   *route.Spec
	dial   *dial.Config
	tables tableFilter
	trails lagtrail.Set[int64] // of Backlogs
	packer viewPacker
}

var (
	_ connectors.Connector  = (*source)(nil)
	_ connectors.Splitter   = (*source)(nil)
	_ connectors.Warner     = (*source)(nil)
	_ connectors.Backlogger = (*source)(nil)
)

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	s := &source{config: config.(*Config), spec: site.Spec}
	s.Reporter = newReporter(s.spec)
	settings, err := s.config.TLS.ClientIfGiven(site.Spec.Access)
	if err != nil {
		return nil, connectors.Permanent(s.Describe("connect", err), "")
	}

	s.dial, err = dial.Parse(s.config.serverURL(), dial.Options{TLS: settings, Access: site.Spec.Access, MaxConns: 4})
	if err != nil {
		return nil, connectors.Permanent(s.Describe("connect", err), "")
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

// Partitions returns one partition, since a binary log has one order, unless a snapshot is split.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	if s.config.Partitions > 1 {
		return s.split().Partitions(), nil
	}

	return []connectors.Partition{{ID: "binlog", PartSource: s.dial.Database()}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	server, err := s.connect(ctx)
	if err != nil {
		return err
	}

	return server.conn.DB.Close()
}

// Identify tells MySQL from MariaDB. GTIDs identify the data itself: all servers of a replication
// group have the same ones, and Open compares them.
func (s *source) Identify(ctx context.Context, partition connectors.Partition, recorded string) (string, error) {
	ranges, err := s.split().Identify(partition, recorded)
	if err != nil {
		return "", err
	}

	server, err := s.connect(ctx)
	if err != nil {
		return "", err
	}
	defer server.conn.DB.Close()

	identity := "mysql"
	if server.conn.IsMariaDB {
		identity = "mariadb"
	}

	identity += ranges
	if recorded != "" && recorded != identity {
		return "", s.GapWithHint(fmt.Errorf("the position belongs to a server of %s, and this is %s: %w", recorded, identity, checkpoint.ErrForeign),
			"correct url if it is wrong. Otherwise, "+s.GapHint)
	}

	return identity, nil
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	server, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer server.conn.DB.Close()

	return server.check(ctx)
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	from, recorded, err := decodePosition(claim.Record.Position)
	if err != nil {
		return nil, s.WrapError("open", err)
	}

	share, err := s.split().ShareOf(claim.Partition)
	if err != nil {
		return nil, err
	}

	if tables := s.tables.String(); recorded.Changes > 0 && recorded.Tables != tables {
		return nil, connectors.Permanent(s.Describe("open", fmt.Errorf("the position is inside transaction %s, of which the tables %s were read", recorded.Inside, recorded.Tables)),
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
	reader.share = share
	if err := reader.start(ctx, recorded.Reads); err != nil {
		_ = reader.Close()
		return nil, err
	}

	return reader, nil
}

// Close implements connectors.Source. The runs close their connections.
func (s *source) Close() error { return nil }

// Backlogs returns the transactions after each position. Some of them may belong to other tables.
// The time is an estimate.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.conn.DB.Close()

	end, err := server.conn.Present(ctx)
	if err != nil {
		return nil, err
	}

	backlogs := make([]connectors.Backlog, len(from))
	for i, committed := range from {
		backlogs[i].Count = -1
		if at, _, err := decodePosition(committed.Position); err == nil && at.number > 0 {
			backlogs[i].Count = max(0, end.Count()-at.history.Count())
			backlogs[i].Since = lagtrail.SinceOffset(&s.trails, committed.Partition.ID, at.history.Count(), end.Count())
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

func newReporter(spec *route.Spec) capture.Reporter {
	return capture.Reporter{
		Prefix: "route " + spec.Name + ": MySQL", GapHint: remedy.ChangesLost(spec), RivalHint: "if no other run of this route has taken over, set another server_id",
	}
}

// server is a connection for statements.
type server struct {
	*source
	conn *capture.Server
	// tables are those of source, in the spelling that the server compares.
	tables tableFilter
}

func (s *source) connect(ctx context.Context) (*server, error) {
	connected, err := capture.Connect(ctx, s.dial, s.Reporter)
	if err != nil {
		return nil, err
	}

	server := &server{source: s, conn: connected, tables: s.tables}
	if server.conn.IgnoresCase {
		server.tables = s.tables.lower()
	}

	if err := server.checkVersion(); err != nil {
		_ = server.conn.DB.Close()
		return nil, err
	}

	return server, nil
}
