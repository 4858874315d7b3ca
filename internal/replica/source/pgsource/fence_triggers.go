package pgsource

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// openTablesSQL lists which of the tables $1 and their partitions lack the trigger $2. A statement fires only the
// triggers of the table that it names. So the parents from which they inherit need one too.
const openTablesSQL = `WITH RECURSIVE below(oid) AS (SELECT unnest($1::int8[])::oid
		UNION SELECT inhrelid FROM below JOIN pg_inherits ON inhparent = below.oid JOIN pg_class c ON c.oid = inhrelid WHERE relispartition),
	tree(oid) AS (TABLE below UNION SELECT inhparent FROM tree JOIN pg_inherits ON inhrelid = oid)
	SELECT format('%I.%I', nspname, relname) AS name, pg_has_role(relowner, 'USAGE') AS owns,
		has_table_privilege(c.oid, 'TRIGGER') OR has_table_privilege(relowner, c.oid, 'TRIGGER') AS triggers,
		relowner::regrole::text AS owner, (SELECT rolsuper FROM pg_roles WHERE oid = relowner) AS ownerissuper,
		c.oid IN (SELECT srrelid FROM pg_subscription_rel) AS issubscribed
	FROM tree JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = relnamespace
	WHERE relkind IN ('r', 'p') AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = $2 AND tgenabled = 'A') ORDER BY 1`

// openTable is a row of openTablesSQL.
type openTable struct {
	Name, Owner                                string
	Owns, Triggers, OwnerIsSuper, IsSubscribed bool
}

func (f *fence) findOpenTables(ctx context.Context, conn *pgx.Conn) (open []openTable, err error) {
	oids, err := f.selectedOIDs(ctx, conn)
	if err == nil {
		err = postgres.QueryJSON(ctx, conn, &open, openTablesSQL, oids, f.name)
	}

	return open, err
}

func (f *fence) Check(ctx context.Context) ([]db.Problem, error) {
	return queryValue(ctx, f.source, "check the rights for the fence", func(conn *pgx.Conn) (found db.Problems, err error) {
		var role, database string
		var creates, usesLanguage bool
		err = conn.QueryRow(ctx, `SELECT quote_ident(current_user), quote_ident(current_database()),
			has_database_privilege(current_database(), 'CREATE'), has_language_privilege('plpgsql', 'USAGE')`).Scan(&role, &database, &creates, &usesLanguage)
		if err != nil {
			return nil, err
		}

		who := "the source's role " + role
		found.Add(!creates, who+" may not create the schema of the fence", "GRANT CREATE ON DATABASE "+database+" TO "+role+";")
		found.Add(!usesLanguage, who+" may not create the function of the fence", "GRANT USAGE ON LANGUAGE plpgsql TO "+role+";")

		open, err := f.findOpenTables(ctx, conn)
		for _, table := range open {
			found.Add(!table.Owns && !table.OwnerIsSuper, who+" may not fence the tables of "+table.Owner, "GRANT "+table.Owner+" TO "+role+";")
			found.Add(!table.Owns && table.OwnerIsSuper, who+" may not fence "+table.Name+", which a superuser owns", "ALTER TABLE "+table.Name+" OWNER TO "+role+";")
			found.Add(!table.Triggers, who+" may not fence "+table.Name, "GRANT TRIGGER ON "+table.Name+" TO "+role+";")
			found.Add(table.IsSubscribed, "a subscription writes to the source, and the fence can't stop it", "-- Drop the subscription, or disable it and use sync finish.")
		}

		return found, err
	})
}

func (f *fence) Install(ctx context.Context) error {
	return f.use(ctx, "install the fence", func(conn *pgx.Conn) error {
		name := postgres.Quote(f.name)
		if _, err := conn.Exec(ctx, "CREATE SCHEMA "+name+"; "+f.defineSQL("false")); err != nil {
			return err
		}

		open, err := f.findOpenTables(ctx, conn)
		for i := 0; err == nil && i < len(open); i++ {
			table := open[i].Name
			err = alterBriefly(ctx, conn, table, "CREATE TRIGGER "+name+" BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON "+table+" EXECUTE FUNCTION "+f.function()+
				"; ALTER TABLE ONLY "+table+" ENABLE ALWAYS TRIGGER "+name)
		}

		return err
	})
}

// Remove takes one table at a time. Locking them all could deadlock with an application.
func (f *fence) Remove(ctx context.Context) error {
	return f.use(ctx, "remove the fence", func(conn *pgx.Conn) error {
		name := postgres.Quote(f.name)
		rows, _ := conn.Query(ctx, "SELECT tgrelid::regclass::text FROM pg_trigger WHERE tgname = $1", f.name)
		tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
		for i := 0; err == nil && i < len(tables); i++ {
			err = alterBriefly(ctx, conn, tables[i], "DROP TRIGGER IF EXISTS "+name+" ON "+tables[i])
		}

		if err == nil {
			_, err = conn.Exec(ctx, "DROP FUNCTION IF EXISTS "+f.function()+"; DROP SCHEMA IF EXISTS "+name)
		}

		return err
	})
}

// Each try to lock a table waits one lockStep longer. The last stays below the default deadlock_timeout.
const lockTries, lockStep, lockPause = 8, 100 * time.Millisecond, time.Second

// alterBriefly runs statements for whose lock applications queue up. It takes a weaker lock first. That delays no
// application, and waits long enough to make autovacuum give way.
func alterBriefly(ctx context.Context, conn *pgx.Conn, table, statements string) error {
	for try := range int64(lockTries) {
		_, err := conn.Exec(ctx, fmt.Sprintf("SET LOCAL lock_timeout = '3s'; LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE; SET LOCAL lock_timeout = %d; %s",
			table, (try+1)*lockStep.Milliseconds(), statements))
		if !hasYielded(err) {
			return err
		}

		if err := wait.Sleep(ctx, lockPause); err != nil {
			return err
		}
	}

	return fault.Permanent(fmt.Errorf("can't lock %s for the trigger of the fence: a long or prepared transaction uses it", table), "try again when that has ended; pg_locks shows it")
}
