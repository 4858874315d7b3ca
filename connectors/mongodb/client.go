package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for the answer to a small command.
	answerTimeout = 10 * time.Second
	// writeTimeout is how long we wait until many documents are written.
	writeTimeout = time.Minute
)

// client is what a source and a sink have in common: their configuration, and the
// connections for all runs of the route on this node.
type client struct {
	config *Config
	spec   *route.Spec

	mu     sync.Mutex
	dial   *dial.Config
	conn   *mongo.Client
	closed bool
}

// connect returns the collection. The driver connects in the background.
func (c *client) connect() (*mongo.Collection, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, c.wrapError("connect", context.Canceled)
	}

	if c.conn == nil {
		if err := c.open(); err != nil {
			return nil, err
		}
	}

	return c.conn.Database(c.config.Database).Collection(c.collectionName()), nil
}

// readsMajority follows connect.
func (c *client) readsMajority() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dial.ReadsMajority()
}

func (c *client) collectionName() string { return cmp.Or(c.config.Collection, c.spec.Name) }

func (c *client) open() error {
	settings, err := c.config.TLS.ClientIfGiven(c.spec.Access)
	if err != nil {
		return c.wrapError("connect", err)
	}

	config, err := dial.ParseWith(c.config.URL, dial.Options{
		Database: c.config.Database, Username: c.config.Username, Password: c.config.Password, Access: c.spec.Access, TLS: settings,
	})
	if err != nil {
		return c.wrapError("connect", err)
	}

	conn, err := config.Connect()
	if err != nil {
		return c.wrapError("connect", err)
	}

	c.dial, c.conn = config, conn
	return nil
}

var errTooOld = errors.New("mqb needs MongoDB " + topology.MinSupportedMongoDBVersion + " or later, but the server is older")

// check waits for an answer of the server, which also checks the password.
func (c *client) check(ctx context.Context) (*mongo.Collection, error) {
	coll, err := c.connect()
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if err := coll.Database().RunCommand(ctx, bson.D{{Key: "ping", Value: 1}}).Err(); err != nil {
		// The driver's error has no type.
		if strings.Contains(err.Error(), "the Go driver requires at least") {
			err = connectors.Permanent(errTooOld, "upgrade the server")
		}

		return nil, c.wrapError("connect", err)
	}

	return coll, nil
}

// Close implements connectors.Source and connectors.Sink.
func (c *client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	if c.conn == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	err := c.conn.Disconnect(ctx)
	c.conn = nil
	return err
}

// Codes of the server's errors.
const (
	codeIllegalOperation    = 20
	codeNamespaceExists     = 48
	codeImmutableField      = 66
	codeIndexDiffers        = 85
	codeIndexNameTaken      = 86
	codeConversionFailure   = 241
	codeTransactionExpired  = 290
	codeTransactionTooLarge = 388
)

// remedies say what to do about an error.
var remedies = map[int]string{
	dial.CodeUnauthorized:   "give the user the role readWrite on the database, or the rights in docs/reference/generated/connectors/mongodb.md",
	dial.CodeAuthentication: "check the user, the password, and authSource in url",
	codeIllegalOperation:    "the server is no member of a replica set; remove replicaSet from url",
	codeIndexDiffers:        "drop the index on created_at, or set ttl_seconds as before",
	codeIndexNameTaken:      "drop the index on created_at, or set ttl_seconds as before",
}

// wrapError says where an error happened, and what to do. The route keeps retrying, so it recovers
// once the problem is fixed on the server.
func (c *client) wrapError(operation string, err error) error {
	err = fmt.Errorf("route %s: mongodb: %s: %w", c.spec.Name, operation, err)
	if errors.Is(err, context.Canceled) || connectors.Classify(err) != connectors.ClassRetryable {
		return err
	}

	if server, ok := errors.AsType[mongo.ServerError](err); ok {
		for code, hint := range remedies {
			if server.HasErrorCode(code) {
				return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: hint}
			}
		}
	}

	return connectors.Connection(err)
}
