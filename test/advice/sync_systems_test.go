//go:build servers

package advice

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestSyncTableDamagedInSQLite(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]string{
		"table":  "DROP TABLE orders",
		"column": "ALTER TABLE orders DROP note",
		"key":    "CREATE TABLE loose AS SELECT * FROM orders; DROP TABLE orders; ALTER TABLE loose RENAME TO orders",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSyncPair(t, newLab)
			path := filepath.Join(p.Dir, "shop.db")
			p.words["TARGET"] = "sqlite://" + path
			p.drain()
			harness.SQLiteExec(t, path, damage)
			p.inSource("UPDATE orders SET note = 'paid' WHERE id = 1")

			advised := take(t, remedy.SyncTableDamaged, p.stops())
			advised.check(t, tally{twice: p.recopy(advised, 1)}, tally{twice: 100})
			p.must(p.fillIn("mqbctl verify SOURCE TARGET"))
		})
	}
}

//tier:soak
func TestSyncLogLostInMySQL(t *testing.T) {
	t.Parallel()
	server, p := harness.StartMySQL(t, "--binlog-row-metadata=FULL"), &syncPair{lab: newLab(t), flags: "--name shop"}
	database, path := server.NewDatabase(t), filepath.Join(p.Dir, "shop.db")
	p.words["SOURCE"], p.words["TARGET"] = server.URL(database), "sqlite://"+path
	source := server.Connect(t, database)
	harness.MariaDBExec(t, source, "CREATE TABLE orders (id int PRIMARY KEY)")
	harness.MariaDBExec(t, source, "INSERT INTO orders VALUES (1), (2), (3)")
	p.drain()

	harness.MariaDBExec(t, source, "DELETE FROM orders WHERE id = 1")
	harness.MariaDBExec(t, source, "RESET BINARY LOGS AND GTIDS")
	said := p.stops()
	if count := strings.Count(said, "sync recopy"); count != 1 {
		t.Errorf("the error has the command %d times: %s", count, said)
	}

	advised := take(t, remedy.SyncLogLost, said)
	p.followShown(advised)
	copied := p.drain()
	advised.check(t, tally{twice: copied, deleted: 3 - harness.SQLiteValue[int](t, path, "SELECT count(*) FROM orders")}, tally{twice: 2, deleted: 1})
}
