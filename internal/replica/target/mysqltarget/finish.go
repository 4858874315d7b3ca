package mysqltarget

import (
	"context"
	"database/sql"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

// OpenConn implements mysqlschema.Target.
func (s *session) OpenConn(ctx context.Context) (*sql.Conn, error) {
	conn, err := s.target.pool.Conn(ctx)
	if err == nil {
		if err = s.configure(ctx, conn); err != nil {
			_ = conn.Close()
		}
	}

	return conn, s.Wrap(err, "connect to "+s.target.config.Address(), db.Name{})
}

// acceptSource lets a session define what the source has: a generated column that divides by zero, rows that a check
// refuses, and a foreign key to columns that aren't unique.
const acceptSource = "SET sql_mode = REPLACE(@@sql_mode, 'ERROR_FOR_DIVISION_BY_ZERO', '')" +
	" /*M!, check_constraint_checks = OFF */ /*!80400 , restrict_fk_on_non_standard_key = OFF */"

// Execute implements db.Executor. Each step has its own connection, since it may change the settings.
func (s *session) Execute(ctx context.Context, statement string) error {
	conn, err := s.OpenConn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	firstLine, _, _ := strings.Cut(statement, "\n")
	return s.changeSchema(ctx, "run "+firstLine, db.Name{}, func() error {
		_, err := conn.ExecContext(ctx, acceptSource+"; "+statement)
		return err
	})
}
