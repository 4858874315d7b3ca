//go:build servers

package postgrescdc_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// A table changes all the time while runs copy it and end at random rows. Applying the messages in
// order must reproduce the table, and must never insert an existing row or change a missing one.
func TestCopyJoinsTheChangesWhileTheTableIsBusy(t *testing.T) {
	db := newDatabase(t, `CREATE TABLE a (k text, n int, v int, PRIMARY KEY (n, k)); CREATE TABLE b (id int PRIMARY KEY, v int);
		INSERT INTO a SELECT 'K' || i % 7, i, 0 FROM generate_series(1, 300) i; INSERT INTO b SELECT i, 0 FROM generate_series(1, 300) i`)
	db.exec(t, "CREATE TABLE stop (id int PRIMARY KEY)")
	source := db.newSource(t, ", consume: capture_all")
	conns := []*pgx.Conn{harness.PostgresConnect(t, db.url), harness.PostgresConnect(t, db.url)}
	change := func() {
		// Two transactions overlap, and the first one may commit last.
		for _, conn := range conns {
			statements := []string{"BEGIN"}
			for range 1 + rand.IntN(3) {
				id, to := 1+rand.IntN(150)*2, 1+rand.IntN(150)*2
				if conn == conns[1] {
					id, to = id+1, to+1
				}

				statements = append(statements, []string{
					fmt.Sprintf("UPDATE a SET v = v + 1 WHERE n = %d", id), fmt.Sprintf("UPDATE b SET v = v + 1 WHERE id = %d", id),
					fmt.Sprintf("DELETE FROM b WHERE id = %d", id), fmt.Sprintf("INSERT INTO b VALUES (%d, 1) ON CONFLICT DO NOTHING", id),
					fmt.Sprintf("UPDATE b SET id = %d WHERE id = %d AND NOT EXISTS (SELECT FROM b WHERE id = %d)", to, id, to),
				}[rand.IntN(5)])
			}

			if _, err := conn.Exec(t.Context(), strings.Join(statements, "; "), pgx.QueryExecModeSimpleProtocol); err != nil {
				t.Fatal(err)
			}
		}

		if rand.IntN(2) == 0 {
			slices.Reverse(conns)
		}

		for _, conn := range conns {
			if _, err := conn.Exec(t.Context(), "COMMIT"); err != nil {
				t.Fatal(err)
			}
		}

		slices.SortFunc(conns, func(a, b *pgx.Conn) int { return int(a.PgConn().PID()) - int(b.PgConn().PID()) })
	}

	rows := map[string]string{}
	apply := func(batch *message.Batch, i int) {
		meta := func(name string) string { value, _ := batch.Meta(i, "postgres."+name); return string(value) }
		key, oldKey := meta("table")+meta("key"), meta("table")+meta("old_key")
		if meta("old_key") == "" {
			oldKey = key
		}

		_, exists := rows[oldKey]
		switch operation := meta("operation"); {
		case (operation == "" || operation == "insert") == exists:
			t.Fatalf("%q of %s, which exists: %v", operation, oldKey, exists)
		case operation == "delete":
			delete(rows, oldKey)
		default:
			delete(rows, oldKey)
			rows[key] = string(batch.Payload(i))
		}
	}

	var position message.Position
	deadline := time.Now().Add(3 * time.Minute)
	for runs, stopped := 0, false; !stopped; runs++ {
		if time.Now().After(deadline) {
			t.Fatal("the copy did not end")
		}

		reader := mustOpen(t, source, position)
		for reads := range 1000 {
			if runs < 12 {
				change()
			} else {
				db.exec(t, fmt.Sprintf("INSERT INTO stop VALUES (%d)", reads))
			}

			batch, err := reader.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			end := batch.Len()
			if runs < 12 && end > 0 {
				end = 1 + rand.IntN(min(end, 90))
			}

			for i := range end {
				if table, _ := batch.Meta(i, "postgres.table"); string(table) == "stop" {
					_, stopped = batch.Meta(i, "postgres.operation") // otherwise it was copied
				} else {
					apply(batch, i)
				}
			}

			if position = batch.End; end > 0 {
				position = batch.PositionAfter(end - 1)
			}

			if end < batch.Len() || stopped || runs < 12 && rand.IntN(3) == 0 {
				break
			}
		}

		_ = reader.Close()
	}

	want := map[string]string{}
	for _, table := range []string{"a", "b"} {
		found, _ := conns[0].Query(t.Context(), "SELECT row_to_json(t)::text, CASE WHEN $1::text = 'a' THEN json_build_array(to_jsonb(t)->'k', to_jsonb(t)->'n') ELSE json_build_array(to_jsonb(t)->'id') END::text FROM "+table+" t", table)
		for found.Next() {
			var row, key string
			if err := found.Scan(&row, &key); err != nil {
				t.Fatal(err)
			}

			want[table+strings.ReplaceAll(key, ", ", ",")] = row
		}
	}

	if len(want) != len(rows) {
		t.Errorf("%d rows arrived, the tables have %d", len(rows), len(want))
	}

	for key, row := range want {
		if rows[key] != row {
			t.Errorf("%s arrived as %s, but is %s", key, rows[key], row)
		}
	}
}

func TestSnapshotEndsAfterTheRows(t *testing.T) {
	db := newDatabase(t, `CREATE TABLE t (n int PRIMARY KEY, filler text); CREATE TABLE empty (id int PRIMARY KEY)`)
	db.dropSlot(t)
	db.insert(t, 0, 100)
	source := db.newSource(t, ", consume: snapshot")
	reader := mustOpen(t, source, message.Position{})
	got, end := readChanges(t, reader, 100)
	if got[99] != "public t [99] "+string(payload(99)) {
		t.Errorf("the last row is %s", got[99])
	}

	db.insert(t, 100, 1)
	if _, err := reader.Read(t.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Errorf("at the end: %v", err)
	}

	if _, err := mustOpen(t, source, end).Read(t.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Errorf("opened at the end: %v", err)
	}

	if harness.PostgresValue[int](t, db.url, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1", db.slot) > 0 {
		t.Error("a snapshot needs no slot")
	}
}

func TestCopyNeedsAPrimaryKey(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE keyless (v int)")
	reader := mustOpen(t, db.newSource(t, ", consume: capture_all"), message.Position{})
	var err error
	for err == nil {
		_, err = reader.Read(t.Context())
	}

	if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "keyless has no primary key") {
		t.Error(err)
	}
}

func TestErrorInTheLastTableOfACopyIsReported(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (0)")
	db.exec(t, "DROP PUBLICATION p; CREATE PUBLICATION p FOR TABLE t WHERE (1 / n > 0)")
	reader := mustOpen(t, db.newSource(t, ", consume: snapshot"), message.Position{})
	var err error
	for err == nil {
		_, err = reader.Read(t.Context())
	}

	if !strings.Contains(err.Error(), "copy public.t") || !strings.Contains(err.Error(), "22012") {
		t.Error(err)
	}
}
