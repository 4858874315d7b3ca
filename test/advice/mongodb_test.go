//go:build servers

package advice

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// mongoCollection is the collection t, as an input or an output.
type mongoCollection struct {
	*dbSource
	coll *mongo.Collection
}

func newMongoCollection(t *testing.T, server *harness.MongoServer) mongoCollection {
	db := server.NewDatabase(t)
	fleettest.Must(t, db.CreateCollection(t.Context(), "t"))

	c := mongoCollection{&dbSource{t: t}, db.Collection("t")}
	c.endpoint = fmt.Sprintf("mongodb: {url: %q, database: %s, collection: t, %%s}", server.URL(""), db.Name())
	c.write = func(ids []int) {
		_, err := c.coll.InsertMany(t.Context(), lists.Map(ids, func(id int) bson.M { return bson.M{"_id": id, "id": id} }))
		fleettest.Must(t, err)
	}
	return c
}

func (c mongoCollection) output(keys string) string {
	return "output: {" + fmt.Sprintf(c.endpoint, "format: raw, "+keys) + "}"
}

func (c mongoCollection) ids() []int {
	type document struct {
		ID int `bson:"id"`
	}

	var documents []document
	cursor, err := c.coll.Find(c.t.Context(), bson.M{"id": bson.M{"$exists": true}})
	fleettest.Must(c.t, err)
	fleettest.Must(c.t, cursor.All(c.t.Context(), &documents))
	return lists.Map(documents, func(d document) int { return d.ID })
}

func (c mongoCollection) deleteMany(filter bson.M) int {
	result, err := c.coll.DeleteMany(c.t.Context(), filter)
	fleettest.Must(c.t, err)
	return int(result.DeletedCount)
}

// The new collection has the old documents too, as after a restore.
//
//tier:soak begin_to_copy
func TestMongoCollectionIsReplaced(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		consume, from, to string
		want              tally
	}{
		"copy":          {"capture_all", "", "", tally{twice: 100}},
		"begin to copy": {"capture_new", "copy the present rows", ". Or,", tally{twice: 100}},
		"skip":          {"capture_new", ". Or,", "", tally{lost: 20}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, l := newMongoCollection(t, harness.Mongo(t)), newCluster(t)
			out := l.newTable()
			in.start(l, out, "consume: "+test.consume)
			dbWhilePaused(l, func() {
				fleettest.Must(t, in.coll.Drop(t.Context()))
				in.write(in.sent)
				in.send(20)
			})

			said := l.awaitAdvice("mqbctl checkpoint")
			advised := newAdvice(said).between(t, test.from, test.to)
			switch name {
			case "copy":
				take(t, remedy.TableReplaced, said)
			case "begin to copy":
				l.writeRoute(in.input(dbSetting(t, advised)), out.output())
			}

			l.follow(advised)
			advised.check(t, in.costIn(out), test.want)
		})
	}
}

//tier:soak
func TestMongoOplogIsTooSmall(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 20, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newMongoCollection(t, harness.StartMongo(t, "--oplogSize", "1", "--syncdelay", "1"))
		client := in.coll.Database().Client()
		oplogTime := func(order int) bson.Timestamp {
			var entry struct{ TS bson.Timestamp }
			sorted := options.FindOne().SetSort(bson.M{"$natural": order})
			fleettest.Must(t, client.Database("local").Collection("oplog.rs").FindOne(t.Context(), bson.M{}, sorted).Decode(&entry))
			return entry.TS
		}

		lose := func() {
			in.send(20)
			last := oplogTime(-1)
			harness.Eventually(t, patience, func() error {
				if oplogTime(1).After(last) {
					return nil
				}

				_, err := in.coll.Database().Collection("filler").InsertOne(t.Context(), bson.M{"text": strings.Repeat("x", 1<<20)})
				return errors.Join(err, errors.New("the oplog still has the changes"))
			})
		}

		return in.dbSource, lose, func(string) {
			enlarge := bson.D{{Key: "replSetResizeOplog", Value: 1}, {Key: "size", Value: 990}}
			fleettest.Must(t, client.Database("admin").RunCommand(t.Context(), enlarge).Err())
		}
	})
}

// The server ends each transaction after a second, which isn't enough to delete the documents.
//
//tier:soak
func TestMongoTruncateIsTooLarge(t *testing.T) {
	t.Parallel()
	in, out := newPGSource(t, harness.Postgres(t)), newMongoCollection(t, harness.StartMongo(t, "--setParameter", "transactionLifetimeLimitSeconds=1"))
	l := newCluster(t)
	l.apply(in.input("consume: capture_all"), out.output("key: id"))
	in.catchUp(out.ids)

	_, err := out.coll.InsertMany(t.Context(), lists.Map(numbers(1, 500_000), func(n int) bson.M { return bson.M{"id": -n} }))
	fleettest.Must(t, err)
	in.exec("TRUNCATE t")
	in.send(20)

	advised := take(t, remedy.TruncateTooLarge, l.awaitAdvice("too large"))
	out.deleteMany(bson.M{})
	advised.check(t, compare(in.sent, in.catchUp(out.ids)), tally{})
}

// Each of 10 rows has a document whose _id is a decimal, and an older one whose _id is a string.
func TestMongoIDsAreSpelledTwice(t *testing.T) {
	t.Parallel()
	in, out, l := newPGSource(t, harness.Postgres(t)), newMongoCollection(t, harness.Mongo(t)), newCluster(t)
	in.exec("ALTER TABLE t ALTER n TYPE numeric, DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n)")
	in.send(10)
	for _, id := range in.sent {
		decimal, err := bson.ParseDecimal128(strconv.Itoa(id))
		fleettest.Must(t, err)
		_, err = out.coll.InsertMany(t.Context(), []bson.M{{"_id": decimal, "id": id}, {"_id": strconv.Itoa(id), "id": id}})
		fleettest.Must(t, err)
	}

	l.apply(in.input("consume: capture_all"), out.output("id_field: n"))
	advised := take(t, remedy.IDsSpelledTwice, dbAwaitWarning(l, "in two ways")).between(t, "Or run", "")
	in.catchUp(out.ids)

	bsonType, err := strconv.Atoi(dbQuote(t, advised, `deleteMany\(\{_id: \{\$type: (\d+)\}\}\)`))
	fleettest.Must(t, err)
	deleted := out.deleteMany(bson.M{"_id": bson.M{"$type": bsonType}})
	l.follow(advised.between(t, "Then,", ""))

	counted := compare(in.sent, in.catchUp(out.ids))
	counted.deleted = deleted
	advised.check(t, counted, tally{deleted: 10})
}
