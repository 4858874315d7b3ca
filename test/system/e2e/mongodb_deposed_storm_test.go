//go:build servers && soak

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// mongoStorm copies growing files, whose rows have the ids from 1. Two routes write to collections, and two keep only
// their positions in MongoDB. One of each names all members. The other has a single address, which may lead to any member.
type mongoStorm struct {
	t     *testing.T
	nodes *fleet.Fleet
	trio  *harness.MongoTrio
	front *harness.Proxy

	dir   string
	files []string
	sent  int
}

var mongoStormDatabases = []string{"members", "front"}

// Hazard: a primary without its majority answers with old positions, and takes writes that it rolls back later.
// MQB_STORM_RELEASE is a commit whose programs run instead.
func TestHandOffsBesideADeposedMongoDBPrimaryLoseAndDoubleNothing(t *testing.T) {
	nodes := fleettest.New(t, fleettest.Hooks)
	if commit := os.Getenv("MQB_STORM_RELEASE"); commit != "" {
		nodes.Bin = harness.BuildRelease(t, commit)
	}

	nodes.TTL = 15 * time.Second
	storm := &mongoStorm{t: t, nodes: nodes, trio: harness.StartMongoTrio(t), dir: t.TempDir()}
	storm.trio.Initiate(t)
	storm.front = harness.NewProxy(t, storm.trio.Primary())
	fleettest.Start(t, nodes, "n1")
	storm.start()

	for _, name := range []string{"n2", "n3"} {
		storm.round("join "+name, func() {
			fleettest.Must(t, nodes.Start(name))
			storm.awaitShare(name)
		})
	}

	for _, name := range []string{"n1", "n3"} {
		storm.round("drain "+name, func() {
			storm.ctl("drain", name)
			storm.await(name+" is empty", func(leases fleet.Leases) bool { return leases.Count("", name) == 0 })
		})
		storm.round("undrain "+name, func() {
			storm.ctl("undrain", name)
			storm.awaitShare(name)
		})
	}

	storm.round("kill n2", func() {
		nodes.Kill("n2")
		fleettest.Must(t, nodes.Start("n2"))
		storm.awaitShare("n2")
	})

	storm.send()
	storm.awaitCopies()
	t.Logf("%d rows of %d files are once in each output", storm.sent, len(storm.files))

	for _, name := range stormNodes {
		for line := range strings.Lines(nodes.Log(name)) {
			if strings.Contains(line, "checkpoint reset") || strings.Contains(line, "record went back") {
				t.Fatalf("%s advises to repair what is intact: %s", name, line)
			}
		}
	}
}

func (s *mongoStorm) start() {
	for range 4 {
		s.addFile()
	}

	routes := "routes:\n"
	for i, url := range []string{s.trio.URL("members"), s.trio.URLAt(s.front.Addr, "front")} {
		name := mongoStormDatabases[i]
		routes += fmt.Sprintf(`  documents-%[1]s:
    input: {file: {path: %[2]q, format: csv}}
    output: {mongodb: {url: %[3]q, database: %[1]s, collection: rows, format: raw}}
    shared_storage: true
    required_delivery: exactly-once
  parts-%[1]s:
    input: {file: {path: %[2]q, format: csv}}
    output: {file: {path: %[4]q, format: raw, name_by: source_position}}
    checkpoint_store: %[3]q
    roll: {age: 100ms}
    shared_storage: true
    required_delivery: exactly-once
`, name, filepath.Join(s.dir, "*.csv"), url+"&readPreference=nearest&readConcernLevel=local&w=1", filepath.Join(s.dir, name))
	}

	fleettest.Apply(s.t, s.nodes, routes)
	s.send()
	s.awaitCopies()
}

// round changes the owners while the deposed primary lacks the last commits, and all records of the newest file.
// The routes must also work before it rejoins.
func (s *mongoStorm) round(what string, change func()) {
	began := time.Now()
	oldLog := s.trio.Database("local").Collection("oplog.rs")
	deposed := s.trio.Depose(s.t)
	s.sendToDeposed(oldLog)

	s.moveFront(s.trio.Primary())
	s.addFile()
	s.send()
	s.awaitCopies()

	s.moveFront(deposed)
	s.sendToDeposed(oldLog)
	change()

	s.moveFront(s.trio.Primary())
	s.awaitCopies()
	s.trio.Rejoin(s.t)
	s.t.Logf("%s: %v", what, time.Since(began).Round(time.Second))
}

func (s *mongoStorm) moveFront(addr string) {
	s.front.Retarget(addr)
	s.front.Sever()
}

func (s *mongoStorm) addFile() {
	s.files = append(s.files, fleettest.CSV(s.t, s.dir, fmt.Sprintf("%d.csv", len(s.files)), 0, 0))
}

func (s *mongoStorm) send() {
	const rows = 5
	for _, file := range s.files {
		fleettest.GrowCSV(s.t, file, s.sent+1, rows)
		s.sent += rows
	}
}

// sendToDeposed waits until the routes have written to the deposed primary, or have asked it to confirm a read.
func (s *mongoStorm) sendToDeposed(oplog *mongo.Collection) {
	countEntries := func() int {
		count, err := oplog.CountDocuments(s.t.Context(), bson.M{"o.msg": bson.M{"$ne": "periodic noop"}})
		fleettest.Must(s.t, err)
		return int(count)
	}

	before := countEntries()
	s.send()
	s.await("the deposed primary is asked", func(fleet.Leases) bool { return countEntries() >= before+len(s.files) })
}

// awaitCopies waits until each output has each row. A row that is there twice ends the test.
func (s *mongoStorm) awaitCopies() {
	s.t.Helper()
	s.await("all rows are copied", func(fleet.Leases) bool {
		return !slices.ContainsFunc(mongoStormDatabases, func(name string) bool {
			parts, err := checker.Parts(filepath.Join(s.dir, name), int64(s.sent))
			fleettest.Must(s.t, err)
			documents := s.checkDocuments(name)
			if parts.Doubled+parts.Disorder+documents.Doubled > 0 {
				s.t.Fatalf("%s has the parts %s, and the documents %s", name, parts, documents)
			}

			return !parts.OK() || !documents.OK()
		})
	})
}

func (s *mongoStorm) checkDocuments(database string) checker.Report {
	cursor, err := s.trio.Database(database).Collection("rows").Aggregate(s.t.Context(), []bson.M{{"$project": bson.M{"id": bson.M{"$toInt": "$id"}}}})
	fleettest.Must(s.t, err)

	var documents []struct{ ID int }
	fleettest.Must(s.t, cursor.All(s.t.Context(), &documents))

	var ids []int
	for _, document := range documents {
		ids = append(ids, document.ID)
	}

	report, err := checker.IDs(ids, s.sent)
	fleettest.Must(s.t, err)
	return report
}

// awaitShare waits for owners, since runs that ask the deposed primary can't start.
func (s *mongoStorm) awaitShare(name string) {
	s.t.Helper()
	s.await(name+" has its share", func(leases fleet.Leases) bool { return leases.Count("", name) > len(leases)/5 })
}

func (s *mongoStorm) await(what string, holds func(fleet.Leases) bool) {
	s.t.Helper()
	fleettest.Must(s.t, s.nodes.Until(s.t.Context(), deposedPatience, what, holds))
}

func (s *mongoStorm) ctl(args ...string) {
	s.t.Helper()
	_, err := s.nodes.Ctl(s.t.Context(), args...)
	fleettest.Must(s.t, err)
}
