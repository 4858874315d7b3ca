// Package mongodb has the clients, the catalog and the errors of MongoDB, for stores, connectors and syncs. It parses URLs
// that name a database and a collection, and makes acknowledged writes durable.
package mongodb

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/mqbridge/mqb/internal/security/access"
)

// Config is a parsed URL,
// mongodb://[user:password@]host[,host…]/db[/collection][?options], or the same with
// mongodb+srv. It is immutable and safe for concurrent use.
type Config struct {
	Database string
	// Collection is "" if the URL names none.
	Collection string

	hosts  string
	client *options.ClientOptions
}

// Timeouts for selecting a server and for connecting. Options in the URL override them.
const (
	selectionTimeout = 5 * time.Second
	connectTimeout   = 5 * time.Second
)

// Options are settings that are configured outside the URL.
type Options struct {
	// Database replaces that of the URL, which then only authenticates.
	Database string
	// Username and Password replace those of the URL.
	Username, Password string
	TLS                *tls.Config
	// Access may be nil.
	Access *access.Rules
}

// Parse reads a URL. rules may be nil. Errors never contain the password (invariant
// 11).
func Parse(rawURL string, rules *access.Rules) (*Config, error) {
	return ParseWith(rawURL, Options{Access: rules})
}

// address is a URL in parts. net/url supports only one host.
type address struct{ scheme, user, hosts, database, collection, query string }

func splitURL(rawURL string) (a address, err error) {
	scheme, rest, found := strings.Cut(rawURL, "://")
	if !found || scheme != "mongodb" && scheme != "mongodb+srv" {
		return a, errors.New("mongodb: not a mongodb:// URL")
	}

	// User and password are percent-encoded, so the first slash ends the list of hosts.
	rest, query, _ := strings.Cut(rest, "?")
	authority, path, _ := strings.Cut(rest, "/")
	at := strings.LastIndexByte(authority, '@')
	a = address{scheme: scheme, user: authority[:max(at, 0)], hosts: authority[at+1:], query: query}
	a.database, a.collection, _ = strings.Cut(path, "/")
	if a.hosts == "" || strings.Contains(a.collection, "/") {
		return a, errShape
	}

	// Sort the hosts, since their order has no meaning.
	hosts := strings.Split(a.hosts, ",")
	slices.Sort(hosts)
	a.hosts = strings.Join(hosts, ",")
	return a, nil
}

var errShape = errors.New("mongodb: the URL must be mongodb://host/database or mongodb://host/database/collection")

// Hosts returns the hosts of a URL, sorted and without secrets. It doesn't connect, unlike
// Parse, which asks the DNS about a mongodb+srv URL.
func Hosts(rawURL string) (string, error) {
	a, err := splitURL(rawURL)
	return a.hosts, err
}

// NamesReplicaSet reports whether the client refuses all servers but members of a replica
// set, or routers of a cluster. Both have transactions.
func NamesReplicaSet(rawURL string) bool {
	a, err := splitURL(rawURL)
	if err != nil {
		return false
	}

	parameters, _ := url.ParseQuery(a.query)
	for name, values := range parameters {
		if strings.EqualFold(name, "replicaSet") && values[0] != "" {
			return true
		}
	}

	return a.scheme == "mongodb+srv"
}

