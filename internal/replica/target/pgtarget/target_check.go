package pgtarget

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

const targetSchemasSQL = `SELECT quote_ident(current_user) AS role, quote_ident(current_database()) AS database, pg_is_in_recovery() AS isstandby, quote_ident(name) AS schema,
		n.oid IS NOT NULL AS exists, coalesce(has_schema_privilege(n.oid, 'CREATE') AND has_schema_privilege(n.oid, 'USAGE'), has_database_privilege(current_database(), 'CREATE')) AS creates,
		EXISTS (SELECT FROM pg_class JOIN pg_roles r ON r.oid = relowner WHERE relnamespace = n.oid AND relname = ANY ($2::text[]::name[]) AND relkind IN ('r', 'p')
			AND NOT rolsuper AND has_schema_privilege(r.oid, n.oid, 'CREATE') AND has_schema_privilege(r.oid, n.oid, 'USAGE')) AS ownercreates
	FROM (SELECT DISTINCT unnest($1::text[]) AS name) u LEFT JOIN pg_namespace n ON nspname = name ORDER BY name`

const targetTablesSQL = `SELECT format('%I.%I', nspname, relname) AS name, relname = '` + db.StateTable + `' AS isstate, relkind IN ('r', 'p') AS istable, pg_has_role(relowner, 'USAGE') AS owns, row_security_active(c.oid) AS hidesrows,
		(SELECT bool_and(has_table_privilege(c.oid, p)) FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p) AS writes,
		(SELECT bool_and(has_table_privilege(relowner, c.oid, p)) FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p) AS ownerwrites
	FROM unnest($1::text[], $2::text[]) u(schema, name) JOIN pg_namespace n ON nspname = schema JOIN pg_class c ON relnamespace = n.oid AND relname = name::name
	WHERE NOT ` + givesWaySQL + ` ORDER BY 1`

// cascadesSQL lists the foreign keys that change rows of their table.
const cascadesSQL = `SELECT format('%I.%I', nspname, relname) AS name, quote_ident(conname) AS key, place - 1 AS place,
		confupdtype IN ('c', 'n', 'd') OR confdeltype IN ('n', 'd') AS updates
	FROM unnest($1::text[], $2::text[]) WITH ORDINALITY u(schema, name, place)
	JOIN pg_namespace n ON nspname = schema JOIN pg_class c ON relnamespace = n.oid AND relname = name::name
	JOIN pg_constraint k ON conrelid = c.oid WHERE contype = 'f' AND conparentid = 0 AND (confupdtype IN ('c', 'n', 'd') OR confdeltype IN ('c', 'n', 'd')) ORDER BY 1, 2`

// checker finds what would stop a sync, or spoil its rows. It changes nothing. Its fields come from a session.
type checker struct {
	conn          *pgx.Conn
	choices       db.Choices
	defaultSchema string
	skipsTriggers bool
	splitNames    func([]db.Placement) (schemaNames, tableNames []string)
}

func (t *target) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	opened, err := t.Connect(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer opened.Close()

	var found db.Problems
	s := opened.(*session)
	c := &checker{conn: s.conn, choices: t.Choices, defaultSchema: s.defaultSchema, skipsTriggers: s.skipsTriggers, splitNames: s.splitNames}
	for _, check := range []func(context.Context, []db.Placement, *db.Problems) error{c.checkRights, c.checkColumns, c.checkCollations, c.checkCascades, c.checkRows, c.checkProtection} {
		if err := check(ctx, tables, &found); err != nil {
			return nil, t.WrapError("check the server", err)
		}
	}

	return found, nil
}

func (s *session) splitNames(tables []db.Placement) (schemaNames, tableNames []string) {
	for _, table := range tables {
		schemaNames, tableNames = append(schemaNames, s.Resolve(table.Name).Schema), append(tableNames, table.Name.Table)
	}

	return schemaNames, tableNames
}

// checkCascades finds foreign keys that change a row before the logged change does. Without a key, that one
// can't find the row, and adds a second. A session of MySQL may also have skipped the action.
func (c *checker) checkCascades(ctx context.Context, tables []db.Placement, found *db.Problems) error {
	if c.skipsTriggers {
		return nil
	}

	schemaNames, tableNames := c.splitNames(tables)
	var cascades []struct {
		Place     int
		Name, Key string
		Updates   bool
	}
	err := postgres.QueryJSON(ctx, c.conn, &cascades, cascadesSQL, schemaNames, tableNames)
	for _, cascade := range cascades {
		from, what := tables[cascade.Place].From, "the foreign key "+cascade.Key+" of the target would change rows of "+cascade.Name
		fix := "ALTER TABLE " + cascade.Name + " DROP CONSTRAINT " + cascade.Key + "; -- sync finish adds it again"
		doubles := cascade.Updates && len(from.Key) == 0 // deleting a row twice is harmless
		found.AddSpoiling(doubles, what+", which has no key, so the sync would double them", fix)
		found.Warn(!doubles && from.System == message.SystemMySQL, what+" that the source keeps in a session with foreign_key_checks = 0", fix)
	}

	return err
}

