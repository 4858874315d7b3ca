//go:build servers

package seeds

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// partsRoute is a route into an empty bucket.
type partsRoute struct {
	*guideRoute
	server *harness.S3Server
	bucket string
}

func newPartsRoute(t *testing.T, file string) partsRoute {
	t.Helper()
	r := partsRoute{guideRoute: newRoute(t, file), server: harness.S3(t)}
	r.bucket = r.server.NewBucket(t)
	r.env = []string{"BUCKET=" + r.server.URL(r.bucket)}
	return r
}

// stored returns the names of the objects, and the field body of their records in the same order.
func (r partsRoute) stored() (names []string, bodies string) {
	r.t.Helper()
	client := r.server.Client(r.t, r.bucket).API
	listed, err := client.ListObjectsV2(r.t.Context(), &s3.ListObjectsV2Input{Bucket: &r.bucket})
	fleettest.Must(r.t, err)

	// The date folder may change during a test.
	slices.SortFunc(listed.Contents, func(a, b types.Object) int { return strings.Compare(filepath.Base(*a.Key), filepath.Base(*b.Key)) })
	for _, object := range listed.Contents {
		if strings.ContainsAny((*object.Key)[:1], "._") {
			continue
		}

		names = append(names, *object.Key)
		reply, err := client.GetObject(r.t.Context(), &s3.GetObjectInput{Bucket: &r.bucket, Key: object.Key})
		fleettest.Must(r.t, err)
		var content io.Reader = reply.Body
		if strings.HasSuffix(*object.Key, ".gz") {
			content, err = gzip.NewReader(content)
			fleettest.Must(r.t, err)
		}

		text, err := io.ReadAll(content)
		fleettest.Must(r.t, errors.Join(err, reply.Body.Close()))
		bodies += bodiesOf(r.t, text)
	}

	return names, bodies
}

func bodiesOf(t *testing.T, text []byte) (bodies string) {
	t.Helper()
	for line := range bytes.Lines(text) {
		var envelope struct{ Payload struct{ Body string } }
		fleettest.Must(t, json.Unmarshal(line, &envelope))
		bodies += envelope.Payload.Body
	}

	return bodies
}

// expectStored compares the records, and checks that each name matches a pattern.
func (r partsRoute) expectStored(what, want, pattern string) (names []string) {
	r.t.Helper()
	names, bodies := r.stored()
	expect(r.t, fmt.Sprint(what, " in ", names), bodies, want)
	for _, name := range names {
		if !regexp.MustCompile("^" + pattern + "$").MatchString(name) {
			r.t.Errorf("%s: %s does not match %s", what, name, pattern)
		}
	}

	return names
}

const (
	dateFolder = `\d{4}/\d\d/\d\d/`
	partName   = `part-.+-\d{10}-\d{20}-\d{20}(\.r[0-9a-f]{12})?\.jsonl`

	createItems = "CREATE TABLE items (id integer PRIMARY KEY, body varchar(9) NOT NULL)"
	insertItems = "INSERT INTO items VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (5, 'e'), (6, 'f'), (7, 'g'), (8, 'h')"
	// secondPromise kills the process when the rows 4 to 6 are promised.
	secondPromise = "part.intent-committed@2=kill"
)

// changePromisedRows crashes a route after a promise, and changes the promised rows.
func (r partsRoute) changePromisedRows(exec func(statement string)) {
	r.t.Helper()
	exec(createItems)
	exec(insertItems)
	r.crashAt(secondPromise)
	exec("UPDATE items SET body = 'D' WHERE id = 4")
	exec("DELETE FROM items WHERE id = 5")
	r.run()
	exec("INSERT INTO items VALUES (9, 'i')")
	r.crashAt("part.linked=kill")
	r.run()
}

func (r *partsRoute) usePostgres() (exec func(statement string)) {
	shop := harness.Postgres(r.t).NewDatabase(r.t)
	r.env = append(r.env, "SHOP="+shop)
	return func(statement string) { harness.PostgresExec(r.t, shop, statement) }
}

