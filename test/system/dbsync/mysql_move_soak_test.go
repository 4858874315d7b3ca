//go:build servers && soak

package dbsync

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMySQLMovesBetweenVersions(t *testing.T) {
	start := map[string]func(*testing.T) *harness.MySQLAccess{
		"8.0":     func(t *testing.T) *harness.MySQLAccess { return &harness.StartMySQL8(t).MySQLAccess },
		"8.4":     func(t *testing.T) *harness.MySQLAccess { return &harness.StartMySQL84(t).MySQLAccess },
		"9":       func(t *testing.T) *harness.MySQLAccess { return &harness.MySQL(t).MySQLAccess },
		"MariaDB": func(t *testing.T) *harness.MySQLAccess { return &harness.MariaDB(t).MySQLAccess },
	}

	withPlainLabels := strings.NewReplacer("enum('🙂'", "enum('a'", "why?", "why").Replace(mysqlSchema)
	for _, versions := range [][2]string{{"8.0", "8.0"}, {"8.0", "8.4"}, {"8.4", "9"}, {"MariaDB", "MariaDB"}} {
		t.Run(versions[0]+" to "+versions[1], func(t *testing.T) {
			from, to := start[versions[0]](t), start[versions[1]](t)
			t.Run("objects", func(t *testing.T) { moveEachKindOfMySQLObject(t, newMySQLMove(t, from, to), withPlainLabels) })
			if versions[0] == "8.0" {
				t.Run("labels", func(t *testing.T) {
					m := newMySQLMove(t, from, to)
					m.change("CREATE TABLE t (id int PRIMARY KEY, mood enum('🙂') CHARACTER SET utf8mb4); INSERT INTO t VALUES (1, 1)")
					m.askForFullSchema()
					m.finishLeaving("column mood of db.t could not be compared")
				})
			}

			for seed := range uint64(20) {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
					t.Parallel()
					moveAfterMySQLMigrations(newMySQLMove(t, from, to), seed)
				})
			}
		})
	}
}

func TestMySQLMovesWithAKeyThatTheTargetRequires(t *testing.T) {
	server := &harness.StartMySQL8(t).MySQLAccess
	m := newMySQLMove(t, server, server)
	m.change("CREATE TABLE t (id int NOT NULL UNIQUE); SET GLOBAL sql_generate_invisible_primary_key = ON")
	m.finishLeaving("the primary key of db.t is only in the target")
}
