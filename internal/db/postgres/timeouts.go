package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Only the URL and Options limit a session, and no time-out of the server, the database or the role does.
// Parse overrides the time-outs that all versions have. A server refuses a login with a setting that it
// doesn't know, so the newer ones are lifted afterwards.
var newerTimeouts = []string{"idle_session_timeout", "transaction_timeout"}

// liftTimeoutsSQL returns a select list that lifts the newer time-outs, for a session or for a transaction.
func liftTimeoutsSQL(cfg *pgx.ConnConfig, isLocal bool) string {
	list := "NULL"
	for _, name := range newerTimeouts {
		if cfg.RuntimeParams[name] == "" && !strings.Contains(cfg.RuntimeParams["options"], name) {
			list += fmt.Sprintf(", CASE WHEN pg_catalog.current_setting('%s', true) <> '0' THEN pg_catalog.set_config('%[1]s', '0', %t) END", name, isLocal)
		}
	}

	return list
}

// openSession connects, and lifts the newer time-outs.
func openSession(ctx context.Context, cfg *pgx.ConnConfig) (*pgx.Conn, error) {
	conn, err := pgx.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, explainPooler(err)
	}

	if err := conn.PgConn().Exec(ctx, "SELECT "+liftTimeoutsSQL(cfg, false)).Close(); err != nil {
		CloseConn(conn)
		return nil, err
	}

	return conn, nil
}
