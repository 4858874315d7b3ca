package mysql

import (
	"context"
	"database/sql"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// Process is a session of the server. Without the right PROCESS, a user sees only its own.
type Process struct {
	ID uint64
	// Host includes the port.
	User, Host, Database, Command, State, Statement sql.NullString
	Seconds                                         sql.NullInt64
}

// FindProcess returns the session with an id, or the zero Process. Its Statement is cut after 100 characters.
func FindProcess(ctx context.Context, db sqlrows.Querier, id uint64) (found Process, err error) {
	err = eachProcess(ctx, db, "SHOW PROCESSLIST", func(process Process) {
		if process.ID == id {
			found = process
		}
	})
	return found, err
}

// eachProcess takes a SHOW statement. MySQL fails each query of information_schema.processlist while the statement of
// any visible session has an emoji.
func eachProcess(ctx context.Context, db sqlrows.Querier, show string, use func(Process)) error {
	rows, err := db.QueryContext(ctx, show)
	if err != nil {
		return err
	}
	defer rows.Close()

	columns, err := rows.Columns()
	if err != nil {
		return err
	}

	var process Process
	_, targets := sqlrows.ScanTargets(len(columns)) // MariaDB has more
	copy(targets, []any{&process.ID, &process.User, &process.Host, &process.Database, &process.Command, &process.Seconds, &process.State, &process.Statement})
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}

		use(process)
	}

	return rows.Err()
}
