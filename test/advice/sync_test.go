//go:build servers

package advice

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

func TestSyncLogLost(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newCluster)
	p.flags = "--name shop"
	p.applyRoute("name: shop")
	p.must("mqbctl pause r")
	p.dropSlot()
	p.inSource("DELETE FROM orders WHERE id <= 10")
	p.must("mqbctl resume r")

	advised, cost := take(t, remedy.SyncLogLost, p.awaitAdvice("mqbctl sync recopy")), p.watchTarget()
	if status := p.fails(p.fillIn("mqbctl sync status SOURCE TARGET --name shop")); !strings.Contains(status, advised.commands[0]) {
		t.Errorf("the status has other advice:\n%s", status)
	}

	p.must("mqbctl pause r")
	advised.check(t, tally{twice: p.followRecopy(advised, 0), deleted: cost().deleted}, tally{twice: 120, deleted: 10})
}

func TestSyncStuckAtTextThatIsNotUTF8(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.useSource(newSyncSource(t, "ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0"))
	p.drain()
	p.inSource(`UPDATE orders SET note = E'caf\351' WHERE id = 1`)

	advised, cost := take(t, remedy.SyncStuck, p.stops()), p.watchTarget()
	p.inSource("UPDATE orders SET note = convert_from(convert(convert_to(note, 'SQL_ASCII'), 'LATIN1', 'UTF8'), 'UTF8') WHERE id = 1")

	// The narrower remedy doesn't work.
	p.must(p.fillIn("mqbctl sync recopy SOURCE TARGET orders"))
	p.stops()

	advised.check(t, tally{twice: p.followRecopy(advised, 0), deleted: cost().deleted}, tally{twice: 130})
}

func TestSyncSourceReplaced(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.flags = "--name shop"
	p.drain()
	p.useSource(newSyncSource(t, ""))
	p.inSource("DELETE FROM orders WHERE id <= 5")

	advised, cost := take(t, remedy.SyncSourceReplaced, p.stops()), p.watchTarget()
	advised.check(t, tally{twice: p.followRecopy(advised, 0), deleted: cost().deleted}, tally{twice: 125, deleted: 5})
}

func TestSyncSourceGone(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.flags = "--name shop --overwrite"
	p.drain()
	p.inSource("DELETE FROM orders WHERE id <= 5")
	old := p.source
	p.useSource(newSyncSource(t, ""))

	advised, cost := take(t, remedy.SyncSourceGone, p.fails(p.fillIn("mqbctl sync drop SOURCE TARGET --name shop"))), p.watchTarget()
	shown := p.followShown(advised)
	if changed := cost(); changed != (tally{}) {
		t.Errorf("the drop has changed rows: %+v", changed)
	}

	copied := p.drain()
	p.useSource(old)
	advised.check(t, tally{lost: p.differences(), twice: copied}, tally{lost: 5, twice: 130})

	p.dropSlotAsIn(shown)
}

// dropSlotAsIn runs the statement in a message, which must leave nothing in the source.
func (p *syncPair) dropSlotAsIn(said string) {
	p.t.Helper()
	_, statement, _ := strings.Cut(said, "DO $$")
	statement, _, _ = strings.Cut(statement, "\n")
	harness.PostgresExec(p.t, p.source, "DO $$"+statement)

	const leftovers = "SELECT (SELECT count(*) FROM pg_publication) + count(*) FROM pg_replication_slots WHERE database = current_database()"
	if count := harness.PostgresValue[int](p.t, p.source, leftovers); count > 0 {
		p.t.Errorf("the source keeps %d slots and publications", count)
	}
}

//tier:soak column
func TestSyncTableDamaged(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]string{"table": "DROP TABLE copy.orders", "column": "ALTER TABLE copy.orders DROP note"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSyncPair(t, newLab)
			p.schema, p.flags = "copy", "--name shop --rename-schemas public=copy"
			p.drain()
			p.inTarget(damage)
			p.inSource("UPDATE orders SET note = 'paid' WHERE id = 1")

			advised := take(t, remedy.SyncTableDamaged, p.stops())
			advised.check(t, tally{twice: p.followRecopy(advised, 1)}, tally{twice: 100})
		})
	}
}

