package harness

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// MongoServer is a mongod that keeps its journal. It is a replica set of one member, which has
// transactions and change streams, unless it was started by StartStandaloneMongo.
type MongoServer struct {
	*Server
	parameters string // of its URLs
	login      string // of its URLs, with the @
}

const (
	replicaSetParameters = "replicaSet=rs0&directConnection=true&heartbeatFrequencyMS=500"
	standaloneParameters = "directConnection=true&heartbeatFrequencyMS=500"
)

var (
	mongoKind           = newMongoKind("mongodb", replicaSetParameters, "--replSet", "rs0")
	standaloneMongoKind = newMongoKind("mongodb-standalone", standaloneParameters)
	securedMongoKind    = newSecuredMongoKind()
)

func newMongoKind(name, parameters string, args ...string) *ServerKind {
	return &ServerKind{
		Name:    name,
		Install: func(t testing.TB) string { return CondaProgram(t, "mongod", "mongodb=8.3.7") },
		Command: func(program string, s *Server) Spec {
			return Spec{
				Path: program,
				Args: append([]string{
					"--bind_ip", "127.0.0.1", "--port", strconv.Itoa(s.Port), "--dbpath", s.Dir, "--nounixsocket", "--wiredTigerCacheSizeGB", "0.25",
					// Linearizable reads wait for the next commit of the journal, 100 ms by default.
					"--journalCommitInterval", "5",
					// For the fail points of tests.
					"--setParameter", "enableTestCommands=1",
					// Tests count queries in the profiler, which by default drops an entry that waits 1 ms for a lock.
					"--setParameter", "internalQueryGlobalProfilingLockDeadlineMs=60000",
					"--setParameter", "diagnosticDataCollectionEnabled=false",
				}, args...),
				Ready: func(ctx context.Context) error { return awaitPrimary(ctx, s.Addr) },
			}
		},
	}
}

// awaitPrimary fails until the server accepts writes. It creates the replica set on the first start.
func awaitPrimary(ctx context.Context, addr string) error {
	client, err := mongo.Connect(options.Client().ApplyURI("mongodb://" + addr + "/?directConnection=true"))
	if err != nil {
		return err
	}

	defer func() { _ = client.Disconnect(context.Background()) }()
	var hello struct {
		IsWritablePrimary bool `bson:"isWritablePrimary"`
		// IsReplicaSet: the server waits for replSetInitiate.
		IsReplicaSet bool `bson:"isreplicaset"`
	}
	admin := client.Database("admin")
	if err := admin.RunCommand(ctx, bson.D{{Key: "hello", Value: 1}}).Decode(&hello); err != nil {
		return err
	}

	if hello.IsReplicaSet {
		members := bson.A{bson.D{{Key: "_id", Value: 0}, {Key: "host", Value: addr}}}
		set := bson.D{{Key: "_id", Value: "rs0"}, {Key: "members", Value: members}}
		if err := admin.RunCommand(ctx, bson.D{{Key: "replSetInitiate", Value: set}}).Err(); err != nil {
			return err
		}
	}

	if !hello.IsWritablePrimary {
		return errors.New("the replica set has no primary")
	}

	return nil
}

// Mongo returns the replica set that the tests of this binary share. Each test uses its own
// database (see NewDatabase). Use StartMongo to kill or freeze one.
func Mongo(t testing.TB) *MongoServer {
	t.Helper()
	return &MongoServer{Server: mongoKind.Shared(t), parameters: replicaSetParameters}
}

// StartMongo starts a replica set that ends with the test. It gets args on its command line.
func StartMongo(t testing.TB, args ...string) *MongoServer {
	t.Helper()
	return &MongoServer{Server: mongoKind.Start(t, args...), parameters: replicaSetParameters}
}

// StartStandaloneMongo is StartMongo for a server without a replica set.
func StartStandaloneMongo(t testing.TB, args ...string) *MongoServer {
	t.Helper()
	return &MongoServer{Server: standaloneMongoKind.Start(t, args...), parameters: standaloneParameters}
}

// URL returns the URL of a database or of database/collection. "" is none.
func (s *MongoServer) URL(path string) string { return s.URLAt(s.Addr, path) }

// URLAt is URL with another address, for example that of a proxy.
func (s *MongoServer) URLAt(addr, path string) string {
	return "mongodb://" + s.login + addr + "/" + path + "?" + s.parameters
}

var mongoDatabases atomic.Int64

// NewDatabase returns a new database. Its client is closed after the test.
func (s *MongoServer) NewDatabase(t testing.TB) *mongo.Database {
	t.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI(s.URL("")))
	if err != nil {
		t.Fatalf("harness: mongodb client: %v", err)
	}

	t.Cleanup(func() { _ = client.Disconnect(context.Background()) })
	return client.Database(fmt.Sprintf("t%d", mongoDatabases.Add(1)))
}
