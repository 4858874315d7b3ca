package sqlitetarget

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

func (t *target) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	var found sqltarget.Problems
	found.CheckNames(tables, func(name db.Name) string { return strings.ToLower(sqltarget.FlatName(name)) })
	for _, table := range tables {
		if strings.HasPrefix(strings.ToLower(sqltarget.FlatName(table.Name)), "sqlite_") {
			found.Add("-- leave it out of the sync, or rename it", "SQLite reserves the name of table %s", table.Name)
		}
	}

	// Don't open the file to try it: closing it would drop the locks that this process has on it.
	const writable = 2
	directory := filepath.Dir(t.path)
	if err := syscall.Access(directory, writable); err != nil {
		found.Add("-- create the directory, and let the user of mqb write to it", "can't create files in %s: %v", directory, err)
	}

	switch err := syscall.Access(t.path, writable); {
	case errors.Is(err, fs.ErrNotExist) && t.mayCreate:
		return found, nil
	case errors.Is(err, fs.ErrNotExist):
		found.Add("-- remove the parameter mode from the URL", "the file %s doesn't exist", t.path)
		return found, nil
	case err != nil:
		found.Add("-- let the user of mqb write to it", "can't write to %s: %v", t.path, err)
	case strings.HasSuffix(t.options.URL, "mode=ro"):
		found.Add("-- remove the parameter mode from the URL", "the URL allows only reading")
	}

	s := t.newSession(0)
	defer s.Close()

	err := s.checkFile(ctx, &found, tables)
	return found, s.Wrap(err, "check "+t.path, db.Name{})
}

// checkFile ignores the ON CONFLICT clauses of tables, since each write overrides them with OR ABORT.
func (s *session) checkFile(ctx context.Context, found *sqltarget.Problems, tables []db.Placement) error {
	var mode string
	var pages int
	if err := s.readRows(ctx, "SELECT * FROM pragma_journal_mode, pragma_page_count").Each([]any{&mode, &pages}, func() {}); err != nil {
		return err
	}

	if mode != "wal" && pages > 0 {
		found.Warn("PRAGMA journal_mode = WAL;", "the journal mode is %s, so readers and the sync wait for each other", mode)
	}

	for _, table := range tables {
		if _, err := s.CheckExisting(ctx, found, table); err != nil {
			return err
		}

		_, dependents, err := sqlite.ReadDefinition(ctx, s, "", sqltarget.FlatName(table.Name))
		if err != nil {
			return err
		}

		for _, dependent := range dependents {
			if dependent.Kind == "trigger" {
				found.WarnOfTrigger(table.Name, s.QuoteName(dependent.Name))
			}
		}
	}

	return s.checkCascades(ctx, found, tables)
}

func (s *session) checkCascades(ctx context.Context, found *sqltarget.Problems, tables []db.Placement) error {
	isSynced := map[string]bool{}
	for _, table := range tables {
		isSynced[strings.ToLower(sqltarget.FlatName(table.Name))] = true
	}

	var table, parent string
	rows := s.readRows(ctx, `SELECT DISTINCT m.name, k."table" FROM sqlite_master m, pragma_foreign_key_list(m.name) k
		WHERE m.type = 'table' AND (on_update NOT IN ('RESTRICT', 'NO ACTION') OR on_delete NOT IN ('RESTRICT', 'NO ACTION'))`)
	return rows.Each([]any{&table, &parent}, func() {
		if isSynced[strings.ToLower(table)] && !isSynced[strings.ToLower(parent)] {
			*found = append(*found, db.CascadeWarning(table, parent))
		}
	})
}
