package pgtarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func (s *session) BequeathState(ctx context.Context) error {
	_, err := s.conn.Exec(ctx, postgres.BequeathStateSQL(s.stateTable()))
	return s.WrapError("change the owner of "+db.StateTable, err)
}

// ownObjectSQL describes one thing that belongs to the session's role in this database, unless the database does too.
const ownObjectSQL = `SELECT quote_ident(current_user), datdba::regrole::text,
		(SELECT min(pg_describe_object(classid, objid, 0)) FROM pg_shdepend WHERE dbid = d.oid AND refobjid = r.oid AND deptype = 'o' AND datdba <> r.oid)
	FROM pg_database d, pg_roles r WHERE datname = current_database() AND rolname = current_user`

func (s *session) ReleaseRole(ctx context.Context) (found db.Problems, err error) {
	if _, err := s.conn.Exec(ctx, postgres.RevokeRedundantSQL); err != nil {
		return nil, s.WrapError("revoke the grants of the role", err)
	}

	var role, owner string
	var object *string
	if err := s.conn.QueryRow(ctx, ownObjectSQL).Scan(&role, &owner, &object); err != nil || object == nil {
		return nil, s.WrapError("list the objects of the role", err)
	}

	found.Warn(true, "the target's role "+role+" can't be dropped yet, because it owns objects such as the "+*object, "REASSIGN OWNED BY "+role+" TO "+owner+";")
	return found, nil
}
