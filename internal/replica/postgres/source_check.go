package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/replica"
)

// problems collects what a check finds. Each fix is listed once.
type problems []replica.Problem

func (p *problems) add(isThere bool, what, fix string) {
	if isThere && !slices.ContainsFunc(*p, func(other replica.Problem) bool { return other.What == what }) {
		*p = append(*p, replica.Problem{What: what, Fix: fix})
	}
}

func (p *problems) warn(isThere bool, what, fix string) {
	if isThere {
		*p = append(*p, replica.Problem{What: what, Fix: fix, IsWarning: true})
	}
}

const sourceServerSQL = `SELECT quote_ident(current_user) AS role, quote_ident(current_database()) AS database, current_setting('wal_level') AS level, pg_is_in_recovery() AS isstandby,
		rolsuper OR rolreplication OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = 'rds_replication' AND pg_has_role(r.oid, 'MEMBER')) AS replicates,
		has_database_privilege(current_database(), 'CREATE') AS creates,
		EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1) AS hasslot,
		(SELECT count(*) FROM pg_replication_slots) AS slots, current_setting('max_replication_slots')::int AS maxslots
	FROM pg_roles WHERE rolname = current_user`

const sourceRightsSQL = `SELECT c.oid::int8 AS oid, format('%I.%I', nspname, relname) AS name, quote_ident(nspname) AS schema, relowner::regrole::text AS owner,
		pg_has_role(relowner, 'USAGE') AS owns, (SELECT rolsuper FROM pg_roles WHERE oid = relowner) AS ownerissuper,
		has_schema_privilege(n.oid, 'USAGE') AS uses, has_table_privilege(c.oid, 'SELECT') AS reads, row_security_active(c.oid) AS hidesrows
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = ANY ($1::int8[]::oid[]) ORDER BY 2`

func (s *source) Check(ctx context.Context, slot string, tables []*replica.Table) ([]replica.Problem, error) {
	var found problems
	err := s.query(ctx, "check the server", func(conn *pgx.Conn) error {
		role, err := checkSourceServer(ctx, conn, slot, &found)
		if err != nil {
			return err
		}

		if err := checkSourceRights(ctx, conn, role, tables, &found); err != nil {
			return err
		}

		relations, err := s.selectedRelations(ctx, conn)
		isChecked := map[uint32]bool{}
		for _, table := range tables {
			isChecked[oidOf(table)] = true
		}

		for _, relation := range relations {
			if isChecked[relation.OID] || relation.IsUnlogged {
				s.checkTable(relation, majorVersion(conn), &found)
			}
		}

		return err
	})
	return found, err
}

func checkSourceServer(ctx context.Context, conn *pgx.Conn, slot string, found *problems) (role string, err error) {
	var servers []struct {
		Role, Database, Level                   string
		IsStandby, Replicates, Creates, HasSlot bool
		Slots, MaxSlots                         int
	}
	if err := queryJSON(ctx, conn, &servers, sourceServerSQL, slot); err != nil {
		return "", err
	}

	server := servers[0]
	found.add(server.IsStandby, "the source is a standby", "-- Use the URL of its primary.")
	found.add(server.Level != "logical", "wal_level of the source is "+server.Level, "ALTER SYSTEM SET wal_level = logical; -- then restart the server")
	found.add(!server.Replicates, "the source's role "+server.Role+" may not read changes", "ALTER ROLE "+server.Role+" REPLICATION;")
	found.add(!server.Creates && !server.HasSlot, "the source's role "+server.Role+" may not create a publication", "GRANT CREATE ON DATABASE "+server.Database+" TO "+server.Role+";")
	found.add(!server.HasSlot && server.Slots >= server.MaxSlots, "the source has no free replication slot",
		fmt.Sprintf("ALTER SYSTEM SET max_replication_slots = %d; -- then restart the server", server.Slots+4))
	return server.Role, nil
}

func checkSourceRights(ctx context.Context, conn *pgx.Conn, role string, tables []*replica.Table, found *problems) error {
	oids := make([]uint32, len(tables))
	for i, table := range tables {
		oids[i] = oidOf(table)
	}

	var rights []struct {
		Name, Schema, Owner                        string
		Owns, OwnerIsSuper, Uses, Reads, HidesRows bool
	}
	if err := queryJSON(ctx, conn, &rights, sourceRightsSQL, oids); err != nil {
		return err
	}

	who := "the source's role " + role
	for _, table := range rights {
		found.add(!table.Uses, who+" may not use the schema "+table.Schema, "GRANT USAGE ON SCHEMA "+table.Schema+" TO "+role+";")
		found.add(!table.Owns && !table.OwnerIsSuper, who+" may not publish the tables of "+table.Owner, "GRANT "+table.Owner+" TO "+role+";")
		found.add(!table.Owns && table.OwnerIsSuper, who+" may not publish "+table.Name+", which a superuser owns", "ALTER TABLE "+table.Name+" OWNER TO "+role+";")
		found.add(table.Owns && !table.Reads, who+" may not read "+table.Name, "GRANT SELECT ON "+table.Name+" TO "+role+";")
		found.add(table.Owns && table.HidesRows, "row-level security hides rows of "+table.Name+" from "+who, "ALTER ROLE "+role+" BYPASSRLS;")
	}

	return nil
}

func (s *source) checkTable(table *relation, version int, found *problems) {
	name, quoted := table.name().String(), quoteName(table.name())
	if table.IsUnlogged {
		found.warn(true, name+" is unlogged, so it is not synced", "ALTER TABLE "+quoted+" SET LOGGED;")
		return
	}

	key := table.keyIndex()
	if key != nil {
		for _, column := range key.Columns {
			found.add(!s.Selection.HasColumn(table.name(), column), "column "+column+" of "+name+" is left out, but belongs to its key", "-- Include the column, or leave the table out.")
		}
	}

	found.add(!slices.ContainsFunc(table.Attributes, func(column attribute) bool { return s.isSynced(table, column) }), name+" has no column to sync", "-- Leave the table out.")

	fix := "ALTER TABLE " + quoted + " REPLICA IDENTITY FULL;"
	switch {
	case key != nil && key.IsPrimary:
		fix = "ALTER TABLE " + quoted + " REPLICA IDENTITY DEFAULT;"
	case table.IsPartitioned || table.Identity == "f":
		fix = "-- Add a primary key."
	}

	found.warn(!table.logsUpdates(version), name+" has no usable key, so only its inserts are synced, and not its updates and deletes", fix)
}
