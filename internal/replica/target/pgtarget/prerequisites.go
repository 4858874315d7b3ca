package pgtarget

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// createSchema looks first, since even CREATE SCHEMA IF NOT EXISTS needs a right.
func (s *session) createSchema(ctx context.Context, conn *pgx.Conn, name string) error {
	var exists bool
	if err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = $1)", name).Scan(&exists); err != nil || exists {
		return err
	}

	return s.createAndNote(ctx, conn, "CREATE SCHEMA "+postgres.Quote(name), "schema", postgres.QuoteText(name))
}

// createType creates an enum, a domain or the extension of a type. Other types need the whole schema.
func (s *session) createType(ctx context.Context, conn *pgx.Conn, needed postgres.NeededType) error {
	if needed.Create == "" && needed.Extension == "" {
		return nil
	}

	if err := s.createSchema(ctx, conn, needed.Schema); err != nil {
		return err
	}

	if needed.Extension == "" {
		return s.createAndNote(ctx, conn, needed.Create, "type", "to_regtype("+postgres.QuoteText(needed.Name)+")::oid")
	}

	err := s.createAndNote(ctx, conn, postgres.CreateExtensionSQL(extensionSQL(needed)+" CASCADE", ""), "extension", postgres.QuoteText(needed.Extension))
	if code := postgres.Code(err); code == postgres.CodeNoRights || code == codeNotSupported || code == codeNoFile {
		return fault.Permanent(fmt.Errorf("target: create the extension %s: %w", needed.Extension, err), "as an administrator, run "+extensionSQL(needed)+" there, and start the sync again")
	}

	return err
}

// A server without the package of an extension has the first code before version 15, and the second since then.
const codeNoFile, codeNotSupported = "58P01", "0A000"

func extensionSQL(needed postgres.NeededType) string {
	return "CREATE EXTENSION " + postgres.Quote(needed.Extension) + " SCHEMA " + postgres.Quote(needed.Schema)
}

// createAndNote runs a statement. In a move, the same transaction stores the postgres.MadeItem, whose id is an expression.
func (s *session) createAndNote(ctx context.Context, conn *pgx.Conn, statement, kind, id string) error {
	if s.Choices.IsFull() && s.hasStateTable && !s.isTrial {
		statement += fmt.Sprintf("; INSERT INTO %s VALUES (%s, concat(%s, %s), 'true') ON CONFLICT DO NOTHING",
			s.stateTable(), postgres.QuoteText(s.Sync), postgres.QuoteText(postgres.MadeItem(kind, "")), id)
	}

	_, err := conn.Exec(ctx, statement)
	return err
}
