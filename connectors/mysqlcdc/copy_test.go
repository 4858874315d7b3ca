//go:build servers

package mysqlcdc_test

import (
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// Rows that are added while a run copies come either with the copy or as changes.
//
//tier:soak MySQL
func TestSourceThatCopiesFirst(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		sourcetest.Run(t, sourcetest.Harness{
			Records: 30,
			New: func(t *testing.T) *sourcetest.Subject {
				db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
				return &sourcetest.Subject{
					Open:    func(t *testing.T) connectors.Source { return db.newSource(t, ", consume: capture_all") },
					Append:  db.insertRows,
					Payload: payload,
					Resumes: true,
				}
			},
		})
	})
}

// Tables change all the time while runs copy them and end at random rows. Applying the messages in
// order must reproduce the tables, and must never insert an existing row or change a missing one.
func TestCopyJoinsTheChangesWhileTheTablesAreBusy(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		rows := make([]string, 300)
		for i := range rows {
			rows[i] = fmt.Sprintf("('K%d', %d, 0)", i%7, i+1)
		}

		db := newDatabase(t, server, `CREATE TABLE a (k varchar(9) CHARACTER SET latin1, id int, v int, PRIMARY KEY (k, id), KEY (id)); CREATE TABLE b (id int PRIMARY KEY, v int);
			CREATE TABLE stop (id int PRIMARY KEY); INSERT INTO a VALUES `+strings.Join(rows, ", ")+"; INSERT INTO b SELECT id, 0 FROM a")
		source := db.newSource(t, ", consume: capture_all")
		conns := []*sql.Conn{server.Connect(t, db.name), server.Connect(t, db.name)}
		apply := replica{}
		var position message.Position
		deadline := time.Now().Add(3 * time.Minute)
		for runs, stopped := 0, false; !stopped; runs++ {
			if time.Now().After(deadline) {
				t.Fatal("the copy did not end")
			}

			reader := mustOpen(t, source, position)
			for reads := range 1000 {
				if runs < 12 {
					changeBoth(t, conns)
				} else {
					db.exec(t, fmt.Sprintf("INSERT IGNORE INTO stop VALUES (%d)", runs*1000+reads))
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
					if table, _ := batch.Meta(i, "mysql.table"); string(table) == "stop" {
						_, stopped = batch.Meta(i, "mysql.operation") // otherwise it was copied
					} else {
						apply.change(t, batch, i)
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
		for _, query := range []string{
			`SELECT concat('a["', k, '",', id, ']'), concat('{"k":"', k, '","id":', id, ',"v":', v, '}') FROM a`,
			`SELECT concat('b[', id, ']'), concat('{"id":', id, ',"v":', v, '}') FROM b`,
		} {
			found, err := db.conn.QueryContext(t.Context(), query)
			if err != nil {
				t.Fatal(err)
			}

			for found.Next() {
				var key, row string
				if err := found.Scan(&key, &row); err != nil {
					t.Fatal(err)
				}

				want[key] = row
			}
		}

		if len(want) != len(apply) {
			t.Errorf("%d rows arrived, the tables have %d", len(apply), len(want))
		}

		for key, row := range want {
			if apply[key] != row {
				t.Errorf("%s arrived as %s, but is %s", key, apply[key], row)
			}
		}
	})
}

// replica has the rows by table and key.
type replica map[string]string

func (r replica) change(t *testing.T, batch *message.Batch, i int) {
	t.Helper()
	meta := func(name string) string { value, _ := batch.Meta(i, "mysql."+name); return string(value) }
	key, oldKey := meta("table")+meta("key"), meta("table")+meta("old_key")
	if meta("old_key") == "" {
		oldKey = key
	}

	_, exists := r[oldKey]
	switch operation := meta("operation"); {
	case (operation == "" || operation == "insert") == exists:
		t.Fatalf("%q of %s, which exists: %v", operation, oldKey, exists)
	case operation == "delete":
		delete(r, oldKey)
	default:
		delete(r, oldKey)
		r[key] = string(batch.Payload(i))
	}
}

// changeBoth runs two transactions that overlap. The first one may commit last.
func changeBoth(t *testing.T, conns []*sql.Conn) {
	t.Helper()
	order := slices.Clone(conns)
	for n, conn := range conns {
		statements := []string{"BEGIN"}
		for range 1 + rand.IntN(3) {
			id, to := n+1+rand.IntN(150)*2, n+1+rand.IntN(150)*2 // each one has its rows
			statements = append(statements, []string{
				fmt.Sprintf("UPDATE a SET v = v + 1 WHERE k = 'K%d' AND id = %d", (id-1)%7, id), fmt.Sprintf("UPDATE b SET v = v + 1 WHERE id = %d", id),
				fmt.Sprintf("DELETE FROM b WHERE id = %d", id), fmt.Sprintf("INSERT IGNORE INTO b VALUES (%d, 1)", id),
				fmt.Sprintf("UPDATE IGNORE b SET id = %d WHERE id = %d", to, id),
			}[rand.IntN(5)])
		}

		harness.MariaDBExec(t, conn, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; "+strings.Join(statements, "; "))
	}

	if rand.IntN(2) == 0 {
		slices.Reverse(order)
	}

	for _, conn := range order {
		harness.MariaDBExec(t, conn, "COMMIT")
	}
}

func TestSnapshotEndsAfterTheRows(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY, filler text); CREATE TABLE nothing (id int PRIMARY KEY)")
		db.insertRows(t, 0, 100)
		source := db.newSource(t, ", consume: snapshot")
		reader := mustOpen(t, source, message.Position{})
		got, end := readChanges(t, reader, 100)
		if got[99] != "t [99] "+string(payload(99)) {
			t.Errorf("the last row is %s", got[99])
		}

		if _, err := reader.Read(t.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
			t.Errorf("at the end: %v", err)
		}

		if _, err := mustOpen(t, source, end).Read(t.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
			t.Errorf("opened at the end: %v", err)
		}
	})
}

// An output may ask for a position inside a batch of the copy while the reader is at the changes.
func TestPositionOfACopiedRowOmitsLaterChanges(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
		db.insertRows(t, 0, 2)
		source := db.newSource(t, ", consume: capture_all")
		reader := mustOpen(t, source, startPosition(t, source))
		batch, err := reader.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer batch.Release()

		want := string(batch.Positions.After(batch.Msg(0)).Token)
		db.insertRows(t, 2, 1)
		readChanges(t, reader, 1)
		if got := string(batch.Positions.After(batch.Msg(0)).Token); got != want {
			t.Errorf("the position changed from %s to %s", want, got)
		}
	})
}
