//go:build servers

package status

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
)

// move is a folder whose route goes from one database to another. Each database keeps the positions of its output.
type move struct {
	*folder
	databases, inputKeys string
}

// inMove begins with three files, which the database "old" has got.
func inMove(t *testing.T, inputKeys string, run func(m *move)) {
	inFolder(t, func(f *folder) {
		m := &move{folder: f, databases: f.t.TempDir(), inputKeys: inputKeys}
		m.start("a")
		m.addLines(0, 3)
		m.writeTo("old")
		run(m)
	})
}

func (m *move) database(name string) string { return filepath.Join(m.databases, name, "db") }

// writeTo changes the outputs and lets the route run. It returns the warnings of the change.
func (m *move) writeTo(names ...string) string {
	m.t.Helper()
	var outputs []string
	for _, name := range names {
		m.must(os.MkdirAll(filepath.Dir(m.database(name)), 0o700))
		outputs = append(outputs, fmt.Sprintf(`{sqlx: {url: "sqlite://%s?mode=rwc", table: t, auto_create_table: true}}`, m.database(name)))
	}

	output := outputs[0]
	if len(outputs) > 1 {
		output = "{fanout: [" + strings.Join(outputs, ", ") + "]}"
	}

	text := fmt.Sprintf(`routes: {r: {input: {file: {path: "%s/*", format: raw%s}}, output: %s}}`, m.dir, m.inputKeys, output)
	applied, err := m.catalog.Apply(m.t.Context(), []byte(text), catalog.ApplyOptions{Position: catalog.PositionKeep})
	m.must(err)
	m.must(applied[0].Err)
	m.pass(20 * time.Second)
	return strings.Join(applied[0].Weaker, "\n")
}

func (m *move) open(name string) *sql.DB {
	db, err := sql.Open("sqlite", m.database(name))
	m.must(err)
	return db
}

// wantRows lets the route run, and checks the rows of a database and whether the route has stopped.
func (m *move) wantRows(name string, want int, hasStopped bool) {
	m.t.Helper()
	m.pass(20 * time.Second)
	db := m.open(name)
	defer db.Close()

	var rows int
	if err := db.QueryRowContext(m.t.Context(), "SELECT count(*) FROM t").Scan(&rows); err != nil && want > 0 {
		m.t.Fatal(err)
	}

	if trouble := m.route("a").Trouble; rows != want || hasStopped != (trouble != nil && trouble.Stopped) {
		m.t.Fatalf("database %s has %d rows, want %d; trouble: %+v", name, rows, want, trouble)
	}
}

func (m *move) wantNothingToAdopt() {
	m.t.Helper()
	if found, err := m.catalog.Adopt(m.t.Context(), "r", catalog.AdoptOptions{DryRun: true}); err != nil || len(found) > 0 {
		m.t.Fatalf("adopt finds %+v: %v", found, err)
	}
}

func TestRetiredNamesReturnAfterMovesToOtherDatabases(t *testing.T) {
	inMove(t, ", delete: true", func(m *move) {
		for _, outputs := range [][]string{{"old", "new"}, {"new"}, {"new", "last"}, {"last"}} {
			if warnings := m.writeTo(outputs...); warnings != "" {
				m.t.Errorf("the change to %v warns: %s", outputs, warnings)
			}

			m.wantNothingToAdopt()
		}

		m.addLines(0, 3)
		m.wantRows("last", 3, false)
	})
}

// hide takes the files away, so that they retire. The function that it returns brings them back.
func (m *move) hide() (show func()) {
	away := m.dir + ".away"
	m.must(os.Rename(m.dir, away))
	m.must(os.Mkdir(m.dir, 0o700))
	m.pass(20 * time.Second)
	return func() {
		m.must(os.Remove(m.dir))
		m.must(os.Rename(away, m.dir))
	}
}

func TestFilesThatWereAwayDuringAMoveAreNotReadAgain(t *testing.T) {
	inMove(t, "", func(m *move) {
		show := m.hide()
		m.writeTo("old", "new")
		m.writeTo("new")
		show()
		m.addLines(0, 1)
		m.wantRows("new", 1, false)
	})
}

// A rotated file asks for the position of its log, which no run has moved.
func TestALogThatReturnsRotatedAfterAMoveIsNotReadAgain(t *testing.T) {
	inMove(t, "", func(m *move) {
		show := m.hide()
		m.writeTo("old", "new")
		m.writeTo("new")
		show()
		m.must(os.Rename(m.path(0), m.path(0)+".1"))
		m.addLines(1, 2)
		m.pass(time.Minute)
		m.wantRows("new", 1, false)
	})
}

func TestPositionsThatWereLostBeforeAMoveStopTheirFiles(t *testing.T) {
	inMove(t, ", delete: true", func(m *move) {
		m.writeTo("old", "new")
		db := m.open("old")
		defer db.Close()

		_, err := db.ExecContext(m.t.Context(), "DELETE FROM mqb_checkpoints")
		m.must(err)
		if warnings := m.writeTo("new"); !strings.Contains(warnings, "has lost the positions of 3 retired partitions") {
			m.t.Errorf("warnings: %s", warnings)
		}

		m.addLines(0, 3)
		m.wantRows("new", 0, true)
	})
}

func TestPositionsCanBeFetchedFromAnOutputThatWasDownAtItsRemoval(t *testing.T) {
	inMove(t, ", delete: true", func(m *move) {
		m.writeTo("old", "new")
		folder := filepath.Dir(m.database("old"))
		m.must(os.Rename(folder, folder+".away"))
		if warnings := m.writeTo("new"); !strings.Contains(warnings, "add the output again and remove it") {
			m.t.Errorf("warnings: %s", warnings)
		}

		m.must(os.Rename(folder+".away", folder))
		m.writeTo("old", "new")
		m.writeTo("new")
		m.addLines(0, 3)
		m.wantRows("new", 3, false)
	})
}

func TestAnOutputThatRefusesWritesCanBeRemoved(t *testing.T) {
	inMove(t, ", delete: true", func(m *move) {
		m.writeTo("old", "new")
		db := m.open("old")
		defer db.Close()

		_, err := db.ExecContext(m.t.Context(), "CREATE TRIGGER frozen BEFORE UPDATE ON mqb_checkpoints BEGIN SELECT RAISE(ABORT, 'read-only'); END")
		m.must(err)
		if warnings := m.writeTo("new"); !strings.Contains(warnings, "add the output again and remove it") {
			m.t.Errorf("warnings: %s", warnings)
		}

		m.addLines(0, 3)
		m.wantRows("new", 0, true)
	})
}

func TestAPartitionWhosePositionIsGoneCanBeResetAlone(t *testing.T) {
	inMove(t, "", func(m *move) {
		away := filepath.Join(m.databases, "away")
		m.must(os.Rename(m.path(0), away))
		m.pass(20 * time.Second)
		m.writeTo("old", "new")
		m.must(os.RemoveAll(filepath.Dir(m.database("old"))))
		m.writeTo("new")
		m.must(os.Rename(away, m.path(0)))
		m.wantRows("new", 0, true)

		partition := "a/" + filepath.Base(m.path(0))
		if _, err := m.catalog.Adopt(m.t.Context(), "r", catalog.AdoptOptions{}); err == nil || !strings.Contains(err.Error(), "--partition "+partition) {
			m.t.Errorf("adopt: %v", err)
		}

		_, err := m.catalog.Reset(m.t.Context(), "r", partition)
		m.must(err)
		m.wantRows("new", 1, false)
	})
}