func (c *checker) checkRights(ctx context.Context, tables []db.Placement, found *db.Problems) error {
	schemaNames, tableNames := c.splitNames(tables)
	var schemas []struct {
		Role, Database, Schema                   string
		IsStandby, Exists, Creates, OwnerCreates bool
	}
	if err := postgres.QueryJSON(ctx, c.conn, &schemas, targetSchemasSQL, append([]string{c.defaultSchema}, schemaNames...), tableNames); err != nil {
		return err
	}

	role := schemas[0].Role
	who := "the target's role " + role
	found.Add(schemas[0].IsStandby, "the target is a standby", "-- Use the URL of its primary.")
	for _, schema := range schemas {
		if schema.Exists && !schema.Creates {
			*found = append(*found, db.Problem{
				What: who + " may not create tables in the schema " + schema.Schema, Fix: "GRANT USAGE, CREATE ON SCHEMA " + schema.Schema + " TO " + role + ";", SparesOwners: schema.OwnerCreates,
			})
		}

		found.Add(!schema.Exists && !schema.Creates, who+" may not create schemas", "GRANT CREATE ON DATABASE "+schema.Database+" TO "+role+";")
	}

	var existing []struct {
		Name                                                   string
		IsState, IsTable, Owns, HidesRows, Writes, OwnerWrites bool
	}
	if err := postgres.QueryJSON(ctx, c.conn, &existing, targetTablesSQL, append(schemaNames, c.defaultSchema), append(tableNames, db.StateTable)); err != nil {
		return err
	}

	for _, table := range existing {
		name := table.Name
		found.AddSpoiling(!table.IsTable, name+" of the target is not a table", "-- Rename it, or leave the table out.")
		if table.IsTable && !table.Writes {
			*found = append(*found, db.Problem{
				What: who + " may not write " + name, Fix: "GRANT SELECT, INSERT, UPDATE, DELETE ON " + name + " TO " + role + ";", SparesOwners: table.OwnerWrites && !table.IsState,
			})
		}

		found.AddSpoiling(table.HidesRows, "row-level security hides rows of "+name+" from "+who, "ALTER ROLE "+role+" BYPASSRLS;")
		found.Warn(table.IsTable && !table.Owns && !table.IsState, who+" may not alter "+name+", so a new column will stop the sync", "ALTER TABLE "+name+" OWNER TO "+role+";")
	}

	return nil
}

// missingCollationsSQL returns the collations in $3 that are missing, and whose tables have yet to be created.
const missingCollationsSQL = `SELECT DISTINCT wanted FROM unnest($1::text[], $2::text[], $3::text[]) u(schema, name, wanted)
	WHERE wanted NOT IN (SELECT format('%I.%I', collnamespace::regnamespace::text, collname) FROM pg_collation)
	AND NOT EXISTS (SELECT FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = schema AND relname = name::name) ORDER BY 1`

func (c *checker) checkCollations(ctx context.Context, tables []db.Placement, found *db.Problems) error {
	var users []db.Placement
	var collations []string
	for _, table := range tables {
		for i := range table.From.Columns {
			if collation := postgres.DetailsOf(table.From, i).Collation; collation != "" {
				users, collations = append(users, table), append(collations, collation)
			}
		}
	}

	schemaNames, tableNames := c.splitNames(users)
	var missing []struct{ Wanted string }
	err := postgres.QueryJSON(ctx, c.conn, &missing, missingCollationsSQL, schemaNames, tableNames, collations)
	for _, collation := range missing {
		*found = append(*found, c.lackOf("collation "+collation.Wanted, createAsInSource))
	}

	return err
}

const createAsInSource = "-- Create it as in the source, for example with pg_dump --schema-only."

func (c *checker) lackOf(object, fix string) db.Problem {
	if c.choices.IsFull() {
		fix = "-- Start mqbctl sync with --schema full, which creates it, or create it as in the source."
	}

	return db.Problem{What: "the target lacks the " + object, Fix: fix, IsPreparable: c.choices.IsFull()}
}

func (c *checker) checkColumns(ctx context.Context, tables []db.Placement, found *db.Problems) error {
	isChecked := map[string]bool{}
	for _, table := range tables {
		found.Add(len(table.Name.Table) > maxNameBytes, fmt.Sprintf("the name of %s has more than %d bytes", table.From.Name, maxNameBytes), "-- Rename the table, or leave it out.")
		for i, column := range table.From.Columns {
			found.Add(len(column.Name) > maxNameBytes, fmt.Sprintf("the name of column %s of %s has more than %d bytes", column.Name, table.From.Name, maxNameBytes), "-- Rename the column, or leave it out.")
			for _, needed := range postgres.DetailsOf(table.From, i).Needs {
				if isChecked[needed.Name] || needed.Create != "" && needed.Extension == "" {
					continue
				}

				isChecked[needed.Name] = true
				if err := c.checkType(ctx, needed, found); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

// checkType takes a type that is neither an enum nor a domain of the user.
func (c *checker) checkType(ctx context.Context, needed postgres.NeededType, found *db.Problems) error {
	if exists, err := hasType(ctx, c.conn, needed); err != nil || exists {
		return err
	}

	if needed.Extension == "" {
		*found = append(*found, c.lackOf("type "+needed.Name, createAsInSource))
		return nil
	}

	var mayCreate bool
	if err := c.conn.QueryRow(ctx, postgres.MayCreateExtensionSQL, needed.Extension).Scan(&mayCreate); err != nil || mayCreate {
		return err
	}

	// With the whole schema, its own check names the extension.
	*found = append(*found, db.Problem{What: "the target lacks the type " + needed.Name, Fix: extensionSQL(needed) + ";", IsPreparable: c.choices.IsFull()})
	return nil
}
