package mysqltarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
)

func (s *session) locator() mysql.Locator {
	return mysql.Locator{DB: s.schema, IsMariaDB: s.server.isMariaDB}
}

func (s *session) Locate(ctx context.Context) (db.Site, error) {
	site, err := s.locator().Locate(ctx)
	return site, s.Wrap(err, "identify the target", db.Name{})
}

func (s *session) Recognize(ctx context.Context, origin db.Origin) (db.Likeness, error) {
	likeness, err := s.locator().Recognize(ctx, origin)
	return likeness, s.Wrap(err, "identify the target", db.Name{})
}

func (s *session) ReadSyncs(ctx context.Context, names []string, each func(db.SyncItem)) ([]db.Problem, error) {
	return nil, s.Wrap(s.locator().ReadSyncs(ctx, names, each), "look for other syncs", db.Name{})
}

func (s *session) HasRun(ctx context.Context) (bool, error) {
	hasRun, err := s.target.group.HasMembers(ctx, s.schema)
	return hasRun, s.Wrap(err, "list the sessions", db.Name{})
}