func TestPartsFromATableThatChanges(t *testing.T) {
	r := newPartsRoute(t, "parts-from-table.yaml")
	r.changePromisedRows(r.usePostgres())
	names := r.expectStored("rows", "abcDfghi", dateFolder+partName)
	ranges := regexp.MustCompile(`\S+-0{19}(\d)-0{19}(\d)\.jsonl`).ReplaceAllString(strings.Join(names, " "), "$1-$2")
	expect(t, "ranges, with the one that is blocked", ranges, "0-3 4-6 4-7 8-8 9-9")

	r.forget()
	r.run()
	expect(t, "after a replay", fmt.Sprint(r.expectStored("replay", "abcDfghi", ".*")), fmt.Sprint(names))
}

func TestPartsFromAllRowsOfPostgres(t *testing.T) {
	r := newPartsRoute(t, "parts-from-postgres.yaml")
	r.changePromisedRows(r.usePostgres())
	r.expectStored("rows", "abcDfghi", `year=\d{4}/month=\d\d/day=\d\d/`+partName)
}

func TestPartsFromAllRowsOfMySQL(t *testing.T) {
	r := newPartsRoute(t, "parts-from-mysql.yaml")
	server := harness.MariaDB(t)
	name := server.NewDatabase(t)
	connection := server.Connect(t, name)
	harness.MariaDBExec(t, connection, "SET GLOBAL binlog_row_metadata = 'FULL'")
	r.env = append(r.env, "MYSQL="+server.URL(name))
	r.changePromisedRows(func(statement string) { harness.MariaDBExec(t, connection, statement) })
	r.expectStored("rows", "abcDfghi", partName+`\.gz`)
}

// useMongo fills a collection like insertItems. set replaces a document, or deletes it if body is "".
func (r *partsRoute) useMongo() (set func(id int, body string)) {
	server := harness.Mongo(r.t)
	database := server.NewDatabase(r.t)
	r.env = append(r.env, "MONGODB="+server.URL(""), "DATABASE="+database.Name())
	items := database.Collection("items")
	var documents []bson.M
	for i, body := range "abcdefgh" {
		documents = append(documents, bson.M{"_id": i + 1, "body": string(body)})
	}

	_, err := items.InsertMany(r.t.Context(), documents)
	fleettest.Must(r.t, err)
	return func(id int, body string) {
		if body == "" {
			_, err = items.DeleteOne(r.t.Context(), bson.M{"_id": id})
		} else {
			_, err = items.ReplaceOne(r.t.Context(), bson.M{"_id": id}, bson.M{"body": body})
		}

		fleettest.Must(r.t, err)
	}
}

func TestPartsFromAllDocumentsOfMongoDB(t *testing.T) {
	r := newPartsRoute(t, "parts-from-mongodb.yaml")
	set := r.useMongo()
	r.crashAt(secondPromise)
	set(4, "D")
	set(5, "")
	r.crashAt("part.blocked=kill")
	r.crashAt("part.linked=kill")
	r.run()

	set(1, "A")
	r.crashAt("part.intent-committed=kill")
	r.run()
	r.expectStored("documents", "abcDfghA", partName)
}

// rewrite runs another text under the name of the route.
func (r partsRoute) rewrite(text string) {
	r.file = fleettest.Write(r.t, r.dir, filepath.Base(r.file), text)
}

