package pgtarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// listStateTables looks with the search path that the session had at first.
func (s *session) listStateTables(ctx context.Context) ([]postgres.OwnTable, error) {
	if _, err := s.conn.Exec(ctx, s.Config.ResetSQL("search_path")); err != nil {
		return nil, err
	}

	tables, err := s.Config.ListOwnTables(ctx, s.conn, db.StateTable)
	if err == nil {
		_, err = s.conn.Exec(ctx, postgres.SessionSettings)
	}

	return tables, err
}

const elsewhereSQL = "SELECT EXISTS (SELECT FROM pg_class WHERE relname = $1 AND relnamespace IS DISTINCT FROM to_regnamespace(quote_ident($2)))"

// findHome sets the default schema to the one in which the sync has begun. It has the state, and the tables without a schema.
func (s *session) findHome(ctx context.Context) error {
	var isElsewhere bool // the full search is slow in a new session
	if err := s.conn.QueryRow(ctx, elsewhereSQL, db.StateTable, s.defaultSchema).Scan(&isElsewhere); err != nil || !isElsewhere {
		return err
	}

	tables, err := s.listStateTables(ctx)
	if err != nil || len(tables) == 1 && tables[0].Schema == s.defaultSchema {
		return err
	}

	for _, table := range tables {
		if !table.IsClaimed && table.Schema != s.defaultSchema {
			continue
		}

		// A sync that was dropped has left some items, but no head.
		var hasBegun bool
		err := s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+table.Quoted+" WHERE sync = $1 AND item = 'head')", s.Sync).Scan(&hasBegun)
		if hasBegun || postgres.Code(err) == postgres.CodeNoRights { // the check names the missing right
			s.defaultSchema = table.Schema
			return nil
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// markHome lets findHome succeed after the search path has changed. In a move, it also lets the application's owner dump
// the state table. It runs outside of a transaction.
func (s *session) markHome(ctx context.Context) error {
	tables, err := s.listStateTables(ctx)
	for _, table := range tables {
		if err == nil && table.Schema == s.defaultSchema && table.Comment != "" {
			_, err = s.conn.Exec(ctx, table.MarkSQL())
		}
	}

	if err == nil && s.Choices.IsFull() {
		_, err = s.conn.Exec(ctx, postgres.ShareStateSQL(s.stateTable()))
	}

	return err
}
