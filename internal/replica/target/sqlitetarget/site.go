package sqlitetarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

func (*session) Locate(context.Context) (db.Site, error) {
	return db.Site{IsFlat: true, IgnoresCase: true}, nil
}

func (s *session) ReadSyncs(ctx context.Context, _ []string, each func(db.SyncItem)) ([]db.Problem, error) {
	state, err := s.ReadTable(ctx, db.Name{Table: db.StateTable})
	if state != nil {
		var item db.SyncItem
		err = s.readRows(ctx, "SELECT sync, name, value FROM "+db.StateTable).Each([]any{&item.Sync, &item.Name, &item.Value}, func() { each(item) })
	}

	return nil, s.Wrap(err, "look for other syncs", db.Name{})
}
