package config

import (
	"context"
	"database/sql"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/route"
)

// SharedConnections returns the address of the server, and how many connections each node may open for this endpoint.
// It returns "" for a file.
func (c *Config) SharedConnections() (server string, perNode int) {
	found, _ := dialect.Of(c.URL).Locate(c.URL, nil)
	return found.Server, int(c.MaxConnections)
}

// The queries return how many connections the user may have, and how many other programs take from them. MySQL doesn't
// show others to every user. In PostgreSQL, -1 means no limit.
const (
	postgresCapacitySQL = `SELECT allowed, taken FROM (
		SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int - coalesce(current_setting('reserved_connections', true)::int, 0),
			count(*) FROM pg_stat_activity WHERE datid IS NOT NULL AND usesysid IS NOT NULL AND application_name NOT LIKE 'mqb%'
		UNION ALL SELECT rolconnlimit, 0 FROM pg_roles WHERE rolname = session_user AND NOT rolsuper
		UNION ALL SELECT datconnlimit, 0 FROM pg_database WHERE datname = current_database() AND current_setting('is_superuser') = 'off'
	) limits (allowed, taken) WHERE allowed >= 0 ORDER BY allowed - taken LIMIT 1`
	mysqlCapacitySQL = `SELECT LEAST(@@max_connections, IF(@@max_user_connections > 0, @@max_user_connections, @@max_connections)), 0`
)

// AllowedConnections asks the server how many connections it allows, and how many of them other programs have.
// Both are 0 if it has none left for this question, and allowed is -1 behind a pooler.
func (c *Config) AllowedConnections(ctx context.Context, spec *route.Spec) (allowed, taken int, err error) {
	settings, err := c.TLS.ClientIfGiven(spec.Access)
	if err != nil {
		return 0, 0, err
	}

	if dialect.Of(c.URL) == dialect.MySQL {
		return mysqlCapacity(ctx, c.URL, mysql.Options{TLS: settings, Access: spec.Access})
	}

	config, err := postgres.Parse(c.URL, postgres.Options{TLS: settings, Access: spec.Access, ApplicationName: "mqb apply"})
	if err != nil {
		return 0, 0, err
	}

	client := config.NewClient(pool.Options{}) // its own, since those of the node may all be busy
	defer client.Close()

	const tooManyConnections = "53300"
	conn, err := client.Acquire(ctx)
	if postgres.Code(err) == tooManyConnections {
		return 0, 0, nil
	} else if err != nil {
		return 0, 0, err
	}

	defer conn.Release()

	if conn.IsPooled() {
		return -1, 0, nil
	}

	err = conn.QueryRow(ctx, postgresCapacitySQL).Scan(&allowed, &taken)
	return allowed, taken, err
}

func mysqlCapacity(ctx context.Context, url string, opt mysql.Options) (allowed, taken int, err error) {
	var db *sql.DB
	config, err := mysql.Parse(url, opt)
	if err == nil {
		db, err = config.Pool()
	}

	if err != nil {
		return 0, 0, err
	}

	defer db.Close()

	const tooManyConnections, tooManyOfUser = 1040, 1203
	err = db.QueryRowContext(ctx, mysqlCapacitySQL).Scan(&allowed, &taken)
	if code := mysql.Code(err); code == tooManyConnections || code == tooManyOfUser {
		return 0, 0, nil
	}

	return allowed, taken, err
}
