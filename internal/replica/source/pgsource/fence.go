package pgsource

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

var _ db.Switcher = (*source)(nil)

// fence implements db.WriteFence with a statement trigger on each table. All call one function, and replacing that
// raises or lifts the fence at once, without a lock on any table.
//
// A session can override default_transaction_read_only. Revoking CONNECT needs the owner of the database, stops readers,
// and lets superusers pass. Neither can expire after mqb has died.
type fence struct {
	*source
	// name names the triggers and the function's schema. It needs no quotes.
	name, follower string
	// isLeasedSQL is true until the lease of Raise ends, by the clock of the server.
	isLeasedSQL string
}

// WriteFence implements db.Switcher.
func (s *source) WriteFence(id, follower string) db.WriteFence {
	return &fence{source: s, name: db.OwnPrefix + "fence_" + id, follower: follower}
}

// use has a connection of its own, so that the sync follows while the fence waits for a lock.
func (f *fence) use(ctx context.Context, operation string, run func(*pgx.Conn) error) error {
	var own postgres.SharedConn
	defer own.Close()

	return own.Use(ctx, &f.Side, operation, run)
}

func (f *fence) function() string   { return postgres.Quote(f.name) + ".refuse()" }
func (f *fence) RemovalSQL() string { return "DROP SCHEMA " + f.name + " CASCADE;" }

// defineSQL makes the function refuse writes while a condition holds. The sessions of a sync's source pass too, since an
// event trigger may record their statements in a table.
func (f *fence) defineSQL(condition string) string {
	body := fmt.Sprintf(`BEGIN IF %s AND pg_catalog.current_setting('application_name') !~ %s THEN
		RAISE read_only_sql_transaction USING MESSAGE = 'mqbctl sync switch has fenced this database against writes', HINT = %s;
		END IF; RETURN NULL; END`,
		condition, postgres.QuoteText("^mqb sync( "+f.follower+" [0-9]+)?$"), postgres.QuoteText("Use the other database. The fence is the schema "+f.name+"."))
	return "CREATE OR REPLACE FUNCTION " + f.function() + " RETURNS trigger LANGUAGE plpgsql AS " + postgres.QuoteText(body)
}

func (f *fence) Raise(ctx context.Context, lease time.Duration) error {
	return f.use(ctx, "raise the fence", func(conn *pgx.Conn) error {
		var end string
		if err := conn.QueryRow(ctx, "SELECT (clock_timestamp() + make_interval(secs => $1))::text", lease.Seconds()).Scan(&end); err != nil {
			return err
		}

		f.isLeasedSQL = "pg_catalog.clock_timestamp() < " + postgres.QuoteText(end)
		if _, err := conn.Exec(ctx, f.defineSQL(f.isLeasedSQL)); err != nil {
			return err
		}

		return f.awaitWriters(ctx, conn)
	})
}

// Seal looks at the lease last. Until then, a session may still have had the function that expires.
func (f *fence) Seal(ctx context.Context) error {
	return f.use(ctx, "seal the fence", func(conn *pgx.Conn) error {
		if _, err := conn.Exec(ctx, f.defineSQL("true")); err != nil {
			return err
		}

		if err := f.awaitWriters(ctx, conn); err != nil {
			return err
		}

		open, err := f.findOpenTables(ctx, conn)
		if err != nil {
			return err
		}

		if len(open) > 0 {
			return fault.Permanent(fmt.Errorf("%s of the source was created or altered during the switch, and is not fenced", open[0].Name), "switch between migrations")
		}

		var isLeased bool
		if err := conn.QueryRow(ctx, "SELECT "+f.isLeasedSQL).Scan(&isLeased); err != nil || isLeased {
			return err
		}

		return fault.Permanent(errors.New("the fence has expired"), "raise --max-pause")
	})
}

// functionSQL finds the function of the fence $1, even without a right on its schema.
const functionSQL = "SELECT FROM pg_proc JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = $1 AND proname = 'refuse'"

func (f *fence) IsSealed(ctx context.Context) (bool, error) {
	return queryValue(ctx, f.source, "look for the fence", func(conn *pgx.Conn) (isSealed bool, err error) {
		err = conn.QueryRow(ctx, "SELECT EXISTS ("+functionSQL+" AND starts_with(prosrc, 'BEGIN IF true '))", f.name).Scan(&isSealed)
		return isSealed, err
	})
}

func (f *fence) Lift(ctx context.Context) error {
	return f.use(ctx, "lift the fence", func(conn *pgx.Conn) error {
		found, err := conn.Exec(ctx, functionSQL, f.name)
		if err == nil && found.RowsAffected() > 0 {
			_, err = conn.Exec(ctx, f.defineSQL("false"))
		}

		if postgres.Code(err) == postgres.CodeNoSchema { // another process has just removed it
			return nil
		}

		return err
	})
}
