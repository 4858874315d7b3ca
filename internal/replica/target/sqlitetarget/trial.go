package sqlitetarget

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

// Try implements db.Trier. It works on a copy of the definitions in memory, since a transaction would lock the whole
// file, or create it.
func (s *session) Try(ctx context.Context, table db.Staged) error {
	definitions, err := s.readNamesakes(ctx, sqltarget.FlatName(table.Name))
	if err != nil {
		return s.Wrap(err, "read the definition of table", table.Name)
	}

	pool, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		return err
	}

	scratch := &target{options: db.Options{Values: s.target.options.Values}, pool: pool, writeTurn: make(chan struct{}, 1), sessions: map[*session]struct{}{}}
	defer scratch.Close()

	trial := scratch.newSession(0)
	if err := trial.Exec(ctx, definitions...); err != nil {
		return fmt.Errorf("copy its definition: %w", err)
	}

	return trial.tryTable(ctx, table)
}

// readNamesakes returns the statements for the table or index with a name, after those that it needs.
func (s *session) readNamesakes(ctx context.Context, name string) (statements []string, err error) {
	if s.target.isMissing() {
		return nil, nil
	}

	var statement string
	err = s.readRows(ctx, `SELECT sql FROM sqlite_master WHERE type IN ('table', 'index') AND sql IS NOT NULL
		AND tbl_name IN (SELECT tbl_name FROM sqlite_master WHERE name = ? COLLATE NOCASE) ORDER BY type DESC`, name).
		Each([]any{&statement}, func() { statements = append(statements, statement) })
	return statements, err
}

func (s *session) tryTable(ctx context.Context, table db.Staged) error {
	for _, step := range []func(context.Context, db.Staged) error{s.Stage, s.Index} {
		if err := step(ctx, table); err != nil {
			return err
		}
	}

	existing, err := s.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	if existing == nil {
		return s.Reveal(ctx, table)
	}

	for i, column := range table.From.Columns {
		if err == nil && existing.Find(column.Name) < 0 {
			err = s.Alter(ctx, table.Placement, db.Alteration{Kind: db.AddColumn, Column: i})
		}
	}

	return err
}
