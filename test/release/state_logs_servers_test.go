//go:build servers

package release

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

// insertRows returns the statements of loggedServer.insert.
func insertRows(table, timeType string, first, last int) string {
	var rows []string
	for id := first; id <= last; id++ {
		rows = append(rows, fmt.Sprintf(`(%d, 'note-%[1]d. "é"', %[1]d.50, '2026-01-31 10:00:00.123456')`, id))
	}

	const columns = "id integer PRIMARY KEY, note text, price numeric(10,2), created "
	return fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s); INSERT INTO %[1]s VALUES %[3]s", table, columns+timeType, strings.Join(rows, ", "))
}

// replaceTree replaces the files of a stopped server, and keeps their owner.
func replaceTree(t *testing.T, dir string, files fixture) {
	var owner syscall.Stat_t
	must(t, syscall.Stat(dir, &owner))
	must(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
	files.writeTree(t, dir)

	for _, name := range append(slices.Collect(maps.Keys(files)), ".") {
		must(t, os.Chown(filepath.Join(dir, name), int(owner.Uid), int(owner.Gid)))
	}
}

// walServer is a PostgreSQL that serves one scenario. Its dump is its data directory, since nothing else keeps
// slots and LSNs. So its major version must stay the same.
type walServer struct {
	fixedURL
	own *harness.PostgresServer
	dir string
}

var walPorts = map[string]int{"log-postgres-to-postgres": 17008, "masks-postgres": 17010, "moves-postgres": 17011}

func openWAL(t *testing.T, scenario string, addresses *forwarder) server {
	own := harness.StartPostgresVersion(t, 18)
	admin := own.URL("postgres")
	harness.PostgresExec(t, admin, "SELECT pg_switch_wal(); CHECKPOINT") // the dump doesn't need the log of initdb
	return walServer{forwardURL(t, addresses, walPorts[scenario], admin), own, harness.PostgresValue[string](t, admin, "SHOW data_directory")}
}

func (s walServer) databaseURL(name string) string {
	return strings.TrimSuffix(s.url(), "postgres") + name
}

func (s walServer) toolsDir() string { return filepath.Dir(s.own.Program("pg_dump")) }

func (s walServer) insert(t *testing.T, table string, first, last int) {
	harness.PostgresExec(t, s.url(), insertRows(table, "timestamp", first, last))
}

func (s walServer) drop(t *testing.T, table string) {
	harness.PostgresExec(t, s.url(), "DROP TABLE "+table)
}

func (walServer) captureInput(table string) string {
	return fmt.Sprintf(`postgres_cdc: {url: "$WAL", publication: %s, create_publication: true, publication_tables: [%[1]s], slot_name: %[1]s, consume: capture_all}`, table)
}

func (s walServer) dump(t *testing.T) []byte {
	for _, template := range []string{"template0", "template1"} {
		harness.PostgresExec(t, s.url(), "ALTER DATABASE "+template+" IS_TEMPLATE false")
		harness.PostgresExec(t, s.url(), "DROP DATABASE "+template)
	}

	current := harness.PostgresValue[string](t, s.url(), "SELECT 'pg_wal/' || pg_walfile_name(pg_current_wal_lsn())")
	s.own.Stop()
	defer s.own.Restart(t)

	files := readTree(t, s.dir)
	maps.DeleteFunc(files, func(name string, _ []byte) bool {
		return name == "postmaster.opts" || strings.HasPrefix(name, "pg_wal/0") && name != current
	})
	files["postgresql.conf"] = nil

	// The catalogs of the databases are nearly equal, but too far apart for gzip.
	compressor, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(16<<20))
	must(t, err)
	return compressor.EncodeAll(files.archive(t), nil)
}

func (s walServer) restore(t *testing.T, dump []byte, _ func([]byte) []byte) {
	if new(zstd.Header).Decode(dump) == nil { // the dump of 93ac0d1 is plain
		dump = decompress(t, "dump.zst", dump)
	}

	s.own.Stop()
	replaceTree(t, s.dir, readArchive(t, bytes.NewReader(dump)))
	s.own.Restart(t)
}

func (walServer) results(*testing.T) fixture { return nil }

// binlogServer is a MariaDB that serves one scenario. Its dump has all statements, which get the same GTIDs and times again.
type binlogServer struct {
	fixedURL
	conn       *sql.Conn
	statements []string
}

