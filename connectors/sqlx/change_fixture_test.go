//go:build servers

package sqlx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// mirror is an empty database. The output connects with the least rights, and the test as an administrator.
type mirror struct {
	t      *testing.T
	system string
	url    string
	// ownerURL may also alter tables.
	ownerURL string
	exec     func(statement string)
	// list returns the values of an expression for all rows of table t, sorted and separated by spaces.
	list func(expression, order string) string
}

// eachMirror runs a test with each system.
func eachMirror(t *testing.T, test func(t *testing.T, db mirror)) {
	t.Parallel()
	for _, system := range []string{"PostgreSQL", "MySQL", "MariaDB", "SQLite"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			test(t, newMirror(t, system))
		})
	}
}

func newMirror(t *testing.T, system string) mirror {
	db := mirror{t: t, system: system}
	var conn *sql.Conn
	switch system {
	case "PostgreSQL":
		admin := harness.Postgres(t).NewDatabase(t)
		db.ownerURL = admin
		db.url = harness.PostgresRole(t, admin, harness.PostgresWriter)
		db.exec = func(statement string) { harness.PostgresExec(t, admin, statement) }
		db.list = func(expression, order string) string {
			return harness.PostgresValue[string](t, admin, "SELECT coalesce(string_agg("+expression+", ' ' ORDER BY "+order+"), '') FROM t")
		}

		return db
	case "SQLite":
		file := databases[system](t)
		db.url, db.ownerURL, conn = file.url, file.url, file.open(t)
	case "MySQL":
		name := harness.MySQL(t).NewDatabase(t)
		db.ownerURL = harness.MySQL(t).UserURL(t, name, harness.MySQLRights{Database: harness.MySQLWriter.Database + ", ALTER"})
		db.url, conn = harness.MySQL(t).UserURL(t, name, harness.MySQLWriter), harness.MySQL(t).Connect(t, name)
	case "MariaDB":
		name := harness.MariaDB(t).NewDatabase(t)
		db.ownerURL = harness.MariaDB(t).UserURL(t, name, harness.MySQLRights{Database: harness.MySQLWriter.Database + ", ALTER"})
		db.url, conn = harness.MariaDB(t).UserURL(t, name, harness.MySQLWriter), harness.MariaDB(t).Connect(t, name)
	}

	db.exec = func(statement string) { harness.MariaDBExec(t, conn, statement) }
	db.list = func(expression, order string) string {
		var rows []string
		for _, row := range selectRows(t, conn, "SELECT "+expression+" FROM t ORDER BY "+order) {
			rows = append(rows, string(row))
		}

		return strings.Join(rows, " ")
	}

	return db
}

// expect compares some columns of all rows, such as "1|a 2|-". NULL is "-".
func (db mirror) expect(columns, want string) {
	db.t.Helper()
	names, text := strings.Split(columns, ", "), "char"
	if db.system == "PostgreSQL" {
		text = "text"
	}

	var values []string
	for _, name := range names {
		values = append(values, "COALESCE(CAST("+name+" AS "+text+"), '-')")
	}

	if got := db.list("CONCAT("+strings.Join(values, ", '|', ")+")", names[0]); got != want {
		db.t.Errorf("%s:\ngot  %s\nwant %s", columns, got, want)
	}
}

// start opens an output for table t.
func (db mirror) start(cfg sqlx.Config, key ...string) *run {
	db.t.Helper()
	cfg.URL, cfg.Table, cfg.Columns, cfg.Key = db.url, "t", "auto", key
	return start(db.t, cfg, 1)
}

// feed builds the batch of a database input.
type feed struct {
	*message.Batch
	table       *message.Table
	transaction string
}

// newFeed returns the changes of a table whose first column is its key.
func newFeed(columns ...string) *feed {
	table := &message.Table{System: message.SystemPostgres, Schema: "shop", Name: "orders", Key: []int{0}}
	for _, name := range columns {
		table.Columns = append(table.Columns, message.Column{Name: name, Nullable: true})
	}

	return &feed{Batch: message.NewBatch(), table: table, transaction: "0/1"}
}

func (f *feed) add(op message.Op, payload string) *feed {
	f.Append([]byte(payload), int64(f.Len()), int64(f.Len()+1))
	f.AddText("postgres.lsn", f.transaction)
	f.Describe(f.table, op)
	return f
}

func (f *feed) insert(payload string) *feed { return f.add(message.OpInsert, payload) }
func (f *feed) update(payload string) *feed { return f.add(message.OpUpdate, payload) }
func (f *feed) remove(payload string) *feed { return f.add(message.OpDelete, payload) }
func (f *feed) truncate() *feed             { return f.add(message.OpTruncate, "{}") }

func (f *feed) unchanged(column string) *feed {
	f.NoteUnchanged(f.table.Index(column))
	return f
}

func (f *feed) before(column, value string) *feed {
	f.NoteBefore(f.table.Index(column), []byte(value))
	return f
}

// brokered adds a message without a description. metadata has names and values.
func (f *feed) brokered(payload string, metadata ...string) *feed {
	f.Append([]byte(payload), int64(f.Len()), int64(f.Len()+1))
	for i := 0; i < len(metadata); i += 2 {
		f.AddText("postgres."+metadata[i], metadata[i+1])
	}

	return f
}

// apply commits the feed like a route that drops bad records, and empties it. Each bad record must have
// an error with the next of the texts.
func (r *run) apply(t *testing.T, f *feed, refusals ...string) {
	t.Helper()
	got, err := r.commitGood(t.Context(), f.Batch)
	if err != nil {
		t.Fatal(err)
	}

	f.Batch = message.NewBatch()
	if len(got) != len(refusals) {
		t.Fatalf("refused %q, want %q", got, refusals)
	}

	for n, want := range refusals {
		if !strings.Contains(got[n], want) {
			t.Errorf("refused with %q, want %q", got[n], want)
		}
	}
}

func (r *run) commitGood(ctx context.Context, batch *message.Batch) (refusals []string, err error) {
	txn := r.writer.Begin()
	defer txn.Discard()
	var bad *connectors.RowsError
	if errors.As(txn.Add(batch, 0, batch.Len()), &bad) {
		for _, row := range bad.Rows {
			refusals = append(refusals, fmt.Sprint(row.Err))
		}
	}

	for {
		if err := r.commitTxn(ctx, txn); !errors.As(err, &bad) {
			return refusals, err
		}

		for n, row := range bad.Rows {
			refusals = append(refusals, fmt.Sprint(row.Err))
			txn.Drop(row.Index - n)
		}
	}
}
