package target

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

var _ db.Standby = (*session)(nil)

func (s *session) Analyze(ctx context.Context, name db.Name) error {
	return s.Execute(ctx, "ANALYZE "+s.quoted(name))
}

func (s *session) CheckTriggers(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	role := postgres.Quote(s.Config.User())
	grant := "GRANT SET ON PARAMETER session_replication_role TO " + role + ";"
	if postgres.MajorVersion(s.conn) < 15 {
		grant = "ALTER ROLE " + role + " SET session_replication_role = replica; -- only for a role that no application uses"
	}

	var found db.Problems
	found.Add(!s.skipsTriggers, "the target's role "+role+" may not skip triggers", grant)

	schemaNames, tableNames := s.splitNames(tables)
	var influences []influence
	err := postgres.QueryJSON(ctx, s.conn, &influences, influencesSQL, schemaNames, tableNames)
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
