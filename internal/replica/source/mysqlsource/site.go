package mysqlsource

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/text/wording"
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

func (s *server) locator() dial.Locator { return dial.Locator{DB: s.DB, IsMariaDB: s.IsMariaDB} }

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
		if dial.Code(err) == dial.CodeNoSuchTable { // it was renamed or dropped a moment ago
			return false, nil
		}

		return hasRows, err
	})
}

func (s *source) InspectLog(ctx context.Context, slot string, delivered db.Delivered) (db.LogState, error) {
	return askServer(ctx, s, "read the binary log", func(server *server) (log db.LogState, err error) {
		log.IsRead, log.IsUnread = server.findReader(ctx, serverIDOf(slot))
		history, _, err := server.checkedPosition(ctx, delivered.Position)
		if err == nil && !log.IsRead { // a run has done that
			err = server.tryLog(ctx, history, delivered)
		}

		if err != nil {
			return log, err
		}

		present, err := server.Present(ctx)
		log.Behind = wording.Count(max(0, present.Count()-history.Count()), "transaction")
		return log, err
	})
}

// tryLog compares the last transactions, and begins to read. Only then does MariaDB say that it has deleted a log.
func (s *server) tryLog(ctx context.Context, after binlog.History, delivered db.Delivered) error {
	for _, evidence := range []db.Evidence{delivered.Evidence, delivered.Copied} {
		if _, err := s.checkedMark(ctx, evidence); err != nil {
			return err
		}
	}

	log, err := s.OpenSideLog(ctx, after)
	if err != nil {
		return err
	}
	defer log.Close()

	return log.AwaitEvent(ctx)
}

// findReader returns false twice if the server doesn't list its readers. MariaDB needs REPLICATION MASTER ADMIN for that.
func (s *server) findReader(ctx context.Context, serverID uint32) (isPresent, isAbsent bool) {
	query := "SHOW REPLICAS"
	if s.IsMariaDB {
		query = "SHOW SLAVE HOSTS"
	}

	rows, err := s.DB.QueryContext(ctx, query)
	if err != nil {
		return false, false
	}
	defer rows.Close()

	columns, err := rows.Columns()
	_, targets := sqlrows.ScanTargets(len(columns))
	for err == nil && rows.Next() {
		var listed int64 // some versions show it with a sign
		targets[0] = &listed
		if err = rows.Scan(targets...); uint32(listed) == serverID {
			return true, false
		}
	}

	return false, err == nil && rows.Err() == nil
}
