package pgrestore

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// abilities is what the target's server has, and what the sync's role may do there. Names are quoted.
type abilities struct {
	Role, Database   string
	IsSuper, Creates bool
	Roles            map[string]struct {
		IsSuper, IsJoined bool
		// Schemas has those in which it may create objects, of the ones that the sync's role doesn't own.
		Schemas []string
	}
	// These are by their plain names. The values say whether the role may create the extension, or use the others.
	Extensions, Tablespaces, Languages map[string]bool
	// Writable has the configuration tables of extensions whose rows the role may replace.
	Writable []uint32

	// logins has the roles that may log in to the source.
	logins []string
	// sourceOwner owns the source's database. It is empty for a superuser.
	sourceOwner string
}

func quotedSQL(name string) string { return `'"' || replace(` + name + `, '"', '""') || '"'` }

var abilitiesSQL = `SELECT ` + quotedSQL("current_user") + ` AS role, quote_ident(current_database()) AS database, me.rolsuper AS issuper,
		has_database_privilege(current_database(), 'CREATE') AS creates,
		(SELECT json_object_agg(` + quotedSQL("r.rolname") + `, json_build_object('issuper', r.rolsuper, 'isjoined', pg_has_role(r.oid, 'USAGE') AND pg_has_role(r.oid, $1::text),
			'schemas', ARRAY(SELECT nspname FROM pg_namespace n WHERE pg_has_role(r.oid, 'USAGE') AND NOT pg_has_role(nspowner, 'USAGE') AND has_schema_privilege(r.oid, n.oid, 'CREATE'))))
			FROM pg_roles r) AS roles,
		(SELECT json_object_agg(name, me.rolsuper OR trusted OR NOT superuser) FROM pg_available_extension_versions JOIN pg_available_extensions USING (name)
			WHERE $2 AND version = default_version) AS extensions,
		(SELECT json_object_agg(spcname, has_tablespace_privilege(oid, 'CREATE')) FROM pg_tablespace) AS tablespaces,
		(SELECT json_object_agg(lanname, lanpltrusted) FROM pg_language) AS languages,
		ARRAY(SELECT t::int8 FROM pg_extension, unnest(extconfig) t WHERE has_table_privilege(t, 'INSERT') AND has_table_privilege(t, 'DELETE')) AS writable
	FROM pg_roles me WHERE rolname = current_user`

var sourceRolesSQL = `SELECT ARRAY(SELECT ` + quotedSQL("rolname") + ` FROM pg_roles WHERE rolcanlogin), CASE WHEN rolsuper THEN '' ELSE ` + quotedSQL("rolname") + ` END
	FROM pg_database JOIN pg_roles r ON r.oid = datdba WHERE datname = current_database()`

func (p *plan) readAbilities(ctx context.Context) error {
	membership := "SET"
	if p.Target.Version < 16 {
		membership = "MEMBER"
	}

	// The server reads a file for each extension.
	lacksExtension := slices.ContainsFunc(p.Source.Objects, func(o *object) bool { return o.Kind == "extension" && p.present(o) == nil })
	var rows []abilities
	if err := postgres.QueryJSON(ctx, p.Session.Conn(), &rows, abilitiesSQL, membership, lacksExtension); err != nil {
		return p.Session.WrapError("read the roles and extensions", err)
	}

	p.abilities = rows[0]
	return p.from.Query(ctx, "read the roles", func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, sourceRolesSQL).Scan(&p.abilities.logins, &p.abilities.sourceOwner)
	})
}

// mayAlter reports whether the sync's role has the rights of the owner of an object of the target.
func mayAlter(o *object) bool {
	if o.Parent != nil {
		return mayAlter(o.Parent)
	}

	return !has(o, "owner") || o.Is("alterable")
}
