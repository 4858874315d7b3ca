//go:build servers

package dbsync

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/test/harness"
)

// ordinaryTables has three tables whose names end with {n}.
const ordinaryTables = `SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO';
	CREATE TABLE users{n} (id int unsigned AUTO_INCREMENT, name varchar(20) NOT NULL DEFAULT '' COMMENT 'who', code char(4) CHARACTER SET latin1,
		mood enum('a', 'b') NOT NULL DEFAULT 'b', token char(36) DEFAULT (uuid()), doc json, bio text, hidden int INVISIBLE,
		changed timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP, label varchar(30) AS (concat(name, '!')),
		PRIMARY KEY (id) USING BTREE, KEY z (code DESC) COMMENT 'first', KEY a (label), UNIQUE KEY name (name) USING BTREE, FULLTEXT words (bio),
		CONSTRAINT named{n} CHECK (name <> 'x')) AUTO_INCREMENT = 70000 COMMENT 'people' COLLATE utf8mb4_unicode_ci;
	CREATE TABLE orders{n} (shop int, id bigint AUTO_INCREMENT, user int unsigned, total int DEFAULT 1 CHECK (total >= 0), twice int AS (total * 2) STORED,
		PRIMARY KEY (shop, id), UNIQUE (id), FOREIGN KEY (user) REFERENCES users{n} (id) ON DELETE CASCADE) ROW_FORMAT = COMPACT CHARACTER SET latin1;
	CREATE TABLE visits{n} (at datetime DEFAULT CURRENT_TIMESTAMP, spot point NOT NULL /*!80003 SRID 0 */, SPATIAL KEY (spot)) STATS_PERSISTENT = 1;
	INSERT INTO users{n} (id, name) WITH RECURSIVE r (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM r WHERE i < 999) SELECT i, i FROM r;
	INSERT INTO orders{n} (shop, id, user) SELECT 1, id, id FROM users{n}; INSERT INTO visits{n} (spot) VALUES (point(1, 2));`

// storageIDs lists InnoDB's ids of the tables and indexes of a database. One that is built again gets another id.
func storageIDs(t testing.TB, conn *sql.Conn) (ids []string) {
	prefix := "information_schema.innodb_"
	if strings.Contains(harness.MariaDBValue[string](t, conn, "SELECT VERSION()"), "MariaDB") {
		prefix += "sys_"
	}

	var id string
	err := sqlrows.Query(t.Context(), conn, "SELECT concat_ws(' ', t.name, t.table_id, i.name, i.index_id) FROM "+prefix+"tables t JOIN "+prefix+
		"indexes i USING (table_id) WHERE t.name LIKE concat(DATABASE(), '/%') AND t.name NOT LIKE '%/fts%' ORDER BY 1").Each([]any{&id}, func() { ids = append(ids, id) })
	if err != nil || len(ids) == 0 {
		t.Fatal("no tables:", err)
	}

	return ids
}

func wantNoRebuild(t testing.TB, conn *sql.Conn, before []string) {
	t.Helper()
	if built := slices.DeleteFunc(storageIDs(t, conn), func(id string) bool { return slices.Contains(before, id) }); len(built) > 0 {
		t.Errorf("finish has built %q", built)
	}
}

func TestMySQLFinishRebuildsNoOrdinaryTable(t *testing.T) {
	withinMySQL(t, func(t *testing.T, m *mysqlMove) {
		m.change(strings.ReplaceAll(ordinaryTables, "{n}", ""))
		m.askForFullSchema()
		m.drain()

		// 0 is a key like any other.
		m.change("UPDATE users SET name = 'zero' WHERE id = 0; DELETE FROM orders WHERE id = 0; INSERT INTO orders (shop, id) VALUES (2, 0); DELETE FROM users WHERE id = 5")
		m.drain()
		m.must(func(s *replica.Sync) error {
			problems, err := s.Check(t.Context())
			if len(problems) > 0 {
				t.Errorf("the check finds %+v", problems)
			}

			return err
		})

		before := storageIDs(t, m.target)
		m.finishLeaving()
		wantNoRebuild(t, m.target, before)
		m.wantSameDumps()
	})
}

