package pgtarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func (s *session) Locate(ctx context.Context) (db.Site, error) {
	site, err := postgres.Locate(ctx, s.conn)
	site.DefaultSchema = s.defaultSchema
	return site, s.WrapError("identify the server", err)
}

func (s *session) Recognize(ctx context.Context, origin db.Origin) (db.Likeness, error) {
	likeness, err := postgres.Recognize(ctx, s.conn, origin)
	return likeness, s.WrapError("identify the server", err)
}

func (s *session) ReadSyncs(ctx context.Context, _ []string, each func(db.SyncItem)) ([]db.Problem, error) {
	unread, err := postgres.ReadSyncs(ctx, s.conn, "target", each)
	return unread, s.WrapError("look for other syncs", err)
}

func (s *session) HasRun(ctx context.Context) (hasRun bool, err error) {
	err = s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name ~ $1)", "^"+s.sessionPrefix()+"[1-9]").
		Scan(&hasRun)
	return hasRun, s.WrapError("list the sessions", err)
}