func openBinlog(t *testing.T, scenario string, addresses *forwarder) server {
	own := harness.StartMariaDB(t, "--binlog-row-metadata=FULL")
	conn := own.Connect(t, "mysql")
	harness.MariaDBExec(t, conn, "RESET MASTER; CREATE DATABASE shop CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci; USE shop")

	port := 17100 + int(crc32.ChecksumIEEE([]byte(scenario))%900)
	return &binlogServer{fixedURL: forwardURL(t, addresses, port, own.URL("shop")), conn: conn}
}

func (s *binlogServer) execute(t *testing.T, statement string) {
	statement = fmt.Sprintf("SET timestamp = %d; %s", time.Now().Unix(), statement)
	harness.MariaDBExec(t, s.conn, statement)
	s.statements = append(s.statements, statement)
}

func (s *binlogServer) insert(t *testing.T, table string, first, last int) {
	s.execute(t, insertRows(table, "datetime(6)", first, last))
}

func (s *binlogServer) drop(t *testing.T, table string) { s.execute(t, "DROP TABLE "+table) }

func (*binlogServer) captureInput(table string) string {
	return `mysql_cdc: {url: "$BINLOG", consume: capture_all, tables: ` + table + "}"
}

func (s *binlogServer) dump(t *testing.T) []byte { return toJSON(t, s.statements) }

func (s *binlogServer) restore(t *testing.T, dump []byte, _ func([]byte) []byte) {
	for _, statement := range fromJSON[[]string](t, dump) {
		harness.MariaDBExec(t, s.conn, statement)
	}
}

func (*binlogServer) results(*testing.T) fixture { return nil }

// oplogServer is a MongoDB that serves one scenario, with the databases shop and target. Its dump is its data
// directory, since nothing else keeps resume tokens valid.
type oplogServer struct {
	fixedURL
	own     *harness.MongoServer
	client  *mongo.Client
	address string
}

func openOplog(t *testing.T, _ string, addresses *forwarder) server {
	own := harness.StartMongo(t, "--setParameter", "shutdownTimeoutMillisForSignaledShutdown=0")
	address := addresses.forward(t, 17009, own.Addr)
	return oplogServer{fixedURL(own.URLAt(address, "shop")), own, own.NewDatabase(t).Client(), address}
}

func (s oplogServer) insert(t *testing.T, table string, first, last int) {
	var documents []bson.D
	for id := first; id <= last; id++ {
		documents = append(documents, bson.D{{Key: "_id", Value: id}, {Key: "id", Value: id}, {Key: "note", Value: fmt.Sprintf(`note-%d. "é"`, id)}})
	}

	session, err := s.client.StartSession()
	must(t, err)
	defer session.EndSession(t.Context())

	_, err = session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
		return s.client.Database("shop").Collection(table).InsertMany(ctx, documents)
	})
	must(t, err)
}

func (s oplogServer) drop(t *testing.T, table string) {
	must(t, s.client.Database("shop").Collection(table).Drop(t.Context()))
}

func (oplogServer) captureInput(table string) string {
	return `mongodb: {url: "$OPLOG", database: shop, collection: ` + table + "}"
}

func (s oplogServer) dump(t *testing.T) []byte {
	// The restored server has another port, and must find itself among the members.
	set := bson.M{"_id": "rs0", "version": 2, "members": bson.A{bson.M{"_id": 0, "host": s.address}}}
	must(t, s.client.Database("admin").RunCommand(t.Context(), bson.D{{Key: "replSetReconfig", Value: set}, {Key: "force", Value: true}}).Err())
	must(t, s.client.Database("local").Collection("startup_log").Drop(t.Context()))
	must(t, s.client.Disconnect(t.Context()))

	s.own.Process().Signal(syscall.SIGTERM)
	must(t, s.own.Process().Wait())
	must(t, os.RemoveAll(filepath.Join(s.own.Dir, "journal")))
	return readTree(t, s.own.Dir).archive(t)
}

func (s oplogServer) restore(t *testing.T, dump []byte, _ func([]byte) []byte) {
	s.own.Process().Kill()
	replaceTree(t, s.own.Dir, readArchive(t, bytes.NewReader(dump)))
	s.own.Restart(t)
}

func (oplogServer) results(*testing.T) fixture { return nil }

func (s oplogServer) rows(t *testing.T, table string) string {
	return mongoText(t, s.client.Database("target"), table)
}

// mongoText returns a line for each document of a collection.
func mongoText(t *testing.T, db *mongo.Database, collection string) string {
	documents := mongoServer{db: db}.documents(t, collection, options.Find())
	return sortedLines(lists.Map(documents, func(document json.RawMessage) string { return string(document) }))
}
