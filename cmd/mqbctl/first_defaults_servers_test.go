//go:build servers

package main

import (
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/harness"
)

func TestFirstDefaultsOfAPostgresOutput(t *testing.T) {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY, name text UNIQUE, price numeric(12,2), day date)")
	in := writeFile(t, "in.jsonl", `{"id":70,"name":"a","price":1.005,"day":"03/04/2026"}`+"\n")
	spec := fmt.Sprintf("input: {file: {path: %q, format: raw}}\noutput: {sqlx: {url: %q, table: t, columns: auto, key: name}}\n", in, url)
	runSpecIn(t, firstReleaseState(t, spec), spec)

	if got := harness.PostgresValue[string](t, url, "SELECT t::text FROM t"); got != "(1,a,1.01,2026-03-04)" {
		t.Errorf("row %s", got)
	}
}

//tier:soak
func TestFirstDefaultsOfAMongoOutput(t *testing.T) {
	const id = "00000000-0000-4000-8000-000000000001"
	url, server := harness.Postgres(t).NewDatabase(t), harness.Mongo(t)
	db := server.NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id uuid PRIMARY KEY, seq int NOT NULL UNIQUE); INSERT INTO t VALUES ('"+id+"', 0)")
	specWith := func(keys string) string {
		return fmt.Sprintf("input: {sqlx: {url: %q, table: t, cursor_column: seq}}\noutput: {mongodb: {url: %q, database: %s, format: raw, id_field: id, %s}}\n",
			url, server.URL(""), db.Name(), keys)
	}

	dir := firstReleaseState(t, specWith(""))
	for _, step := range []struct {
		keys string
		seq  int
	}{{"", 1}, {"", 1}, {"on_delete: delete", 3}, {"on_delete: delete, value_types: native", 4}} {
		harness.PostgresExec(t, url, "UPDATE t SET seq = seq + 1")
		runSpecIn(t, dir, specWith(step.keys))

		if err := db.Collection("r").FindOne(t.Context(), bson.M{"_id": id, "seq": step.seq}).Err(); err != nil {
			t.Errorf("%+v: %v", step, err)
		}
	}
}

func TestFirstDefaultsIgnoreDeletesUntilTheKeyIsSet(t *testing.T) {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE src (id int PRIMARY KEY, v text); CREATE TABLE dst (LIKE src INCLUDING ALL); CREATE PUBLICATION p FOR TABLE src")
	specWith := func(keys string) string {
		return fmt.Sprintf("input: {postgres_cdc: {url: %q, publication: p, slot_name: first_deletes, consume: capture_all}}\n"+
			"output: {sqlx: {url: %[1]q, table: dst, columns: auto, key: id, %s}}\nexit_on_empty: true\n", url, keys)
	}

	dir := firstReleaseState(t, specWith(""))
	for _, step := range []struct{ keys, change, want string }{
		{"", "INSERT INTO src VALUES (1, 'a'), (2, 'b'), (3, 'c')", "abc"},
		{"", "DELETE FROM src WHERE id = 1; INSERT INTO src VALUES (4, 'd')", "abcd"},
		{"on_delete: delete", "DELETE FROM src WHERE id = 2; TRUNCATE src", "acd"},
	} {
		harness.PostgresExec(t, url, step.change)
		runSpecIn(t, dir, specWith(step.keys))

		if got := harness.PostgresValue[string](t, url, "SELECT string_agg(v, '' ORDER BY id) FROM dst"); got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
}
