//go:build servers

package console

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// failingRoute fails on a record with a canary.
type failingRoute struct {
	input, step, output string
	// shownAt are the calls that show the canary to an admin.
	shownAt    []string
	hasNoSpans bool
}

// plantCanaries prepares the inputs and outputs of routes, and returns these by name.
func plantCanaries(t *testing.T, dir string) map[string]failingRoute {
	t.Helper()
	postgres, source, target := harness.Postgres(t).NewDatabase(t), harness.Postgres(t).NewDatabase(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, postgres, `CREATE TABLE people (age int NOT NULL, mail text); CREATE TABLE named (mail text CHECK (mail::regclass IS NOT NULL))`)
	harness.PostgresExec(t, source, `CREATE TABLE people (id int PRIMARY KEY, mail text); INSERT INTO people VALUES (1, '`+canary+`sync')`)
	harness.PostgresExec(t, target, `CREATE TABLE people (id int PRIMARY KEY, mail text CHECK (mail::int > 0))`)

	mariadb := harness.MariaDB(t)
	shop := mariadb.NewDatabase(t)
	harness.MariaDBExec(t, mariadb.Connect(t, shop), `CREATE TABLE people (mail varchar(40) UNIQUE)`)

	sqlite := filepath.Join(dir, "people.db")
	harness.SQLiteExec(t, sqlite, `CREATE TABLE people (mail text); CREATE TRIGGER refuse BEFORE INSERT ON people BEGIN SELECT RAISE(ABORT, 'ungültig: ' || NEW.mail); END`)

	mongodb := harness.Mongo(t)
	documents := mongodb.NewDatabase(t)
	_, err := documents.Collection("people").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"mail": 1}, Options: options.Index().SetUnique(true)})
	fleettest.Must(t, err)
	_, err = documents.Collection("scanned").InsertMany(t.Context(), []bson.M{{"_id": canary + "position"}, {"_id": "last", "mail": "refused"}})
	fleettest.Must(t, err)

	file := func(name, format, text string) string {
		return fmt.Sprintf("file: {path: %q, format: %s}", fleettest.Write(t, dir, "input-"+name, strings.ReplaceAll(text, "VALUE", canary+name)), format)
	}
	records := func(name string) string { return file(name, "raw", strings.Repeat(`{"mail": "VALUE"}`+"\n", 2)) }
	table := func(url, name string) string {
		return fmt.Sprintf("sqlx: {url: %q, table: %s, columns: auto}", url, name)
	}
	collection := func(name string) string {
		return fmt.Sprintf("mongodb: {url: %q, database: %s, collection: %s", mongodb.URL(""), documents.Name(), name)
	}
	echo := startEcho(t)
	service := func(status int) string { return fmt.Sprintf("http: {url: \"%s/%d\"}", echo, status) }

	statuses := []string{"/v1/leases", "/v1/routes", "/v1/routes/{route}", "/v1/doctor"}
	everywhere := append([]string{"/v1/events", "/v1/history", "/v1/routes/{route}/history"}, statuses...)
	return map[string]failingRoute{
		"postgres": {input: file("postgres", "raw", `{"age": null, "mail": "VALUE"}`+"\n"), output: table(postgres, "people"), shownAt: everywhere},
		// The server takes the value for the name of a missing table.
		"regclass": {input: records("regclass"), output: table(postgres, "named"), shownAt: statuses},
		"mariadb":  {input: records("mariadb"), output: table(mariadb.URL(shop), "people"), shownAt: everywhere},
		"sqlite":   {input: records("sqlite"), output: table("sqlite://"+sqlite, "people"), shownAt: everywhere},
		"mongodb":  {input: records("mongodb"), output: collection("people") + ", format: raw}", shownAt: statuses},
		"refusing": {input: records("refusing"), output: service(http.StatusUnprocessableEntity), shownAt: statuses},
		"retrying": {input: records("retrying"), output: service(http.StatusInternalServerError), shownAt: statuses},
		"lookup": {
			input: records("lookup"), step: "{lookup: {from: {" + service(http.StatusUnprocessableEntity) + "}, into: answer}}", output: `"null": {}`,
			shownAt: statuses,
		},
		"headerless": {input: file("headerless", "csv", "VALUE,1\nVALUE,2\n"), output: table(postgres, "people"), shownAt: statuses},
		"malformed":  {input: file("malformed", "raw", `{"age": VALUE, "VALUE`+"\n"), output: table(postgres, "people")},
		"letters": {
			input:   file("letters", "raw", `{"age": "VALUE"}`+"\n"),
			output:  table(postgres, "people") + fmt.Sprintf(", steps: [{dlq: {endpoint: {file: {path: %q}}}}]", filepath.Join(dir, "letters.jsonl")),
			shownAt: []string{"/v1/dead-letters"},
		},
		"position": {
			input: collection("scanned") + ", consume: snapshot}", output: service(http.StatusUnprocessableEntity),
			shownAt: []string{"/v1/routes/{route}/checkpoints"},
		},
		"sync": {input: fmt.Sprintf("sync: {url: %q}", source), output: fmt.Sprintf("sync: {url: %q}", target), shownAt: statuses, hasNoSpans: true},
	}
}

// startEcho starts a service that answers with the body of the request, and with the status in its path.
// It accepts a record without the field mail.
func startEcho(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if status, _ := strconv.Atoi(r.URL.Path[1:]); strings.Contains(string(body), "mail") {
			w.WriteHeader(status)
		}

		_, _ = w.Write(body)
	}))
	t.Cleanup(server.Close)

	return server.URL
}
