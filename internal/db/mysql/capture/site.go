package capture

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/wording"
)

var _ interface {
	db.Locator
	db.Recognizer
	db.Inspector
} = (*source)(nil)

// askServer connects, and wraps the error of a function.
func askServer[T any](ctx context.Context, s *source, operation string, read func(*server) (T, error)) (value T, err error) {
	server, err := s.connect(ctx)
	if err == nil {
		value, err = read(server)
	}

	return value, report.WrapError(operation, err)
}

func (s *Server) locator() dial.Locator { return dial.Locator{DB: s.DB, IsMariaDB: s.IsMariaDB} }

func (s *source) Locate(ctx context.Context) (db.Site, error) {
	return askServer(ctx, s, "identify the server", func(server *server) (db.Site, error) { return server.locator().Locate(ctx) })
}

func (s *source) Recognize(ctx context.Context, origin db.Origin) (db.Likeness, error) {
	return askServer(ctx, s, "identify the server", func(server *server) (db.Likeness, error) { return server.locator().Recognize(ctx, origin) })
}

func (s *source) ReadSyncs(ctx context.Context, names []string, each func(db.SyncItem)) ([]db.Problem, error) {
	return askServer(ctx, s, "look for other syncs", func(server *server) ([]db.Problem, error) { return nil, server.locator().ReadSyncs(ctx, names, each) })
}

func (s *source) HasRows(ctx context.Context, name db.Name) (bool, error) {
	return askServer(ctx, s, "read "+name.String(), func(server *server) (hasRows bool, err error) {
		err = server.DB.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM "+dial.QuoteTable(name.Schema, name.Table)+")").Scan(&hasRows)
		return hasRows, err
	})
}

func (s *source) InspectLog(ctx context.Context, slot string, delivered db.Delivered) (db.LogState, error) {
	return askServer(ctx, s, "read the binary log", func(server *server) (log db.LogState, err error) {
		history, _, err := parsePosition(string(delivered.Position))
		if err != nil {
			return log, err
		}

		if err := server.CheckPosition(ctx, history); err != nil {
			return log, err
		}

		present, err := server.Present(ctx)
		log.Behind = wording.Count(max(0, present.Count()-history.Count()), "transaction")
		return log, err
	})
}