func TestSyncValueUnfit(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.inTarget("CREATE TABLE orders (id int PRIMARY KEY, code smallint, note text)")

	// The first copy reads the changed value, and can't be asked for another one.
	p.inSource("UPDATE orders SET code = 100000 WHERE id = 1")
	if said := p.stops(); !strings.Contains(said, "change the value in the source") || strings.Contains(said, "recopy") {
		t.Errorf("the first copy says: %s", said)
	}

	p.inSource("UPDATE orders SET code = 1 WHERE id = 1")
	p.drain()

	p.inSource("UPDATE orders SET code = 100000 WHERE id = 1")
	advised, cost := take(t, remedy.SyncValueUnfit, p.stops()), p.watchTarget()
	p.inSource("UPDATE orders SET code = 1000 WHERE id = 1")
	advised.check(t, tally{twice: p.followRecopy(advised, 2), deleted: cost().deleted}, tally{twice: 100})
}

// newSyncRefusal returns a sync whose target has an extra row with the unique value of a new row.
func newSyncRefusal(t *testing.T) (*syncPair, advice) {
	p := newSyncPair(t, newLab)
	p.drain()
	p.inTarget("INSERT INTO orders VALUES (999, 101, 'extra')")
	p.inSource("INSERT INTO orders VALUES (101, 101, 'new')")
	return p, take(t, remedy.SyncConstraintRefuses, p.stops())
}

func TestSyncUniqueIndexRefusesUntilARepair(t *testing.T) {
	t.Parallel()
	p, advised := newSyncRefusal(t)
	advised, cost := advised.between(t, "otherwise", "if the sync still stops"), p.watchTarget()
	p.followShown(advised)
	advised.check(t, cost(), tally{twice: 1, deleted: 1})

	p.drain()
	p.wantEqual()
}

func TestSyncUniqueIndexRefusesUntilANewCopy(t *testing.T) {
	t.Parallel()
	p, advised := newSyncRefusal(t)
	advised, cost := advised.between(t, "if the sync still stops", ""), p.watchTarget()
	advised.check(t, tally{twice: p.followRecopy(advised, 1), deleted: cost().deleted}, tally{twice: 101, deleted: 1})
}

//tier:soak
func TestSyncForeignKeyLacksItsRow(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)

	// The sync of a superuser skips foreign keys.
	role := harness.PostgresValue[string](t, p.target, "SELECT current_database()")
	p.inTarget("CREATE ROLE " + role + " LOGIN; ALTER DATABASE " + role + " OWNER TO " + role)
	p.words["TARGET"] = strings.Replace(p.target, "postgres@", role+"@", 1)

	p.inSource("ALTER TABLE orders ADD buyer int REFERENCES users")
	p.drain()
	p.inTarget("ALTER TABLE orders ADD FOREIGN KEY (buyer) REFERENCES users; DELETE FROM users WHERE id = 7")
	p.inSource("UPDATE orders SET buyer = 7 WHERE id = 1")

	advised, cost := take(t, remedy.SyncConstraintRefuses, p.stops()).between(t, "otherwise", "if the sync still stops"), p.watchTarget()
	p.followShown(advised)
	advised.check(t, cost(), tally{twice: 2})

	p.drain()
	p.wantEqual()
}

func TestSyncRowsDiffer(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newCluster)
	p.schema = "copy"
	p.applyRoute("name: shop, rename_schemas: {public: copy}, verify_every: 1s")

	const damage = "DELETE FROM copy.orders WHERE id <= 2; UPDATE copy.orders SET note = 'wrong' WHERE id = 3; INSERT INTO copy.orders VALUES (998), (999)"
	p.inTarget(damage)
	p.awaitAdvice("mqbctl doctor")
	advised, cost := take(t, remedy.SyncRowsDiffer, p.awaitLine("mqbctl doctor", "writes 3 rows again, and deletes 2 rows")), p.watchTarget()
	p.awaitLine("mqbctl sync status SOURCE TARGET --name shop", advised.commands[0])
	p.awaitLine("mqbctl verify SOURCE TARGET --name shop", strings.TrimSpace(advised.text))

	p.followShown(advised)
	advised.check(t, cost(), tally{twice: 3, deleted: 2})
	p.wantEqual()

	// A repair can't bring a column back.
	p.inTarget("ALTER TABLE copy.orders DROP note")
	advised = take(t, remedy.SyncTableDamaged, p.awaitLine("mqbctl doctor", "sync recopy"))
	p.must("mqbctl pause r")
	p.flags = "--name shop --rename-schemas public=copy"
	advised.check(t, tally{twice: p.followRecopy(advised, 0)}, tally{twice: 100})
}

