//go:build servers

package dbsync

import (
	"sync"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak a_.*
func TestMySQLCopyEndsEqualWhateverHappensWhileTheTargetIsBlocked(t *testing.T) {
	t.Parallel()
	mysql, mariaDB := &harness.MySQL(t).MySQLAccess, &harness.MariaDB(t).MySQLAccess
	for name, c := range map[string]struct {
		server       *harness.MySQLAccess
		sql, columns string
		startsAgain  bool
	}{
		"a column comes":  {mysql, "UPDATE t SET id = 10 - id WHERE id IN (1, 4); ALTER TABLE t ADD b int DEFAULT 7 FIRST; UPDATE t SET b = 8 WHERE id > 4", "id, a, b", false},
		"it is truncated": {mariaDB, "TRUNCATE t; INSERT INTO t VALUES (2, 0), (4, 0)", "id, a", false},
		"a name returns":  {mariaDB, "ALTER TABLE t RENAME COLUMN a TO b; DELETE FROM t WHERE id = 1; ALTER TABLE t ADD a int", "id, a, b", true},
		"a type changes":  {mysql, "ALTER TABLE t MODIFY a text", "id, a", true},
		"it is swapped":   {mariaDB, "CREATE TABLE s LIKE t; INSERT INTO s SELECT id, -a FROM t; RENAME TABLE t TO old, s TO t; DROP TABLE old", "id, a", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newMySQLPair(t, c.server, true)
			p.change(`CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5);
				CREATE TABLE without_key (v int); ANALYZE TABLE t; SET lock_wait_timeout = 30`)
			p.RangeRows, p.Connections = 2, 1

			var copied int64
			migrate := sync.OnceFunc(func() { p.change(c.sql + "; INSERT INTO without_key VALUES (1)") })
			err := p.run(t.Context(), replica.Job{Drains: true, OnCommit: func(rows int64, position db.Position) {
				if rows > 0 && position == "" {
					copied += rows
					migrate()
				}
			}})
			if err != nil {
				t.Fatal(err)
			}

			p.wantSame("t", c.columns)
			p.wantSame("without_key", "v")
			const inOnePass = 7 // with a row that moves ahead of the copy
			if copied > inOnePass != c.startsAgain {
				t.Errorf("%d rows were copied", copied)
			}
		})
	}
}
