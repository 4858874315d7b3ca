//go:build servers

package console

import (
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestEachDatabaseNamesItsCausesOnBothSides(t *testing.T) {
	t.Parallel()
	mysql := harness.StartMySQL(t, "--performance-schema=ON") // the default, which the shared server turns off
	openMySQL := func(t *testing.T) sqlDatabase { return openMySQLFamily(t, &mysql.MySQLAccess, `session %d `) }

	breakages := map[string]breakage{"mongodb_input_right": revokeMongoRight("Input"), "mongodb_output_right": revokeMongoRight("Output")}
	for system, open := range map[string]func(*testing.T) sqlDatabase{"postgres": openPostgres, "mariadb": openMariaDB, "mysql": openMySQL, "sqlite": openSQLite} {
		for _, side := range []string{"Input", "Output"} {
			prefix := system + "_" + strings.ToLower(side)
			breakages[prefix+"_dropped"] = dropSQLTable(open, side)
			if prefix != "sqlite_input" { // readers don't wait for a writer
				breakages[prefix+"_locked"] = lockSQLTable(open, side)
			}
		}
	}

	checkBreakages(t, breakages)
}

// sqlDatabase has the table orders. exec uses one session, which can hold a lock.
type sqlDatabase struct {
	url          string
	exec         func(statement string)
	lock, unlock string
	// locked is a regular expression for the cause, with %s for the side.
	locked string
}

func openPostgres(t *testing.T) sqlDatabase {
	address := harness.Postgres(t).NewDatabase(t)
	conn := harness.PostgresConnect(t, address)
	return sqlDatabase{
		url: address, lock: "BEGIN; LOCK TABLE orders", unlock: "COMMIT",
		locked: fmt.Sprintf(`^The table orders of the %%s is locked by session %d `, conn.PgConn().PID()),
		exec: func(statement string) {
			_, err := conn.Exec(t.Context(), statement)
			fleettest.Must(t, err)
		},
	}
}

// MariaDB tells who holds the lock of a table only with a plugin.
func openMariaDB(t *testing.T) sqlDatabase {
	return openMySQLFamily(t, &harness.MariaDB(t).MySQLAccess, `(another session|session %d )`)
}

func openMySQLFamily(t *testing.T, server *harness.MySQLAccess, holder string) sqlDatabase {
	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	return sqlDatabase{
		url: server.URL(name), lock: "LOCK TABLES orders WRITE", unlock: "UNLOCK TABLES",
		locked: `^The table orders of the %s is locked by ` + fmt.Sprintf(holder, harness.MariaDBValue[int](t, conn, "SELECT CONNECTION_ID()")),
		exec:   func(statement string) { harness.MariaDBExec(t, conn, statement) },
	}
}

func openSQLite(t *testing.T) sqlDatabase {
	path := filepath.Join(t.TempDir(), "orders.db")
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(60000)&_pragma=journal_mode(wal)")
	fleettest.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1)

	return sqlDatabase{
		url: "sqlite://" + path, lock: "BEGIN IMMEDIATE", unlock: "COMMIT", locked: `^The database of the %s is locked by another session\.$`,
		exec: func(statement string) {
			_, err := db.ExecContext(t.Context(), statement)
			fleettest.Must(t, err)
		},
	}
}

// growingFile returns an input, and a function that adds an order to it.
func growingFile(t *testing.T) (input string, add func(id int)) {
	file, err := os.Create(filepath.Join(t.TempDir(), "orders.jsonl"))
	fleettest.Must(t, err)
	t.Cleanup(func() { _ = file.Close() })

	return fmt.Sprintf("file: {path: %q, format: raw}", file.Name()), func(id int) {
		_, err := fmt.Fprintf(file, `{"id": %d, "quantity": 1}`+"\n", id)
		fleettest.Must(t, err)
	}
}

// startSQLRoute starts a route with the table on one side. It returns two functions that give the route a second
// record: one while the table is broken, and one after its repair.
func startSQLRoute(t *testing.T, node *testNode, name string, db sqlDatabase, side string) (whileBroken, afterRepair func()) {
	db.exec(createOrders)
	defer node.awaitHealthy(t, name, 1)

	if side == "Input" {
		db.exec("INSERT INTO orders VALUES (1, 1)")
		node.apply(t, name, fmt.Sprintf("sqlx: {url: %q, table: orders, cursor_column: id}", db.url), `"null": {}`)
		return func() {}, func() { db.exec("INSERT INTO orders VALUES (2, 1)") }
	}

	input, add := growingFile(t)
	add(1)
	node.apply(t, name, input, fmt.Sprintf("sqlx: {url: %q, table: orders, columns: auto}", db.url))
	return func() { add(2) }, func() {}
}

func dropSQLTable(open func(*testing.T) sqlDatabase, side string) breakage {
	return func(t *testing.T, node *testNode, name string) brokenRoute {
		db := open(t)
		whileBroken, afterRepair := startSQLRoute(t, node, name, db, side)
		return brokenRoute{
			cause: `^The table \S*orders of the ` + strings.ToLower(side) + ` does not exist\.$`, next: "^Create ", check: side,
			breakIt: func() { db.exec("ALTER TABLE orders RENAME TO away"); whileBroken() },
			repair:  func() { db.exec("ALTER TABLE away RENAME TO orders"); afterRepair() },
		}
	}
}

func lockSQLTable(open func(*testing.T) sqlDatabase, side string) breakage {
	return func(t *testing.T, node *testNode, name string) brokenRoute {
		db := open(t)
		whileBroken, afterRepair := startSQLRoute(t, node, name, db, side)
		return brokenRoute{
			cause: fmt.Sprintf(db.locked, strings.ToLower(side)), next: "continues by itself", check: side,
			breakIt: func() { db.exec(db.lock); whileBroken() },
			repair:  func() { db.exec(db.unlock); afterRepair() },
		}
	}
}

func revokeMongoRight(side string) breakage {
	return func(t *testing.T, node *testNode, name string) brokenRoute {
		server := harness.SecuredMongo(t)
		db := server.NewDatabase(t)
		input, add := growingFile(t)
		address, output := server.OutputURL(t, db, "orders"), `"null": {}`
		if side == "Input" {
			address = server.InputURL(t, db, "orders")
			input = fmt.Sprintf("mongodb: {url: %q, database: %s, collection: orders, consume: capture_all}", address, db.Name())
			add = func(id int) {
				_, err := db.Collection("orders").InsertOne(t.Context(), bson.M{"_id": id})
				fleettest.Must(t, err)
			}
		} else {
			output = fmt.Sprintf("mongodb: {url: %q, database: %s, collection: orders}", address, db.Name())
		}

		add(1)
		node.apply(t, name, input, output)
		node.awaitHealthy(t, name, 1)

		// The user has one role, with the user's name.
		parsed, err := url.Parse(address)
		fleettest.Must(t, err)
		user := parsed.User.Username()
		change := func(command string) {
			admin := db.Client().Database(parsed.Query().Get("authSource"))
			fleettest.Must(t, admin.RunCommand(t.Context(), bson.D{{Key: command, Value: user}, {Key: "roles", Value: bson.A{user}}}).Err())
		}

		return brokenRoute{
			cause: `^The ` + strings.ToLower(side) + ` denies a permission`, next: "^Give the .*user", check: side,
			breakIt: func() { change("revokeRolesFromUser"); add(2) },
			repair:  func() { change("grantRolesToUser") },
		}
	}
}
