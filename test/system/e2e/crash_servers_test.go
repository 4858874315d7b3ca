//go:build servers

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The table refuses some records, and changes its constraint between runs. The run is killed several
// times around the dead letters. Each record must be either in the table once or in the dlq. A
// letter may occur twice, with the same id.
//
//tier:soak table_.*
//tier:soak file/dlq.verdicts-committed|tx.before-fence
func TestKillAroundDeadLettersPutsNoRecordInBothPlacesOrInNone(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t)
	for kind, steps := range map[string][]string{
		"file":                       {"dlq.verdicts-committed", "dlq.written", "tx.before-fence"},
		"table elsewhere":            {"dlq.written"},
		"table in the same database": {"tx.before-fence", "tx.committed"},
	} {
		for _, step := range steps {
			t.Run(kind+"/"+step, func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				db := pg.NewDatabase(t)
				harness.PostgresExec(t, db, `CREATE TABLE rows (id bigint CONSTRAINT odd CHECK (id % 7 <> 3), note text)`)
				letterDB := db
				if kind == "table elsewhere" {
					letterDB = pg.NewDatabase(t)
				}

				harness.PostgresExec(t, letterDB, `CREATE TABLE letters (id text PRIMARY KEY, payload text)`)
				in := fleettest.CSV(t, dir, "in.csv", 0, crashRows)
				dead := filepath.Join(dir, "dead.jsonl")
				dlq := fmt.Sprintf("file: {path: %q, format: normal}", dead)
				if kind != "file" {
					dlq = fmt.Sprintf("sqlx: {url: %q, insert_query: \"INSERT INTO letters (id, payload) VALUES (${metadata:mqb.id}, ${metadata:mqb.dlq.error}) ON CONFLICT DO NOTHING\"}", letterDB)
				}

				spec := fleettest.Write(t, dir, "spec.yaml", slowRoute(in, fmt.Sprintf(`      middlewares: [{dlq: {endpoint: {%s}}}]
      sqlx: {url: %q, insert_query: "INSERT INTO rows (id, note) VALUES (${payload:id}, ${payload:note})"}`, dlq, db)))
				runWithKills(t, step, []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, func(round int) {
					// The table changes its constraint. A record that was refused must not get
					// into the table now.
					harness.PostgresExec(t, db, fmt.Sprintf(`ALTER TABLE rows DROP CONSTRAINT odd;
						ALTER TABLE rows ADD CONSTRAINT odd CHECK (id %% 7 <> %d) NOT VALID`, 3+round%2))
				})
				where := map[int]int{}
				conn := harness.PostgresConnect(t, db)
				rows, err := conn.Query(t.Context(), `SELECT id FROM rows`)
				fleettest.Must(t, err)
				for rows.Next() {
					var id int
					fleettest.Must(t, rows.Scan(&id))
					where[id]++
				}

				fleettest.Must(t, rows.Err())
				letters := map[int]bool{}
				if kind == "file" {
					for line := range bytes.Lines(readFile(t, dead)) {
						letters[letterOrdinal(t, line)] = true
					}
				} else {
					ids, err := harness.PostgresConnect(t, letterDB).Query(t.Context(), `SELECT id FROM letters`)
					fleettest.Must(t, err)
					for ids.Next() {
						var id string
						fleettest.Must(t, ids.Scan(&id))
						n, err := strconv.Atoi(id[strings.LastIndexByte(id, '/')+1:])
						fleettest.Must(t, err)
						letters[n] = true
					}

					fleettest.Must(t, ids.Err())
				}

				if len(letters) == 0 {
					t.Fatal("no dead letters")
				}

				for n := range letters {
					where[n]++
				}

				for n := range crashRows {
					if where[n] != 1 {
						t.Errorf("record %d is in %d places (dead letter: %t)", n, where[n], letters[n])
					}
				}
			})
		}
	}
}

// letterOrdinal returns the number of the record that a dead letter came from.
func letterOrdinal(t *testing.T, line []byte) int {
	t.Helper()
	var e struct {
		ID       string            `json:"message_id"`
		Metadata map[string]string `json:"metadata"`
	}
	fleettest.Must(t, json.Unmarshal(line, &e))
	n, err := strconv.Atoi(e.Metadata["mqb.dlq.ordinal"])
	if err != nil || e.Metadata["mqb.dlq.error"] == "" || !strings.HasSuffix(e.ID, fmt.Sprintf("/%d", n)) {
		t.Fatalf("letter %s", line)
	}

	return n
}
