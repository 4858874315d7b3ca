//go:build servers && soak

package restores

import (
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/test/harness"
)

// store is a database with one collection. Its readers have the rights of the manual.
type store struct {
	*harness.MongoServer
	t                          *testing.T
	database                   *mongo.Database
	program, syncURL, inputURL string
}

func newStore(t *testing.T) *store {
	s := &store{MongoServer: harness.SecuredMongo(t), t: t, program: buildProgram(t)}
	s.database = s.NewDatabase(t)
	s.inputURL = s.InputURL(t, s.database, "c")
	s.syncURL = s.UserURL(t, s.database, map[string][]string{"": {"find", "changeStream", "listCollections", "listIndexes", "collStats"}})
	s.syncURL = strings.Replace(s.syncURL, "/?", "/"+s.database.Name()+"?", 1)
	s.insert(2)
	return s
}

func (s *store) insert(documents int) {
	for range documents {
		_, err := s.database.Collection("c").InsertOne(s.t.Context(), bson.M{})
		check(s.t, err)
	}
}

func (s *store) counter(database *mongo.Database) func() string {
	return func() string { return fmt.Sprint(database.Collection("c").CountDocuments(s.t.Context(), bson.M{})) }
}

func (s *store) rows() string { return s.counter(s.database)() }

func (s *store) copy() []reader {
	s.t.Helper()
	const endpoint = "mongodb: {url: %q, database: %s, collection: c}"
	target := harness.Mongo(s.t)
	synced, routed := target.NewDatabase(s.t), target.NewDatabase(s.t)
	readers := []reader{
		newSync(s.program, s.syncURL, target.URL(synced.Name()), s.counter(synced)),
		newRoute(s.t, s.program, fmt.Sprintf(endpoint, s.inputURL, s.database.Name()), fmt.Sprintf(endpoint, target.URL(""), routed.Name()), s.counter(routed)),
	}

	wantRows(s.t, readers, s.rows())
	return readers
}

func TestRestoredMongoDBIsAGap(t *testing.T) {
	s := newStore(t)
	early, streamed := s.copy(), s.copy()
	restore := backUp(t, s, s.Dir)
	s.insert(3)
	wantRows(t, streamed, s.rows())
	late := append(s.copy(), streamed...)

	// The driver resumes the streams of these by itself.
	var running []*harness.Process
	for _, r := range s.copy() {
		running = append(running, harness.Start(t, harness.Spec{Path: r.program, Args: r.follow}))
	}

	s.awaitStreams(len(running))
	restore()
	for range 2 {
		s.insert(3)
		wantGap(t, late, "it was restored")
	}

	for _, process := range running {
		harness.Eventually(t, patience, func() error {
			if log := process.Log(); !strings.Contains(log, "it was restored") {
				return fmt.Errorf("no gap in:\n%s", log)
			}

			return nil
		})
	}

	for range 3 {
		wantRows(t, early, s.rows())
		s.Process().Kill()
		s.Restart(t)
	}
}

func (s *store) awaitStreams(want int) {
	stages := []bson.M{{"$currentOp": bson.M{"allUsers": true}}, {"$match": bson.M{"cursor.tailable": true, "cursor.nBatchesReturned": bson.M{"$gt": 3}}}}
	harness.Eventually(s.t, patience, func() error {
		found, err := s.database.Client().Database("admin").Aggregate(s.t.Context(), stages)
		if err == nil && found.RemainingBatchLength() < want {
			return fmt.Errorf("%d of %d change streams are open", found.RemainingBatchLength(), want)
		}

		return err
	})
}
