//go:build servers

package release

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// localAdapters need no outside server.
var localAdapters = adapters{
	"file": adaptFile, "sqlx": func(r *trial, e endpoint) { adaptTable(r, e, newSQLite(r, e)) },
	"http": adaptHTTP, "http_bulk": adaptHTTP, "elasticsearch": adaptHTTP, "meilisearch": adaptHTTP, "qdrant": adaptHTTP, "typesense": adaptHTTP,
	"get":       adaptGet,
	"websocket": adaptWithPeer, "grpc": adaptWithPeer, "zeromq": adaptWithPeer, "memory": adaptWithPeer,
}

// matchingName returns a name that a pattern matches.
var matchingName = strings.NewReplacer("**", "a", "*", "a", "#", "a").Replace

func adaptFile(r *trial, e endpoint) {
	path := filepath.Join("/", regexp.MustCompile(`\$\{[A-Z][^}]*\}`).ReplaceAllString(e.text("path"), ""))
	switch {
	case !e.isInput:
		e.keys["path"] = "out" + path
		must(r.t, os.MkdirAll(filepath.Join(r.dir, "out", filepath.Dir(path)), 0o700))
	case path == "/-":
		r.stdin = fileContent(r.t, path, e.keys)
	default:
		e.keys["path"] = "in" + path
		fleettest.Write(r.t, r.dir, matchingName("in"+path), string(fileContent(r.t, path, e.keys)))
	}
}

func newSQLite(r *trial, e endpoint) database {
	path := filepath.Join(r.dir, e.name+".db")
	return database{
		url: "sqlite://" + path, types: []string{"uuid", "text", "timestamptz", "datetime"},
		execute: func(statements string) { harness.SQLiteExec(r.t, path, statements) },
		read: func(table string) string {
			return sqliteText(r.t, path, "(SELECT "+joinFields(func(f field) string { return "quote(" + f.name + ")" })+" FROM "+table+")")
		},
	}
}

func adaptTable(r *trial, e endpoint, db database) {
	e.keys["url"] = db.url
	table := strings.ReplaceAll(e.text("table"), "${metadata:postgres.table}", "orders") // see adaptCapture
	if match := regexp.MustCompile(`(?:INTO|FROM) (\w+)`).FindStringSubmatch(e.text("insert_query") + e.text("lookup_query")); match != nil {
		table = match[1]
	}

	if !e.isSet("auto_create_table") {
		db.create(table)
	}

	if !e.isInput && !e.isSet("lookup_query") {
		r.addOutput("table "+table, func() string { return db.read(table) })
		return
	}

	db.fill(table)
	switch {
	case e.isSet("lookup_query"):
		db.execute("ALTER TABLE " + table + " ADD name text DEFAULT 'Zoë', ADD tier numeric DEFAULT 1.50")
	case e.isSet("delete_after_read"):
		db.execute(fmt.Sprintf(`ALTER TABLE %s RENAME TO records;
			CREATE TABLE %[1]s (id bigint PRIMARY KEY, seq bigserial UNIQUE, aggregate_type text, aggregate_id text, payload jsonb, locked_until timestamptz);
			INSERT INTO %[1]s SELECT id, id, 'order', order_id, to_jsonb(records) FROM records`, table))
	case strings.HasPrefix(db.url, "postgres"):
		db.execute("ALTER TABLE " + table + " ADD updated_at timestamptz DEFAULT now()")
	}
}

func freeAddress(t *testing.T) string { return fmt.Sprint("127.0.0.1:", harness.FreePort(t)) }

// adaptWithPeer adds a second route as the other end. So it sees changed values, but not a change of the
// protocol that both ends share.
func adaptWithPeer(r *trial, e endpoint) {
	address, peer := freeAddress(r.t), object{}
	if e.isSet("topic") {
		peer["topic"] = e.keys["topic"]
	}

	listener, caller := peer, e.keys
	if e.isInput {
		listener, caller = caller, listener
	}

	switch e.kind {
	case "websocket":
		listener["url"], caller["url"] = address, "ws://"+address
	case "grpc":
		listener["url"], listener["server_mode"], caller["url"] = address, true, "http://"+address
	case "zeromq":
		listener["url"], listener["bind"], caller["url"] = "tcp://"+address, true, "tcp://"+address
	}

	file := object{"path": "peer.jsonl"}
	adaptFile(r, endpoint{keys: file, isInput: e.isInput})
	from, to := object{e.kind: peer}, object{"file": file}
	if e.isInput {
		from, to = to, from
	}

	r.routes["peer"] = object{"input": from, "output": to}
	if r.whileRunning == nil {
		r.whileRunning = r.awaitLastRecord
	}
}
