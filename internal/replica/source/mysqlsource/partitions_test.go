//go:build servers

package mysqlsource_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

func spellPartitions(table *db.Table) string {
	var spelled []string
	for _, partition := range table.Partitions {
		if condition := partition.Conditions[0]; condition.Values != nil {
			spelled = append(spelled, partition.ID+spellRow(condition.Values))
		} else {
			spelled = append(spelled, fmt.Sprintf("%s[%s..%s]", partition.ID, condition.From, condition.To))
		}
	}

	return strings.Join(spelled, " ")
}

func TestOnlyPlainPartitionsHaveBounds(t *testing.T) {
	const ranges = " (PARTITION A VALUES LESS THAN (-5), PARTITION b VALUES LESS THAN (900), PARTITION c VALUES LESS THAN MAXVALUE)"
	onBoth(t, func(t *testing.T, d *database) {
		for _, c := range []struct{ column, by, want string }{
			{"int NOT NULL", "RANGE (v) SUBPARTITION BY HASH (v) SUBPARTITIONS 2" + ranges, "a[..-5] b[-5..900] c[900..]"},
			{"int", "RANGE (v)" + ranges, "b[-5..900] c[900..]"},
			{"tinyint NOT NULL", "RANGE (v)" + ranges, "a[..-5]"},
			{"int NOT NULL", "RANGE (v + 1)" + ranges, ""},
			{"datetime(1) NOT NULL", "RANGE COLUMNS (v) (PARTITION a VALUES LESS THAN ('2026-02-01'))", `a[.."2026-02-01 00:00:00.0"]`},
			{"int", "LIST (v) (PARTITION a VALUES IN (NULL, 1), PARTITION b VALUES IN (2))", "a(NULL 1) b(2)"},
			{"char(3)", "LIST COLUMNS (v) (PARTITION a VALUES IN ('x'))", ""},
			{"int", "HASH (v)", ""},
		} {
			d.exec("DROP TABLE IF EXISTS t; CREATE TABLE t (v " + c.column + ") PARTITION BY " + c.by)
			if got := spellPartitions(d.tables()[0]); got != c.want {
				t.Errorf("%s by %s: got %s, want %s", c.column, c.by, got, c.want)
			}
		}
	})
}

func TestPurgedPartitionHasTheBoundsOfItsTime(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec(`CREATE TABLE t (v int PRIMARY KEY) PARTITION BY RANGE (v)
			(PARTITION a VALUES LESS THAN (3), PARTITION b VALUES LESS THAN (5), PARTITION c VALUES LESS THAN (7), PARTITION d VALUES LESS THAN (9))`)
		stored, f := d.tables()[0], d.follow(d.now())
		d.exec(`INSERT INTO t VALUES (1); ALTER TABLE t DROP PARTITION b, A;
			ALTER TABLE t REORGANIZE PARTITION d INTO (PARTITION d VALUES LESS THAN (8), PARTITION e VALUES LESS THAN (9));
			INSERT INTO t VALUES (2); ALTER TABLE t TRUNCATE PARTITION c`)

		for _, step := range [][2]string{{"purged t a", "a[..3] b[3..5] c[5..7] d[7..9]"}, {"purged t c", "c[..7]"}, {"altered t[v]", "c[..7] d[7..8] e[8..9]"}} {
			if stored = f.storeUntil(stored, step[0]); spellPartitions(stored) != step[1] {
				t.Errorf("at %s: %s", step[0], spellPartitions(stored))
			}
		}

		f.expect("ALTER TABLE t REORGANIZE PARTITION c, d INTO (PARTITION c VALUES LESS THAN (8)); ALTER TABLE t DROP PARTITION c", "rewritten t")
		f.expect("ALTER TABLE t PARTITION BY HASH (v) (PARTITION e, PARTITION f); ALTER TABLE t TRUNCATE PARTITION e", "rewritten t")
	})
}
