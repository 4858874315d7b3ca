package pgtarget

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

const unprotectedSQL = `SELECT schema, name AS table FROM unnest($1::text[], $2::text[]) u(schema, name)
	LEFT JOIN pg_namespace n ON nspname = schema LEFT JOIN pg_class c ON relnamespace = n.oid AND relname = name::name WHERE NOT ` + postgres.IsProtectedSQL

func (s *session) FindUnprotected(ctx context.Context, names []db.Name) (found []db.Name, err error) {
	schemaNames, tableNames := s.splitNames(lists.Map(names, func(name db.Name) db.Placement { return db.Placement{Name: name} }))
	err = postgres.QueryJSON(ctx, s.conn, &found, unprotectedSQL+" AND c.relkind IN ('r', 'p')", schemaNames, tableNames)

	return found, s.WrapError("check row-level security", err)
}

func (s *session) Protect(ctx context.Context, name db.Name) error {
	return s.WrapError("enable row-level security for "+name.String(), s.exec(ctx, postgres.ProtectSQL(s.quoted(name))))
}

// hasReadersSQL holds if others than its owner may read the table c, or will once it is created.
const hasReadersSQL = `(EXISTS (SELECT FROM aclexplode(c.relacl) WHERE grantee <> c.relowner AND privilege_type = 'SELECT')
	OR c.oid IS NULL AND EXISTS (SELECT FROM pg_default_acl, aclexplode(defaclacl) WHERE pg_get_userbyid(defaclrole) = current_user
		AND defaclobjtype = 'r' AND defaclnamespace IN (0, n.oid) AND grantee <> defaclrole AND privilege_type = 'SELECT'))`

// checkProtection only warns, since the readers of a plain copy may be meant to see all rows.
func (c *checker) checkProtection(ctx context.Context, tables []db.Placement, found *db.Problems) error {
	protected := slices.DeleteFunc(slices.Clone(tables), func(table db.Placement) bool { return !table.From.IsProtected })
	if len(protected) == 0 || c.choices.IsFull() {
		return nil
	}

	var exposed []db.Name
	schemaNames, tableNames := c.splitNames(protected)
	err := postgres.QueryJSON(ctx, c.conn, &exposed, unprotectedSQL+" AND "+hasReadersSQL, schemaNames, tableNames)
	for _, name := range exposed {
		found.Warn(true, name.String()+" has row-level security only in the source, so other roles of the target can read all its rows",
			"-- Use --schema full, which protects them, or revoke the grants and default privileges of those roles.")
	}

	return err
}