func TestSyncRepairKeepsTheFlagsOfVerify(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.inTarget(syncTables + "; UPDATE orders SET note = 'own'; UPDATE orders SET code = -1 WHERE id = 1")

	advised, cost := take(t, remedy.SyncRowsDiffer, p.fails(p.fillIn("mqbctl verify SOURCE TARGET --exclude-columns orders.note"))), p.watchTarget()
	p.followShown(advised)
	advised.check(t, cost(), tally{twice: 1})
}

//tier:soak
func TestSyncTooManyRowsDiffer(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newCluster)
	p.inSource("INSERT INTO orders SELECT i, i, 'new' FROM generate_series(101, 400000) i")
	p.applyRoute("connections: 2")
	p.inTarget("UPDATE orders SET note = 'wrong'")

	advised := take(t, remedy.SyncTableDamaged, p.fails(p.fillIn("mqbctl verify SOURCE TARGET")))
	p.must("mqbctl pause r")
	advised.check(t, tally{twice: p.followRecopy(advised, 0)}, tally{twice: 400000})
}

//tier:soak rename|empty
func TestSyncTargetHasRows(t *testing.T) {
	t.Parallel()
	for _, way := range []struct {
		name, from, to, sql, flag string
		deleted                   int
	}{
		{"rename", "To keep", "Otherwise", "ALTER TABLE orders RENAME TO kept", "", 0},
		{"empty", "Otherwise", "Or add", "TRUNCATE orders", "", 2},
		{"overwrite", "Or add", "", "", "--overwrite", 2},
	} {
		t.Run(way.name, func(t *testing.T) {
			t.Parallel()
			p := newSyncPair(t, newLab)
			p.inTarget("CREATE TABLE orders (id int PRIMARY KEY, code int, note text); INSERT INTO orders VALUES (998), (999); CREATE VIEW old AS TABLE orders")

			advised := take(t, remedy.SyncTargetHasRows, p.stops()).between(t, way.from, way.to)
			p.inTarget(way.sql)
			p.flags = way.flag
			p.drain()
			p.wantEqual()

			left := harness.PostgresValue[int](t, p.target, "SELECT count(*) FROM old WHERE id > 100")
			advised.check(t, tally{deleted: 2 - left}, tally{deleted: way.deleted})
		})
	}
}

func TestSyncInTheWayOfAnother(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.flags = "--name first"
	p.drain()
	p.inSource("UPDATE orders SET note = 'paid' WHERE id <= 5")

	p.flags = "--name second --overwrite"
	advised := take(t, remedy.SyncInTheWay, p.stops())
	p.followShown(advised)
	advised.check(t, tally{lost: p.differences(), twice: p.drain()}, tally{lost: 5, twice: 130})
	p.wantEqual()
}

//tier:soak
func TestSyncOfADeletedRoute(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newCluster)
	p.applyRoute("name: shop")
	said, err := p.try("mqbctl delete r", "yes\n")
	if err != nil {
		t.Fatal(err, said)
	}

	p.inSource("UPDATE orders SET note = 'paid' WHERE id <= 5")
	advised := take(t, remedy.SyncInTheWay, said).between(t, "stop the sync", "\n")
	p.followShown(advised)

	p.flags = "--name shop --overwrite"
	advised.check(t, tally{lost: p.differences(), twice: p.drain()}, tally{lost: 5, twice: 130})
}

func TestSyncFinished(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.flags = "--name shop --overwrite"
	p.drain()
	p.must(p.fillIn("mqbctl sync finish SOURCE TARGET --name shop"))
	p.inTarget("INSERT INTO orders VALUES (998), (999)")

	advised, cost := take(t, remedy.SyncFinished, p.stops()), p.watchTarget()
	p.followShown(advised)
	if changed := cost(); changed != (tally{}) {
		t.Errorf("the drop has changed rows: %+v", changed)
	}

	advised.check(t, tally{twice: p.drain(), deleted: cost().deleted}, tally{twice: 130, deleted: 2})
}

func TestSyncSlotUnread(t *testing.T) {
	t.Parallel()
	p := newSyncPair(t, newLab)
	p.drain()
	p.inSource("UPDATE orders SET note = 'paid' WHERE id <= 5")

	other := "mqbctl sync status SOURCE TARGET --name other"
	advised := take(t, remedy.SlotUnread, p.awaitLine(other, "gone for good"))
	p.dropSlotAsIn(p.awaitLine(other, "DO $$"))

	lost := p.differences()
	advised.check(t, tally{lost: lost, twice: p.followRecopy(take(t, remedy.SyncLogLost, p.stops()), 0)}, tally{lost: 5, twice: 130})
}