// ParseWith is Parse with options.
func ParseWith(rawURL string, o Options) (*Config, error) {
	a, err := splitURL(rawURL)
	if err != nil {
		return nil, err
	}

	c := &Config{hosts: a.hosts}
	var errDB, errColl error
	c.Database, errDB = url.PathUnescape(a.database)
	c.Collection, errColl = url.PathUnescape(a.collection)
	if errDB != nil || errColl != nil {
		return nil, errShape
	}

	c.Database = cmp.Or(o.Database, c.Database)
	if c.Database == "" {
		return nil, fmt.Errorf("mongodb: the URL for %s names no database", c.hosts)
	}

	if o.Username != "" {
		a.user = url.UserPassword(o.Username, o.Password).String()
	}

	plain := a.scheme + "://"
	if a.user != "" {
		plain += a.user + "@"
	}

	plain += a.hosts + "/" + a.database
	if a.query != "" {
		plain += "?" + a.query
	}

	// The driver reads files while it parses.
	rules := o.Access
	if err := rules.CheckURL(rawURL); err != nil {
		return nil, fmt.Errorf("mongodb: URL for %s: %w", c.hosts, err)
	}

	c.client = options.Client().SetAppName("mqb").
		SetServerSelectionTimeout(selectionTimeout).SetConnectTimeout(connectTimeout).
		ApplyURI(plain)
	if err := c.client.Validate(); err != nil {
		if a.user != "" || strings.Contains(strings.ToLower(a.query), "password") {
			// The driver's error would quote the password.
			return nil, fmt.Errorf("mongodb: the URL for %s is malformed (check that user and password are percent-encoded)", c.hosts)
		}

		return nil, fmt.Errorf("mongodb: URL for %s: %w", c.hosts, err)
	}

	if auth := c.client.Auth; rules != nil && auth != nil && (auth.AuthMechanism == "MONGODB-OIDC" || auth.AuthMechanism == "MONGODB-AWS" && auth.Username == "") {
		return nil, fmt.Errorf("mongodb: URL for %s: the node's own identity is not sent to servers that a route names (use a user and a password)", c.hosts)
	}

	if o.TLS != nil {
		c.client.SetTLSConfig(o.TLS)
	}

	if rules != nil {
		c.client.SetDialer(&access.Dialer{Dialer: net.Dialer{Timeout: connectTimeout}, Rules: rules})
	}

	// Whatever the URL says, a majority must acknowledge writes, so that no failover
	// undoes them, and reads must see them.
	c.client.SetWriteConcern(&writeconcern.WriteConcern{W: writeconcern.WCMajority, Journal: new(true)})
	c.client.SetReadPreference(readpref.Primary())
	return c, nil
}

// ReadsMajority reports whether the URL asks for reads that no failover undoes. The driver doesn't add that to raw commands.
func (c *Config) ReadsMajority() bool {
	concern := c.client.ReadConcern
	return concern != nil && concern.Level != "" && concern.Level != "local" && concern.Level != "available"
}

// Address returns hosts and database without secrets, for example
// "mongodb://host:27017/db".
func (c *Config) Address() string { return "mongodb://" + c.hosts + "/" + c.Database }

// Connect returns a client that connects in the background. The caller disconnects it.
func (c *Config) Connect() (*mongo.Client, error) {
	client, err := mongo.Connect(c.client)
	if err != nil {
		return nil, fmt.Errorf("mongodb: connect to %s: %w", c.Address(), err)
	}

	return client, nil
}

// codeCommandNotFound is the server's error code for an unknown command.
const codeCommandNotFound = 59

// Hello is what a server says about itself.
type Hello struct {
	SetName string `bson:"setName"`
	// AwaitsSet means that a member doesn't know its replica set, for example while it starts.
	AwaitsSet bool `bson:"isreplicaset"`
	// Kind is isdbgrid for the router of a sharded cluster.
	Kind        string `bson:"msg"`
	WireVersion int    `bson:"maxWireVersion"`
	// Time is that of the last write.
	Time      bson.Timestamp `bson:"operationTime"`
	LocalTime time.Time      `bson:"localTime"`

	Hosts       []string `bson:"hosts"`
	IsSecondary bool     `bson:"secondary"`
	Topology    struct {
		Process bson.ObjectID `bson:"processId"`
	} `bson:"topologyVersion"`
	Tags map[string]string `bson:"tags"`
}

// IsAtlas reports whether the server has the tags that Atlas gives to each of its nodes.
func (h Hello) IsAtlas() bool { return h.Tags["nodeType"] != "" && h.Tags["provider"] != "" }

// AskServer returns what the primary says about itself.
func AskServer(ctx context.Context, client *mongo.Client) (answer Hello, err error) {
	admin := client.Database("admin")
	err = admin.RunCommand(ctx, bson.D{{Key: "hello", Value: 1}}).Decode(&answer)
	if HasCode(err, codeCommandNotFound) {
		err = admin.RunCommand(ctx, bson.D{{Key: "isMaster", Value: 1}}).Decode(&answer)
	}

	return answer, err
}

// IsReplicated reports whether the server is a member of a replica set or a router.
// Only those support read concerns above "local".
func IsReplicated(ctx context.Context, client *mongo.Client) (bool, error) {
	answer, err := AskServer(ctx, client)
	return answer.SetName != "" || answer.AwaitsSet || answer.Kind == "isdbgrid", err
}

// ClockOffset returns how far the server's clock is ahead of ours.
func ClockOffset(ctx context.Context, client *mongo.Client) (time.Duration, error) {
	asked := time.Now()
	answer, err := AskServer(ctx, client)
	if err != nil || answer.LocalTime.IsZero() {
		return 0, err
	}

	return answer.LocalTime.Sub(asked), nil
}