// Earlier releases wrote each batch under name_by: auto, as a route with retry still does. Their position in
// the middle of a collection is not a number.
func TestAutoContinuesAfterObjectsNamedByTime(t *testing.T) {
	r := newPartsRoute(t, "parts-from-mongodb.yaml")
	set := r.useMongo()
	const route = `{input: {mongodb: {url: "${MONGODB}", database: "${DATABASE}", collection: items, consume: snapshot}},
  output: {object_store: {url: "${BUCKET}", format: json}, middlewares: [%s]}, max_record_bytes: 1024, batch_size: 2, roll: {records: 3}}`
	set(5, strings.Repeat("e", 2000))
	r.rewrite(fmt.Sprintf(route, "{retry: {}}"))
	if out, err := r.start(); err == nil {
		t.Fatalf("the run has passed the large document:\n%s", out)
	}

	before := r.expectStored("named by time", "abcd", dateFolder+`[0-9a-f-]{36}\.jsonl`)
	set(5, "e")
	r.rewrite(fmt.Sprintf(route, ""))
	r.run()
	names := r.expectStored("all", "abcdefgh", dateFolder+`([0-9a-f-]{36}\.jsonl|`+partName+`)`)
	expect(t, "new objects", fmt.Sprint(len(names)-len(before), strings.Count(fmt.Sprint(names), "part-")), "2 2")

	// Now other documents have the numbers of these parts. None may be skipped.
	r.forget()
	r.run()
	_, bodies := r.stored()
	expect(t, "from the beginning", string(slices.Sorted(slices.Values([]byte(bodies)))), "aabbccddeeffgghh")
}

func (r partsRoute) writeBodies(bodies string) {
	var lines []string
	for _, body := range bodies {
		lines = append(lines, fmt.Sprintf(`{"body":"%c"}`, body))
	}

	r.write(lines...)
}

func TestAutoSkipsAReplayButNotOtherData(t *testing.T) {
	r := newPartsRoute(t, "parts-by-default.yaml")
	r.writeBodies("abcde")
	r.crashAt("part.intent-committed=kill")
	r.run()
	r.expectStored("first file", "abcde", dateFolder+partName)

	// Other limits would cut other parts.
	r.env = append(r.env, "MQB__PARTS_BY_DEFAULT__ROLL__RECORDS=2", "MQB__PARTS_BY_DEFAULT__BATCH_SIZE=2")
	r.forget()
	r.writeBodies("abcdefg")
	r.run()
	r.expectStored("the file has grown", "abcdefg", dateFolder+partName)

	r.forget()
	r.writeBodies("abcXe")
	out, err := r.start()
	if err != nil || !strings.Contains(string(out), "the new records are written too") {
		t.Errorf("other data: %v\n%s", err, out)
	}

	names := r.expectStored("other data", "abcdeXefg", dateFolder+partName)
	r.forget()
	r.run()
	expect(t, "after a replay of the other data", fmt.Sprint(r.expectStored("replay", "abcdeXefg", ".*")), fmt.Sprint(names))
}

// A file is recognized by its first 4 KiB. Under auto, a change after them must not stop the route.
func TestAutoGivesUpAPartOfAChangedFile(t *testing.T) {
	r := newPartsRoute(t, "parts-by-default.yaml")
	first := fmt.Sprintf(`{"body":"a","padding":%q}`, strings.Repeat(".", 5000))
	r.write(first, `{"body":"b"}`, `{"body":"c"}`)
	r.crashAt("part.intent-committed=kill")
	r.write(first, `{"body":"B"}`, `{"body":"c"}`)
	r.run()
	r.expectStored("records", "aBc", dateFolder+partName)
}

// A directory keeps the labels of its parts in extended attributes.
func TestADirectoryTakesOverPartsOfATable(t *testing.T) {
	r := newPartsRoute(t, "parts-from-table.yaml")
	exec := r.usePostgres()
	r.rewrite(`{input: {sqlx: {url: "${SHOP}", table: items, cursor_column: body}},
  output: {file: {path: out, name_by: source_position, format: json}}, roll: {records: 3}, existing_parts: skip}`)
	exec(createItems)
	exec(insertItems)
	r.crashAt(secondPromise)
	exec("DELETE FROM items WHERE id = 5")
	r.run()

	// Row z takes the number of h, which is in a part already.
	exec("UPDATE items SET body = 'z' WHERE id = 8")
	r.forget()
	r.run()
	files, err := filepath.Glob(filepath.Join(r.dir, "out", "part-*"))
	fleettest.Must(t, err)
	var bodies string
	for _, file := range files {
		text, err := os.ReadFile(file)
		fleettest.Must(t, err)
		bodies += bodiesOf(t, text)
	}

	expect(t, fmt.Sprint("rows in ", files), bodies, "abcdfghz")
}