//tier:soak MariaDB
func TestMySQLChecksAndComputedColumnsGiveWayToMigrations(t *testing.T) {
	migrations := map[string]string{
		"check dropped":         "ALTER TABLE {t} DROP CONSTRAINT small_{t}; UPDATE {t} SET n = 50",
		"check unused":          "ALTER TABLE {t} DROP CONSTRAINT small_{t}",
		"column renamed":        "ALTER TABLE {t} DROP CONSTRAINT small_{t}, DROP v, DROP s; ALTER TABLE {t} RENAME COLUMN n TO m; UPDATE {t} SET m = 3",
		"other expression":      "ALTER TABLE {t} MODIFY v int AS (n + 5); UPDATE {t} SET n = 3",
		"renamed and changed":   "ALTER TABLE {t} DROP s; ALTER TABLE {t} RENAME COLUMN v TO w; UPDATE {t} SET n = 2; ALTER TABLE {t} MODIFY w int AS (n + 5)",
		"no longer generated":   "ALTER TABLE {t} MODIFY s int; UPDATE {t} SET s = 7",
		"no longer counted":     "ALTER TABLE {t} MODIFY number int NULL; UPDATE {t} SET n = 3; INSERT INTO {t} (id, n) VALUES (2, 2)",
		"counter without index": "ALTER TABLE {t} MODIFY number int NOT NULL, DROP KEY number; UPDATE {t} SET n = 3",
		"wider counter":         "ALTER TABLE {t} MODIFY number bigint AUTO_INCREMENT; INSERT INTO {t} (id, number) VALUES (2, 5000000000)",
		"division by zero":      "UPDATE {t} SET n = 0",
	}

	withinMySQL(t, func(_ *testing.T, m *mysqlMove) {
		each := func(statements func(name string) string) {
			for name := range migrations {
				m.change(strings.ReplaceAll(statements(name), "{t}", strings.ReplaceAll(name, " ", "_")))
			}
		}

		m.Choices.Schema = db.SchemaFull
		m.change("SET sql_mode = ''; CREATE TABLE copied (id int PRIMARY KEY, share int AS (1 DIV id) STORED); INSERT INTO copied (id) VALUES (0)")
		each(func(string) string {
			return `CREATE TABLE {t} (id int PRIMARY KEY, number int AUTO_INCREMENT, n int, v int AS (n + 1), s int AS (100 DIV n + v) STORED,
				UNIQUE number (number), KEY v (v), CONSTRAINT small_{t} CHECK (n < 9)); INSERT INTO {t} (id, n) VALUES (1, 1)`
		})
		m.drain()

		each(func(name string) string { return migrations[name] })
		m.drain()
		(&verifiedPair{pair: m.pair}).wantClean()

		m.finishLeaving()
		m.wantSameDumps()
	})
}

func BenchmarkBoundFinishOfSixtyMySQLTables(b *testing.B) {
	for name, server := range map[string]*harness.MySQLAccess{"MySQL": &harness.MySQL(b).MySQLAccess, "MariaDB": &harness.MariaDB(b).MySQLAccess} {
		b.Run(name, func(b *testing.B) {
			for range b.N {
				finishSixtyTables(b, server)
			}
		})
	}
}

// finishSixtyTables leaves out the comparison of the rows, whose time depends on their number.
func finishSixtyTables(b *testing.B, server *harness.MySQLAccess) {
	b.StopTimer()
	from, to := server.NewDatabase(b), server.NewDatabase(b)
	source, target := server.Connect(b, from), server.Connect(b, to)
	for n := range 20 {
		harness.MariaDBExec(b, source, "SET GLOBAL binlog_row_metadata = 'FULL';"+strings.ReplaceAll(ordinaryTables, "{n}", fmt.Sprint(n)))
	}

	config := systems.Config{SourceURL: server.URL(from), TargetURL: server.URL(to), Settings: replica.Settings{Connections: 2}}
	config.Log, config.Choices.Schema = slog.New(slog.DiscardHandler), db.SchemaFull
	s, err := systems.Open(config)
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()

	drain := func(ctx context.Context) (int64, error) {
		return 0, s.Run(ctx, replica.Job{Owner: state.Owner{ID: time.Now().String()}, Drains: true})
	}
	if _, err := drain(b.Context()); err != nil {
		b.Fatal(err)
	}

	before := storageIDs(b, target)
	b.StartTimer()
	_, err = s.Finisher().Finish(b.Context(), finish.Options{Drain: drain, Verify: func(context.Context) error { return nil }, OnStep: func(string) {}, NeedsEqualSchemas: true})
	if b.StopTimer(); err != nil {
		b.Fatal(err)
	}

	wantNoRebuild(b, target, before)
}
