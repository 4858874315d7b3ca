package pgsource

import (
	"context"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
)

const sourceServerSQL = `SELECT quote_ident(current_user) AS role, quote_ident(current_database()) AS database, current_setting('wal_level') AS level, pg_is_in_recovery() AS isstandby,
		rolsuper OR rolreplication OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = 'rds_replication' AND pg_has_role(r.oid, 'MEMBER')) AS replicates,
		has_database_privilege(current_database(), 'CREATE') AS creates,
		EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1) AS hasslot,
		(SELECT count(*) FROM pg_replication_slots) AS slots, current_setting('max_replication_slots')::int AS maxslots
	FROM pg_roles WHERE rolname = current_user`

// sourceRightsSQL says what the role can do once it has the rights of each table's owner, so that one check names all fixes.
const sourceRightsSQL = `SELECT c.oid::int8 AS oid, format('%I.%I', nspname, relname) AS name, quote_ident(nspname) AS schema, relowner::regrole::text AS owner,
		pg_has_role(relowner, 'USAGE') AS owns, (SELECT rolsuper FROM pg_roles WHERE oid = relowner) AS ownerissuper,
		has_schema_privilege(n.oid, 'USAGE') OR has_schema_privilege(relowner, n.oid, 'USAGE') AND NOT (SELECT rolsuper FROM pg_roles WHERE oid = relowner) AS uses,
		has_table_privilege(c.oid, 'SELECT') OR has_table_privilege(relowner, c.oid, 'SELECT') AS reads,
		row_security_active(c.oid) AND relforcerowsecurity AS hidesrows
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = ANY ($1::int8[]::oid[]) ORDER BY 2`

func (s *source) Check(ctx context.Context, slot string, tables []*db.Table) ([]db.Problem, error) {
	var found db.Problems
	err := s.query(ctx, "check the server", func(conn *pgx.Conn) error {
		provider, err := postgres.FindProvider(ctx, conn)
		if err != nil {
			return err
		}

		role, err := checkSourceServer(ctx, conn, provider, slot, &found)
		if err != nil {
			return err
		}

		warnings, err := capture.Slot{Name: slot}.Warnings(ctx, conn)
		if err != nil {
			return err
		}

		s.hasWarned.Store(true)
		found = append(found, warnings...)
		if err := checkSourceRights(ctx, conn, provider, role, tables, &found); err != nil {
			return err
		}

		relations, err := s.selectedRelations(ctx, conn)
		isChecked := map[uint32]bool{}
		for _, table := range tables {
			isChecked[postgres.OIDOf(table)] = true
		}

		for _, relation := range relations {
			if isChecked[relation.OID] || relation.IsUnlogged {
				s.checkTable(relation, &found)
			}
		}

		return err
	})
	return found, err
}

func checkSourceServer(ctx context.Context, conn *pgx.Conn, provider postgres.Provider, slot string, found *db.Problems) (role string, err error) {
	var servers []struct {
		Role, Database, Level                   string
		IsStandby, Replicates, Creates, HasSlot bool
		Slots, MaxSlots                         int
	}
	if err := postgres.QueryJSON(ctx, conn, &servers, sourceServerSQL, slot); err != nil {
		return "", err
	}

	server := servers[0]
	found.Add(server.IsStandby, "the source is a standby", "-- Use the URL of its primary.")
	found.Add(server.Level != "logical", "wal_level of the source is "+server.Level, provider.LogicalFix())
	found.Add(!server.Replicates, "the source's role "+server.Role+" may not read changes", provider.ReplicationFix(server.Role))
	found.Add(!server.Creates && !server.HasSlot, "the source's role "+server.Role+" may not create a publication", "GRANT CREATE ON DATABASE "+server.Database+" TO "+server.Role+";")
	found.Add(!server.HasSlot && server.Slots >= server.MaxSlots, "the source has no free replication slot",
		provider.SettingFix("max_replication_slots", strconv.Itoa(server.Slots+4)))
	found.Warn(postgres.StoresAnyBytes(conn.PgConn()), postgres.EncodingWarning, "-- If it has such text, "+postgres.EncodingRemedy+".")
	return server.Role, nil
}

func checkSourceRights(ctx context.Context, conn *pgx.Conn, provider postgres.Provider, role string, tables []*db.Table, found *db.Problems) error {
	oids := make([]uint32, len(tables))
	for i, table := range tables {
		oids[i] = postgres.OIDOf(table)
	}

	var rights []struct {
		Name, Schema, Owner                        string
		Owns, OwnerIsSuper, Uses, Reads, HidesRows bool
	}
	if err := postgres.QueryJSON(ctx, conn, &rights, sourceRightsSQL, oids); err != nil {
		return err
	}

	who := "the source's role " + role
	for _, table := range rights {
		if !table.Owns && provider.IsOwnRole(table.Owner) {
			found.Add(true, who+" may not publish "+table.Name+", which belongs to "+provider.Name, "-- Leave out "+table.Name+" with --exclude-tables.")
			continue
		}

		found.Add(!table.Uses, who+" may not use the schema "+table.Schema, "GRANT USAGE ON SCHEMA "+table.Schema+" TO "+role+";")
		found.Add(!table.Owns && !table.OwnerIsSuper, who+" may not publish the tables of "+table.Owner, "GRANT "+table.Owner+" TO "+role+";")
		found.Add(!table.Owns && table.OwnerIsSuper, who+" may not publish "+table.Name+", which a superuser owns", "ALTER TABLE "+table.Name+" OWNER TO "+role+";")
		found.Add(!table.Reads, who+" may not read "+table.Name, "GRANT SELECT ON "+table.Name+" TO "+role+";")
		found.Add(table.HidesRows, "row-level security hides rows of "+table.Name+" from "+who, "ALTER ROLE "+role+" BYPASSRLS;")
	}

	return nil
}

func (s *source) checkTable(table *postgres.Relation, found *db.Problems) {
	name, quoted := table.FullName().String(), postgres.QuoteName(table.FullName())
	if table.IsUnlogged {
		effect := "it is not synced"
		if s.Choices.IsFull() {
			effect = "its rows are copied only at the end, while applications wait"
		}

		found.Warn(true, name+" is unlogged, so "+effect, "ALTER TABLE "+quoted+" SET LOGGED;")
		return
	}

	if missed := s.findMissedRows(table); missed != nil {
		*found = append(*found, *missed)
	}

	key := table.KeyIndex()
	if key != nil {
		for _, column := range key.Columns {
			found.Add(!s.Selection.HasColumn(table.FullName(), column), "column "+column+" of "+name+" is left out, but belongs to its key", "-- Include the column, or leave the table out.")
		}
	}

	found.Add(!slices.ContainsFunc(table.Attributes, func(column postgres.Attribute) bool { return s.isSynced(table, column) }), name+" has no column to sync", "-- Leave the table out.")

	problem := s.findUnlogged(table)
	if problem != nil && (!s.SetsIdentity || problem.Fix != s.identitySQL(table)) {
		problem.StopsMove = s.Choices.IsFull()
		*found = append(*found, *problem)
	}
}
