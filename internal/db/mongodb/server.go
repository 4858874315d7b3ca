package mongodb

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Server is what a source and a target have in common.
type Server struct {
	Options db.Options

	mu       sync.Mutex
	database *mongo.Database // nil until the first use
	isClosed bool
}

// CheckURL doesn't ask the DNS, as parsing a mongodb+srv URL would.
func CheckURL(rawURL string) error {
	if _, err := Hosts(rawURL); err != nil {
		return fault.Permanent(err, "")
	}

	return nil
}

// Majority makes reads see only what no failover undoes.
var Majority = options.Database().SetReadConcern(readconcern.Majority())

// Database returns the database of a name, or that of the URL for "".
func (s *Server) Database(name string) (*mongo.Database, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isClosed {
		return nil, context.Canceled
	}

	if s.database == nil {
		config, err := ParseWith(s.Options.URL, Options{TLS: s.Options.TLS, Access: s.Options.Access})
		if err != nil {
			return nil, err
		}

		if config.Collection != "" {
			return nil, fault.Permanent(errors.New("the URL names a collection"), "name only the database, and select collections with --tables")
		}

		client, err := config.Connect()
		if err != nil {
			return nil, err
		}

		s.database = client.Database(config.Database)
	}

	return s.database.Client().Database(cmp.Or(name, s.database.Name()), Majority), nil
}

// cleanupTimeout bounds what is sent after a context has ended.
const cleanupTimeout = time.Second

// CleanUp ends something on the server, whether or not the caller's context has ended.
func CleanUp(end func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_ = end(ctx) // the server forgets it after a while
}

// Close implements db.Source and db.Target.
func (s *Server) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.database != nil && !s.isClosed {
		CleanUp(s.database.Client().Disconnect)
	}

	s.isClosed = true
	return nil
}

// Find returns the database of a name, and its collection or nil.
func (s *Server) Find(ctx context.Context, name db.Name) (*mongo.Database, *Collection, error) {
	database, err := s.Database(name.Schema)
	if err != nil {
		return nil, nil, err
	}

	found, err := FindCollection(ctx, database, name.Table)
	return database, found, err
}
