package harness

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
)

// MongoTrio is a replica set of three members, whose primary can lose its majority. It then still answers as the primary,
// with the data that it had. Only Depose causes an election.
type MongoTrio struct {
	members [3]trioMember
	primary int
}

type trioMember struct {
	server *Server
	// proxy has the address by which the set knows the member.
	proxy *Proxy
	admin *mongo.Database
}

// trioPatience bounds each change of a MongoTrio on a busy machine.
const trioPatience = 2 * time.Minute

// mongoMemberKind waits for its replica set.
var mongoMemberKind = &ServerKind{
	Name: "mongodb-member", Install: mongoKind.Install,
	Command: func(program string, s *Server) Spec {
		spec := mongoKind.Command(program, s)
		spec.Ready = nil
		return spec
	},
}

// StartMongoTrio starts three members for one test. They know of no replica set until Initiate.
func StartMongoTrio(t testing.TB) *MongoTrio {
	t.Helper()
	trio := &MongoTrio{}
	for i := range trio.members {
		server := mongoMemberKind.Start(t, "--oplogSize", "64", "--setParameter", "createRollbackDataFiles=false")
		direct := &MongoServer{Server: server, parameters: standaloneParameters}
		trio.members[i] = trioMember{server, NewProxy(t, server.Addr), direct.NewDatabase(t).Client().Database("admin")}
	}

	return trio
}

// Initiate forms the replica set, and waits for its primary.
func (m *MongoTrio) Initiate(t testing.TB) {
	t.Helper()
	var members bson.A
	for i, member := range m.members {
		members = append(members, bson.M{"_id": i, "host": member.proxy.Addr})
	}

	// A primary steps down once it has missed its majority for the election timeout.
	settings := bson.M{"electionTimeoutMillis": time.Hour.Milliseconds(), "heartbeatIntervalMillis": 200, "catchUpTimeoutMillis": 0, "chainingAllowed": false}
	Eventually(t, trioPatience, func() error {
		return m.members[m.primary].run(t.Context(), "replSetInitiate", bson.M{"_id": "rs0", "members": members, "settings": settings})
	})

	m.elect(t, m.primary)
	m.awaitCopies(t, len(m.members))
}

// URL returns the URL of a database that names all members.
func (m *MongoTrio) URL(database string) string {
	var hosts []string
	for _, member := range m.members {
		hosts = append(hosts, member.proxy.Addr)
	}

	return "mongodb://" + strings.Join(hosts, ",") + "/" + database + "?replicaSet=rs0&heartbeatFrequencyMS=500"
}

// URLAt returns the URL of a database whose client asks only the server at one address.
func (m *MongoTrio) URLAt(addr, database string) string {
	return "mongodb://" + addr + "/" + database + "?" + replicaSetParameters
}

// Primary returns the address of the member that was elected last.
func (m *MongoTrio) Primary() string { return m.members[m.primary].proxy.Addr }

// Database returns a database of the member that was elected last.
func (m *MongoTrio) Database(name string) *mongo.Database {
	return m.members[m.primary].admin.Client().Database(name)
}

// Depose cuts the primary off from the other members, which elect a successor. Clients still reach both.
// It returns the address of the deposed one.
func (m *MongoTrio) Depose(t testing.TB) (deposed string) {
	t.Helper()
	old := m.members[m.primary]

	// With enableTestCommands, a member opens each connection with its own host and port, in the field hostInfo.
	isFromMember := func(opening []byte) bool { return bytes.Contains(opening, []byte("hostInfo\x00")) }
	for _, member := range m.members {
		member.proxy.CutIf(func(opening []byte) bool {
			return isFromMember(opening) && (member == old || bytes.Contains(opening, fmt.Appendf(nil, ":%d\x00", old.server.Port)))
		})
	}

	m.elect(t, (m.primary+1)%len(m.members), (m.primary+2)%len(m.members))
	m.awaitCopies(t, 2)
	if !old.isPrimary(t.Context()) {
		t.Fatal("harness: the deposed primary has stepped down")
	}

	return old.proxy.Addr
}

// Rejoin follows Depose. It waits until the deposed member has rolled its own writes back, and follows its successor.
func (m *MongoTrio) Rejoin(t testing.TB) {
	t.Helper()
	for _, member := range m.members {
		member.proxy.Heal()
	}

	m.awaitCopies(t, len(m.members))
}

// elect makes one of the candidates the primary. A member gets no vote from one that has more of the log.
func (m *MongoTrio) elect(t testing.TB, candidates ...int) {
	t.Helper()
	Eventually(t, trioPatience, func() (err error) {
		for _, m.primary = range candidates {
			if err = m.members[m.primary].run(t.Context(), "replSetStepUp", 1); err == nil {
				break
			}
		}

		return err
	})
}

// awaitCopies waits until so many members confirm a write.
func (m *MongoTrio) awaitCopies(t testing.TB, count int) {
	t.Helper()
	Eventually(t, trioPatience, func() error {
		return m.Database("harness").RunCommand(t.Context(), bson.D{
			{Key: "insert", Value: "writes"}, {Key: "documents", Value: bson.A{bson.M{}}}, {Key: "writeConcern", Value: bson.M{"w": count, "wtimeout": 2000}},
		}).Err()
	})
}

func (m trioMember) run(ctx context.Context, command string, argument any) error {
	return m.admin.RunCommand(ctx, bson.D{{Key: command, Value: argument}}).Err()
}

func (m trioMember) isPrimary(ctx context.Context) bool {
	hello, _ := m.admin.RunCommand(ctx, bson.D{{Key: "hello", Value: 1}}).Raw()
	isPrimary, _ := hello.Lookup("isWritablePrimary").BooleanOK()
	return isPrimary
}
