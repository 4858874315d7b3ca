//go:build servers

package mysqlcdc_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// server is a MySQL or MariaDB server.
type server interface {
	NewDatabase(t testing.TB) string
	UserURL(t testing.TB, db string, rights harness.MySQLRights) string
	Connect(t testing.TB, db string) *sql.Conn
}

// onBoth runs a test with MariaDB and with MySQL.
func onBoth(t *testing.T, test func(t *testing.T, server server)) {
	t.Run("MariaDB", func(t *testing.T) { test(t, harness.MariaDB(t)) })
	t.Run("MySQL", func(t *testing.T) { test(t, harness.MySQL(t)) })
}

// database is an empty database.
type database struct {
	// url has the least rights, and copyURL those for capture_all.
	url, copyURL string
	name         string
	conn         *sql.Conn
	// output is that of the route, if it matters.
	output string
}

func newDatabase(t testing.TB, server server, query string) *database {
	t.Helper()
	name := server.NewDatabase(t)
	db := openDatabase(t, server, name)
	db.exec(t, "SET GLOBAL binlog_row_metadata = 'FULL'; "+query)
	return db
}

func openDatabase(t testing.TB, server server, name string) *database {
	t.Helper()
	return &database{
		url: server.UserURL(t, name, harness.MySQLChangeReader), copyURL: server.UserURL(t, name, harness.MySQLCopyingChangeReader),
		name: name, conn: server.Connect(t, name),
	}
}

func (db *database) exec(t testing.TB, query string) {
	t.Helper()
	harness.MariaDBExec(t, db.conn, query)
}

// newSource makes the source with more keys, such as ", tables: t".
func (db *database) newSource(t testing.TB, keys string) connectors.Source {
	t.Helper()
	url := db.url
	if strings.Contains(keys, "capture_all") {
		url = db.copyURL
	}

	input := fmt.Sprintf("mysql_cdc: {url: %q%s}", url, keys)
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {%s}\noutput: {%s}\n", input, cmp.Or(db.output, `"null": {}`)), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

const filler = 500

func payload(i int) []byte {
	return fmt.Appendf(nil, `{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", filler))
}

// insertRows adds rows in transactions of different sizes.
func (db *database) insertRows(t *testing.T, from, n int) {
	t.Helper()
	for size := 1; n > 0; size = size*3 + 1 {
		size = min(size, n)
		rows := make([]string, size)
		for i := range rows {
			rows[i] = fmt.Sprintf("(%d, repeat('x', %d))", from+i, filler)
		}

		db.exec(t, "INSERT INTO t VALUES "+strings.Join(rows, ", "))
		from, n = from+size, n-size
	}
}

//tier:soak large
func TestSource(t *testing.T) {
	t.Run("small", func(t *testing.T) { testSource(t, 20) })
	t.Run("large", func(t *testing.T) { testSource(t, 60) })
}

func testSource(t *testing.T, records int) {
	onBoth(t, func(t *testing.T, server server) {
		sourcetest.Run(t, sourcetest.Harness{
			Records: records,
			New: func(t *testing.T) *sourcetest.Subject {
				db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
				begin := startPosition(t, db.newSource(t, ""))
				return &sourcetest.Subject{
					Spec:      &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
					Open:      func(t *testing.T) connectors.Source { return &startedSource{db.newSource(t, ""), begin} },
					Append:    db.insertRows,
					Payload:   payload,
					Resumes:   true,
					AppendBad: func(t *testing.T) { db.exec(t, "INSERT INTO t VALUES (-floor(rand() * 1000000), repeat('x', 2000))") },
				}
			},
		})
	})
}

// startedSource begins at a position, as a route that was started before the first change.
type startedSource struct {
	connectors.Source
	begin message.Position
}

func (s *startedSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if claim.Record.Position.IsZero() {
		claim.Record.Position = s.begin
	}

	return s.Source.Open(ctx, claim)
}

// startPosition returns the position of a first start.
func startPosition(t testing.TB, source connectors.Source) message.Position {
	t.Helper()
	reader := mustOpen(t, source, message.Position{})
	defer reader.Close()

	batch, err := reader.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Release()

	return batch.End
}

// openRun opens a run at a position, as a new owner does.
func openRun(t testing.TB, source connectors.Source, from message.Position) (connectors.Reader, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	reader, err := source.Open(ctx, connectors.Claim{
		Record: checkpoint.Record{Position: from}, Budget: message.NewBudget(message.DefaultBudget),
		Spec:   &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 16 << 20},
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
		Log:    slog.New(slog.DiscardHandler),
	})
	if err == nil {
		t.Cleanup(func() { _ = reader.Close() })
	}

	return reader, err
}

func mustOpen(t testing.TB, source connectors.Source, from message.Position) connectors.Reader {
	t.Helper()
	reader, err := openRun(t, source, from)
	if err != nil {
		t.Fatal(err)
	}

	return reader
}
