//go:build servers

package mysqlsource_test

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// definer is a target that can only show its tables.
type definer struct {
	db.Session
	d *database
}

func (d definer) OpenConn(context.Context) (*sql.Conn, error) {
	return d.d.server.Connect(d.d.t, d.d.name), nil
}

func TestFinishingStepsGiveTheTargetTheSameDefinitions(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec(`CREATE TABLE a (id int AUTO_INCREMENT PRIMARY KEY, name varchar(9) NOT NULL DEFAULT 'it''s, (' COMMENT 'a\nb', secret int,
				at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP, n int, twice int AS (n * 2), thrice int AS (n * 3) STORED,
				KEY twice (twice, n), UNIQUE name (name), KEY secret (secret), CONSTRAINT positive CHECK (n > 0)) AUTO_INCREMENT = 70 COLLATE latin1_bin;
			CREATE TABLE b (a int, c int, CONSTRAINT to_a FOREIGN KEY (a) REFERENCES a (id) ON UPDATE NO ACTION)`)
		d.choose(db.Selection{ExcludedColumns: []string{"a.secret"}})
		target := newDatabase(t, d.server)
		target.exec(`CREATE TABLE a (id int PRIMARY KEY, name varchar(9) COLLATE latin1_bin, at timestamp NULL, n int, twice int, thrice int, KEY twice (twice, n)) CHARSET utf8mb4;
			CREATE TABLE b (a int, c int); INSERT INTO a VALUES (0, 'ä', '2024-02-03', 1, 2, 3); SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'`)

		var placements []db.Placement
		for _, table := range d.tables() {
			placements = append(placements, db.Placement{From: table, Name: db.Name{Table: table.Name.Table}})
		}

		finisher := d.Source.(db.Finisher)
		steps, err := finisher.FinishingSteps(t.Context(), definer{d: target}, db.Handover{Tables: placements})
		d.check(err)
		for _, step := range steps {
			target.exec(step.Statement)
		}

		if steps, err = finisher.FinishingSteps(t.Context(), definer{d: target}, db.Handover{Tables: placements}); err != nil || len(steps) > 0 {
			t.Errorf("the second time: %v, %v", steps, err)
		}

		d.exec("ALTER TABLE a DROP secret")
		for _, table := range placements {
			if got, want := target.definition(table.Name), d.definition(table.Name); !slices.Equal(got, want) {
				t.Errorf("got  %q\nwant %q", got, want)
			}
		}
	})
}

// definition returns the sorted items and the options of a table.
func (d *database) definition(name db.Name) (lines []string) {
	var create string
	d.check(d.conn.QueryRowContext(d.t.Context(), "SHOW CREATE TABLE "+name.Table).Scan(new(string), &create))
	for _, item := range binlog.ParseDefinition(create, "").Items {
		lines = append(lines, strings.Replace(item.Text, "CHARACTER SET latin1 ", "", 1))
	}

	slices.Sort(lines)
	return append(lines, create[strings.LastIndex(create, ")"):])
}
