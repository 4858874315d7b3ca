package pgtarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func (s *session) Analyze(ctx context.Context, name db.Name) error {
	return s.Execute(ctx, "ANALYZE "+s.quoted(name))
}

func (s *session) CheckTriggers(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	var user string // a pooler may know it by another name
	var isReadOnly bool
	err := s.conn.QueryRow(ctx, "SELECT session_user, current_setting('default_transaction_read_only')::bool").Scan(&user, &isReadOnly)
	if err != nil {
		return nil, s.WrapError("check the server", err)
	}

	provider, err := postgres.FindProvider(ctx, s.conn)
	if err != nil {
		return nil, s.WrapError("check the server", err)
	}

	role := postgres.Quote(user)
	grant := "GRANT SET ON PARAMETER session_replication_role TO " + role + ";"
	switch {
	case provider.IsManaged():
		grant = "-- Use a role that " + provider.Name + " allows to SET session_replication_role, such as a member of " + provider.AdminRole + "."
	case postgres.MajorVersion(s.conn) < 15:
		grant = "ALTER ROLE " + role + " SET session_replication_role = replica; -- only for a role that no application uses"
	}

	var found db.Problems
	found.Add(isReadOnly, "the sessions of the target's role "+role+" are read-only", "ALTER ROLE "+role+" SET default_transaction_read_only = off;")
	found.Add(!s.skipsTriggers, "the target's role "+role+" may not skip triggers", grant)

	schemaNames, tableNames := s.splitNames(tables)
	var influences []influence
	err = postgres.QueryJSON(ctx, s.conn, &influences, influencesSQL, schemaNames, tableNames)
	for _, each := range influences {
		kind, keyword := "rule", "RULE"
		if each.Kind == "trigger" {
			kind, keyword = "trigger", "TRIGGER"
		}

		what, alter, object := "the "+kind+" "+each.Name+" of "+each.Table+" would run for synced rows", "ALTER TABLE "+each.Table, keyword+" "+postgres.Quote(each.Name)+";"
		found.Add(each.Mode == "A", what, alter+" ENABLE "+object)
		found.Add(each.Mode == "R", what, alter+" DISABLE "+object)
	}

	return found, s.WrapError("list the triggers", err)
}

// fencesSQL lists the fences on some tables. The triggers of each have the name of its schema.
const fencesSQL = `SELECT DISTINCT quote_ident(tgname) AS name FROM unnest($1::text[], $2::text[]) u(schema, name) JOIN pg_namespace n ON nspname = schema
	JOIN pg_class c ON relnamespace = n.oid AND relname = name::name JOIN pg_trigger ON tgrelid = c.oid WHERE starts_with(tgname, '` + db.OwnPrefix + `fence_') ORDER BY 1`

func (s *session) CheckFences(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	schemaNames, tableNames := s.splitNames(tables)
	var fences []struct{ Name string }
	err := postgres.QueryJSON(ctx, s.conn, &fences, fencesSQL, schemaNames, tableNames)

	var found db.Problems
	for _, fence := range fences {
		found.Add(true, "a switch has left the fence "+fence.Name+" in the target", "DROP SCHEMA "+fence.Name+" CASCADE; -- in the target, when no application tries to write to it")
	}

	return found, s.WrapError("look for fences", err)
}
