// Package mongodb is the source and the target of a sync from MongoDB into MongoDB.
//
// A collection is a table with the columns _id and document. Both are raw BSON, so every type and the order
// of fields survive. An update carries the document as it is when the change is read, which may be later than
// the change. So the target converges, but may pass through states that the source never had.
package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/fault"
)

// server is what a source and a target have in common.
type server struct {
	options db.Options

	mu       sync.Mutex
	database *mongo.Database // nil until the first use
	isClosed bool
}

// checkURL doesn't ask the DNS, as parsing a mongodb+srv URL would.
func checkURL(rawURL string) error {
	if _, err := dial.Hosts(rawURL); err != nil {
		return fault.Permanent(err, "")
	}

	return nil
}

// majority makes reads see only what no failover undoes.
var majority = options.Database().SetReadConcern(readconcern.Majority())

// connect returns the database of a name, or that of the URL for "".
func (s *server) connect(name string) (*mongo.Database, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isClosed {
		return nil, context.Canceled
	}

	if s.database == nil {
		config, err := dial.ParseWith(s.options.URL, dial.Options{TLS: s.options.TLS, Access: s.options.Access})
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

	return s.database.Client().Database(cmp.Or(name, s.database.Name()), majority), nil
}

// cleanupTimeout bounds what is sent after a context has ended.
const cleanupTimeout = time.Second

func cleanUp(end func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_ = end(ctx) // the server forgets it after a while
}

// Close implements db.Source and db.Target.
func (s *server) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.database != nil && !s.isClosed {
		cleanUp(s.database.Client().Disconnect)
	}

	s.isClosed = true
	return nil
}

// Codes of the server's errors.
const (
	codeUnauthorized   = 13
	codeAuthentication = 18
	codeNoNamespace    = 26
	codeNoIndex        = 27
	codeInvalid        = 121
	codeNotReplicated  = 123
	codeStreamFatal    = 280
	codeHistoryLost    = 286
	codeDuplicateKey   = 11000
)

func hasCode(err error, codes ...int) bool {
	reported, ok := errors.AsType[mongo.ServerError](err)
	return ok && slices.ContainsFunc(codes, reported.HasErrorCode)
}

// wrapError says where an error happened, and gives it a class. It returns nil for nil.
func wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}

	err = fmt.Errorf("mongodb: %s: %w", operation, err)
	switch {
	case fault.Classify(err) != fault.ClassRetryable:
		return err
	case hasCode(err, codeHistoryLost, codeStreamFatal):
		return fmt.Errorf("%w: the oplog no longer has the changes after the position: %v", fault.ErrGap, err)
	case hasCode(err, codeDuplicateKey):
		return fault.Permanent(err, "drop the unique index in the target; mqbctl sync finish creates those of the source")
	case hasCode(err, codeInvalid):
		return fault.Permanent(err, "remove the validator in the target; mqbctl sync finish sets that of the source")
	case hasCode(err, codeUnauthorized):
		return &fault.Error{Class: fault.ClassRetryable, Err: err, Hint: "give the user the role read in the source, and readWrite in the target"}
	case hasCode(err, codeAuthentication):
		return &fault.Error{Class: fault.ClassRetryable, Err: err, Hint: "check the user, the password, and authSource in the URL"}
	}

	return fault.Connection(err)
}

// hello is what a server says about itself.
type hello struct {
	SetName string `bson:"setName"`
	// Kind is isdbgrid for the router of a sharded cluster.
	Kind        string `bson:"msg"`
	WireVersion int    `bson:"maxWireVersion"`
	// Time is that of the last write.
	Time bson.Timestamp `bson:"operationTime"`
}

func askServer(ctx context.Context, db *mongo.Database) (answer hello, err error) {
	err = db.RunCommand(ctx, bson.D{{Key: "hello", Value: 1}}).Decode(&answer)
	return answer, err
}
