package mysqlsource

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

var (
	_ db.Renamer      = (*source)(nil)
	_ db.Deriver      = (*source)(nil)
	_ db.RenameStream = (*stream)(nil)
)

// renamesOf returns the renames of columns first, since a statement names them in the table as it was.
func renamesOf(statement *binlog.Statement) (renames []db.Rename) {
	if altered := statement.Alteration; altered != nil && len(altered.Renamed) > 0 {
		columns := map[string]string{}
		for _, column := range altered.Renamed {
			columns[column.From] = column.To
		}

		renames = append(renames, db.Rename{From: db.Name(altered.Table), To: db.Name(altered.Table), Columns: columns})
	}

	for i, effect := range statement.Effects {
		if effect.Kind == binlog.Arrive && i > 0 && statement.Effects[i-1].Kind == binlog.Drop {
			renames = append(renames, db.Rename{From: db.Name(statement.Effects[i-1].Table), To: db.Name(effect.Table)})
		}
	}

	return renames
}

func (s *stream) noteRenames(statement *binlog.Statement) {
	if len(renamesOf(statement)) > 0 {
		after := s.history.Clone()
		after.Add(s.transaction.gtid)
		s.lastRename.Store(db.Position(appendHistory(nil, after)))
	}
}

func (s *stream) LastRename() db.Position {
	position, _ := s.lastRename.Load().(db.Position)
	return position
}

// renameLog keeps its session between calls, since the server scans a file to find a position.
type renameLog struct {
	source   *source
	position db.Position
	log      *capture.Log
	history  binlog.History // of log
}

func (s *source) Renames(after db.Position) db.RenameLog {
	return &renameLog{source: s, position: after}
}

func (r *renameLog) ReadUntil(ctx context.Context, goal db.Position) ([]db.Rename, db.Position, error) {
	if r.source.HasReached(r.position, goal) {
		return nil, r.position, nil
	}

	renames, err := r.read(ctx, goal)
	if err != nil {
		r.Close()
		return nil, "", report.WrapError("look for renames in the binary log", err)
	}

	r.position = db.Position(appendHistory(nil, r.history))
	return renames, r.position, nil
}

func (r *renameLog) read(ctx context.Context, goal db.Position) (renames []db.Rename, err error) {
	wanted, _, err := parsePosition(string(goal))
	if err == nil && r.log == nil {
		err = r.open(ctx)
	}

	if err != nil {
		return nil, err
	}

	for isReached := r.history.Contains(wanted); !isReached; {
		switch entry, err := r.log.Next(ctx); {
		case err != nil:
			return nil, err
		case entry.Kind == capture.EntryStatement:
			renames = append(renames, renamesOf(&entry.Statement)...)
		case entry.Kind == capture.EntryEnd:
			r.history.Add(entry.Transaction.GTID)
			isReached = r.history.Contains(wanted)
		}
	}

	return renames, nil
}

func (r *renameLog) open(ctx context.Context) error {
	server, err := r.source.connect(ctx)
	if err != nil {
		return err
	}

	if r.history, _, err = server.checkedPosition(ctx, r.position); err != nil {
		return err
	}

	if r.log, err = server.OpenSideLog(ctx, r.history); err == nil {
		r.log.SkipRows()
	}

	return err
}

func (r *renameLog) Close() {
	if r.log != nil {
		r.log.Close()
		r.log = nil
	}
}

// FindDerived returns the generated columns, and those whose default reads another column.
func (s *source) FindDerived(ctx context.Context, _, present *db.Table) (map[string][]string, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	create, err := server.ShowCreate(ctx, binlog.Name(present.Name))
	if err != nil {
		return nil, report.WrapError("read the columns of "+present.ID, err)
	}

	derived := map[string][]string{}
	for _, item := range binlog.ParseDefinition(create, present.Name.Schema).Items {
		if item.Kind == binlog.ItemColumn && len(item.Uses) > 0 {
			derived[item.Name] = item.Uses
		}
	}

	return derived, nil
}
