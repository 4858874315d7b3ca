package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/replica"
)

const targetSchemasSQL = `SELECT quote_ident(current_user) AS role, quote_ident(current_database()) AS database, pg_is_in_recovery() AS isstandby, quote_ident(name) AS schema,
		n.oid IS NOT NULL AS exists, coalesce(has_schema_privilege(n.oid, 'CREATE') AND has_schema_privilege(n.oid, 'USAGE'), has_database_privilege(current_database(), 'CREATE')) AS creates
	FROM (SELECT DISTINCT unnest($1::text[]) AS name) u LEFT JOIN pg_namespace n ON nspname = name ORDER BY name`

const targetTablesSQL = `SELECT format('%I.%I', nspname, relname) AS name, relkind IN ('r', 'p') AS istable, pg_has_role(relowner, 'USAGE') AS owns, row_security_active(c.oid) AS hidesrows,
		(SELECT bool_and(has_table_privilege(c.oid, p)) FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p) AS writes,
		EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal AND tgenabled = 'O') AS hastriggers
	FROM unnest($1::text[], $2::text[]) u(schema, name) JOIN pg_namespace n ON nspname = schema JOIN pg_class c ON relnamespace = n.oid AND relname = name::name ORDER BY 1`

// cascadesSQL lists the foreign keys that change rows of their table. Deleting one twice is harmless.
const cascadesSQL = `SELECT format('%I.%I', nspname, relname) AS name, quote_ident(conname) AS key
	FROM unnest($1::text[], $2::text[]) u(schema, name) JOIN pg_namespace n ON nspname = schema JOIN pg_class c ON relnamespace = n.oid AND relname = name::name
	JOIN pg_constraint k ON conrelid = c.oid WHERE contype = 'f' AND conparentid = 0 AND (confupdtype IN ('c', 'n', 'd') OR confdeltype IN ('n', 'd')) ORDER BY 1, 2`

func (t *target) Check(ctx context.Context, tables []replica.Placement) ([]replica.Problem, error) {
	opened, err := t.Connect(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer opened.Close()

	var found problems
	s := opened.(*session)
	for _, check := range []func(context.Context, []replica.Placement, *problems) error{s.checkRights, s.checkColumns, s.checkCascades} {
		if err := check(ctx, tables, &found); err != nil {
			return nil, t.wrapError("check the server", err)
		}
	}

	return found, nil
}

func (s *session) splitNames(tables []replica.Placement) (schemaNames, tableNames []string) {
	for _, table := range tables {
		schemaNames, tableNames = append(schemaNames, s.resolve(table.Name).Schema), append(tableNames, table.Name.Table)
	}

	return schemaNames, tableNames
}

// checkCascades finds foreign keys that change a row before the logged change does. Without a key, that one
// can't find the row, and adds a second.
func (s *session) checkCascades(ctx context.Context, tables []replica.Placement, found *problems) error {
	if s.skipsTriggers {
		return nil
	}

	schemaNames, tableNames := s.splitNames(slices.DeleteFunc(slices.Clone(tables), func(table replica.Placement) bool { return len(table.From.Key) > 0 }))
	var cascades []struct{ Name, Key string }
	err := queryJSON(ctx, s.conn, &cascades, cascadesSQL, schemaNames, tableNames)
	for _, cascade := range cascades {
		found.add(true, "the foreign key "+cascade.Key+" of the target would change rows of "+cascade.Name+", which has no key, so the sync would double them",
			"ALTER TABLE "+cascade.Name+" DROP CONSTRAINT "+cascade.Key+"; -- sync finish adds it again")
	}

	return err
}

func (s *session) checkRights(ctx context.Context, tables []replica.Placement, found *problems) error {
	schemaNames, tableNames := s.splitNames(tables)
	var schemas []struct {
		Role, Database, Schema     string
		IsStandby, Exists, Creates bool
	}
	if err := queryJSON(ctx, s.conn, &schemas, targetSchemasSQL, append([]string{s.defaultSchema}, schemaNames...)); err != nil {
		return err
	}

	role := schemas[0].Role
	who := "the target's role " + role
	found.add(schemas[0].IsStandby, "the target is a standby", "-- Use the URL of its primary.")
	for _, schema := range schemas {
		found.add(schema.Exists && !schema.Creates, who+" may not create tables in the schema "+schema.Schema, "GRANT USAGE, CREATE ON SCHEMA "+schema.Schema+" TO "+role+";")
		found.add(!schema.Exists && !schema.Creates, who+" may not create schemas", "GRANT CREATE ON DATABASE "+schema.Database+" TO "+role+";")
	}

	var existing []struct {
		Name                                          string
		IsTable, Owns, HidesRows, Writes, HasTriggers bool
	}
	if err := queryJSON(ctx, s.conn, &existing, targetTablesSQL, schemaNames, tableNames); err != nil {
		return err
	}

	for _, table := range existing {
		name := table.Name
		found.add(!table.IsTable, name+" of the target is not a table", "-- Rename it, or leave the table out.")
		found.add(table.IsTable && !table.Writes, who+" may not write "+name, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+name+" TO "+role+";")
		found.add(table.HidesRows, "row-level security hides rows of "+name+" from "+who, "ALTER ROLE "+role+" BYPASSRLS;")
		found.warn(table.IsTable && !table.Owns, who+" may not alter "+name+", so a new column will stop the sync", "ALTER TABLE "+name+" OWNER TO "+role+";")
		found.add(table.HasTriggers && !s.skipsTriggers, "the triggers of "+name+" in the target would run for each change, although they have run in the source",
			"ALTER TABLE "+name+" DISABLE TRIGGER USER; -- or keep one with ENABLE ALWAYS TRIGGER")
	}

	return nil
}

func (s *session) checkColumns(ctx context.Context, tables []replica.Placement, found *problems) error {
	isChecked := map[string]bool{}
	for _, table := range tables {
		found.add(len(table.Name.Table) > maxNameBytes, fmt.Sprintf("the name of %s has more than %d bytes", table.From.Name, maxNameBytes), "-- Rename the table, or leave it out.")
		for i, column := range table.From.Columns {
			found.add(len(column.Name) > maxNameBytes, fmt.Sprintf("the name of column %s of %s has more than %d bytes", column.Name, table.From.Name, maxNameBytes), "-- Rename the column, or leave it out.")
			for _, needed := range detailsOf(table.From, i).Needs {
				if isChecked[needed.Name] || needed.Create != "" && needed.Extension == "" {
					continue
				}

				isChecked[needed.Name] = true
				exists, err := hasType(ctx, s.conn, needed)
				if err != nil {
					return err
				}

				fix := "-- Create it as in the source, for example with pg_dump --schema-only."
				if needed.Extension != "" {
					fix = "CREATE EXTENSION " + quote(needed.Extension) + " SCHEMA " + quote(needed.Schema) + ";"
				}

				found.add(!exists, "the target lacks the type "+needed.Name, fix)
			}
		}
	}

	return nil
}
