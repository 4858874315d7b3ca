//go:build servers

package postgrescdc_test

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// database is an empty database with a slot of its own, and the publication p for all tables.
type database struct {
	url, slot string
	// readerURL has the rights that the docs name. url is the superuser, which only prepares tests.
	readerURL string
	// output is that of the route, if it matters.
	output string
}

var slots atomic.Int64

func newDatabase(t testing.TB, sql string) *database {
	t.Helper()
	db := newDatabaseOn(t, harness.Postgres(t), sql+"; CREATE PUBLICATION p FOR ALL TABLES")
	db.createSlot(t)
	return db
}

// newDatabaseOn returns a database without a publication and a slot.
func newDatabaseOn(t testing.TB, server *harness.PostgresServer, sql string) *database {
	t.Helper()
	db := &database{url: server.NewDatabase(t), slot: fmt.Sprintf("slot%d", slots.Add(1))}
	db.readerURL = harness.PostgresRole(t, db.url, harness.PostgresChangeReader)
	db.exec(t, sql)
	t.Cleanup(func() { db.dropSlot(t) })
	return db
}

// role returns the name of the reader.
func (db *database) role() string {
	name, _, _ := strings.Cut(strings.TrimPrefix(db.readerURL, "postgres://"), "@")
	return name
}

// allowPublishing gives the reader the rights that create_publication needs.
func (db *database) allowPublishing(t testing.TB, tables ...string) {
	t.Helper()
	sql := "GRANT CREATE ON DATABASE " + path.Base(db.url) + " TO " + db.role()
	for _, table := range tables {
		sql += "; ALTER TABLE " + table + " OWNER TO " + db.role()
	}

	db.exec(t, sql)
}

func (db *database) exec(t testing.TB, sql string) {
	t.Helper()
	harness.PostgresExec(t, db.url, sql)
}

func (db *database) createSlot(t testing.TB) {
	t.Helper()
	db.exec(t, "SELECT pg_create_logical_replication_slot('"+db.slot+"', 'pgoutput')")
}

func (db *database) dropSlot(t testing.TB) {
	t.Helper()
	db.exec(t, `SELECT pg_terminate_backend(active_pid, 5000) FROM pg_replication_slots WHERE active_pid IS NOT NULL AND slot_name = '`+db.slot+`';
		SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '`+db.slot+`'`)
}

// newSource makes the source with more keys, such as ", consume: capture_all".
func (db *database) newSource(t testing.TB, keys string) connectors.Source {
	t.Helper()
	input := fmt.Sprintf("postgres_cdc: {url: %q, publication: p, slot_name: %s%s}", db.readerURL, db.slot, keys)
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {%s}\noutput: {%s}\n", input, cmp.Or(db.output, `"null": {}`)), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

const filler = 500

func payload(i int) []byte {
	return fmt.Appendf(nil, `{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", filler))
}

// insert adds rows in transactions of different sizes.
func (db *database) insert(t testing.TB, from, n int) {
	t.Helper()
	conn := harness.PostgresConnect(t, db.url)
	defer conn.Close(context.Background())
	for size := 1; n > 0; size = size*3 + 1 {
		size = min(size, n)
		if _, err := conn.Exec(t.Context(), fmt.Sprintf("INSERT INTO t SELECT i, repeat('x', %d) FROM generate_series($1::int, $2) i", filler), from, from+size-1); err != nil {
			t.Fatal(err)
		}

		from, n = from+size, n-size
	}
}

//tier:soak large
func TestSource(t *testing.T) {
	t.Run("small", func(t *testing.T) { testSource(t, 20) })
	t.Run("large", func(t *testing.T) { testSource(t, 60) })
}

func testSource(t *testing.T, records int) {
	sourcetest.Run(t, sourcetest.Harness{
		Records: records,
		New: func(t *testing.T) *sourcetest.Subject {
			db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
			return &sourcetest.Subject{
				Spec:    &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
				Open:    func(t *testing.T) connectors.Source { return db.newSource(t, "") },
				Append:  db.insertRows,
				Payload: payload,
				Resumes: true,
				Replace: func(t *testing.T) {
					db.dropSlot(t)
					db.exec(t, "DELETE FROM t")
					db.createSlot(t)
					db.insert(t, 0, 50)
				},
				AppendBad: func(t *testing.T) { db.exec(t, "INSERT INTO t VALUES (-random() * 1000000, repeat('x', 2000))") },
			}
		},
	})
}

// Rows that are added while a run copies come either with the copy or as changes.
//
//tier:soak resume_at_every_stored_position
func TestSourceThatCopiesFirst(t *testing.T) {
	sourcetest.Run(t, sourcetest.Harness{
		Records: 30,
		New: func(t *testing.T) *sourcetest.Subject {
			db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
			return &sourcetest.Subject{
				Open:    func(t *testing.T) connectors.Source { return db.newSource(t, ", consume: capture_all") },
				Append:  db.insertRows,
				Payload: payload,
				Resumes: true,
			}
		},
	})
}

func (db *database) insertRows(t *testing.T, from, n int) { db.insert(t, from, n) }
