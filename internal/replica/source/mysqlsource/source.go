// Package mysqlsource is MySQL or MariaDB as the source of a sync: its checks, snapshots and stream, and its part in a
// finish. It reads the server through package capture, and creates nothing there.
package mysqlsource

import (
	"context"
	"log/slog"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

var report = capture.Reporter{
	Prefix:    "source",
	RivalHint: "another run of this sync has taken over",
}

type source struct {
	options db.Options
	config  *dial.Config
	log     *slog.Logger

	mu     sync.Mutex
	server *server
	// reported has all tables that Tables has returned, with false if they are gone. DROP DATABASE doesn't name them.
	reported map[binlog.Name]bool
	// read is the latest transaction that a stream or a copy has read. The pool may connect to another server at any time.
	read binlog.Mark

	tail capture.Tail
}

var _ db.Finisher = (*source)(nil)

// server is a source that has connected.
type server struct {
	*capture.Server
	// selection and database are in the spelling that the server compares.
	selection db.Selection
	database  string
	// isFull means that the target gets the whole schema.
	isFull bool
}

// NewSource returns the source for a mysql:// or mariadb:// URL. It doesn't connect.
func NewSource(options db.Options) (db.Source, error) {
	config, err := dial.Parse(options.URL, dial.Options{TLS: options.TLS, Access: options.Access})
	if err != nil {
		return nil, fault.Permanent(report.Describe("connect", err), "")
	}

	s := &source{options: options, config: config.WithQuotedNames(), log: options.Log, reported: map[binlog.Name]bool{}}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}

	return s, nil
}

func (s *source) connect(ctx context.Context) (*server, error) {
	s.mu.Lock()
	known := s.server
	s.mu.Unlock()
	if known != nil {
		return known, nil
	}

	// Without the lock, so that a server that doesn't answer holds up no caller beyond its own ctx.
	connected, err := capture.Connect(ctx, s.config, report)
	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil {
		return s.server, connected.DB.Close()
	}

	s.server = &server{Server: connected, selection: s.options.Selection, database: connected.Fold(binlog.Name{Schema: s.config.Database()}).Schema}
	s.server.isFull = s.options.Choices.IsFull()
	if connected.IgnoresCase {
		s.server.selection = lowerSelection(s.options.Selection)
	}

	return s.server, nil
}

// Identify tells only MySQL from MariaDB. GTIDs identify the data itself, and Follow compares them.
func (s *source) Identify(ctx context.Context) (identity, defaultSchema string, err error) {
	server, err := s.connect(ctx)
	if err != nil {
		return "", "", err
	}

	return flavor(server.IsMariaDB) + "/" + server.database, server.database, nil
}

// Capture has nothing to do, since the log has all tables.
func (*source) Capture(context.Context, string, []*db.Table) error { return nil }

// Release has nothing to do.
func (*source) Release(context.Context, string) error { return nil }

// Start returns the end of the log. The server keeps its log by age, and not for a reader.
func (s *source) Start(ctx context.Context, _ string) (db.Position, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return "", err
	}

	present, err := server.Present(ctx)
	if err != nil {
		return "", err
	}

	return db.Position(appendHistory(nil, present)), nil
}

func (s *source) Now(ctx context.Context) (db.Position, error) {
	end, err := s.Start(ctx, "")
	if err != nil {
		return "", err
	}

	return end + " " + goalNote, nil
}

func (s *source) Close() error {
	s.tail.Close()

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		return nil
	}

	return s.server.DB.Close()
}
