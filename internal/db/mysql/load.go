package mysql

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"io"

	"github.com/go-sql-driver/mysql"
)

// CodeLoadDisabled means that MariaDB runs with local_infile = OFF.
const CodeLoadDisabled = 4166

// LoadError is the server's refusal of the data of LoadData. The driver has then closed the connection, and so ended
// its transaction.
type LoadError struct{ Refusal error }

func (e *LoadError) Error() string { return "LOAD DATA has ended the connection: " + e.Refusal.Error() }

// Unwrap makes it a lost connection. The refusal stays hidden, since nobody can look for the bad row on that connection.
func (*LoadError) Unwrap() error { return mysql.ErrInvalidConn }

// LoadData sends data with LOAD DATA LOCAL INFILE. clauses is the rest of the statement, from INTO TABLE.
//
// The server skips rows that it would refuse in an INSERT, or changes their values, and only warns. So the
// caller must undo the statement unless it has added all rows without a warning.
func LoadData(ctx context.Context, conn *sql.Conn, data []byte, clauses string) (added, warnings int64, err error) {
	// The server names what the driver sends. The driver refuses files, but all connections of the process
	// share its readers. A random name keeps other servers from asking for this one.
	name, wasSent := rand.Text(), false
	mysql.RegisterReaderHandler(name, func() io.Reader {
		wasSent = true
		return bytes.NewReader(data)
	})
	defer mysql.DeregisterReaderHandler(name)

	result, err := conn.ExecContext(ctx, "LOAD DATA LOCAL INFILE 'Reader::"+name+"' "+clauses)
	if wasSent && Code(err) != 0 {
		return 0, 0, &LoadError{err}
	}

	if err != nil {
		return 0, 0, err
	}

	if added, err = result.RowsAffected(); err != nil {
		return 0, 0, err
	}

	err = conn.QueryRowContext(ctx, "SELECT @@warning_count").Scan(&warnings)
	return added, warnings, err
}
