package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// findPublication returns the OID of the publication, or 0.
func (s *source) findPublication(ctx context.Context, conn *pgx.Conn) (oid uint32, err error) {
	err = conn.QueryRow(ctx, "SELECT coalesce((SELECT oid FROM pg_publication WHERE pubname = $1), 0)", s.config.Publication).Scan(&oid)
	return oid, s.wrapError("find publication "+s.config.Publication, err)
}

// publicationGap says that the publication was missing for some time. The slot reads it as it was at
// the time of each change, so the slot is useless from there on.
func (s *source) publicationGap() error {
	return s.gapWithHint(fmt.Errorf("publication %s was dropped or is newer than the slot, so the server can't send the changes made without it: %w", s.config.Publication, connectors.ErrGap),
		"create it again, unless it exists or create_publication is set. To get a new slot, "+remedy.SlotUnusable(s.spec, s.config.SlotName))
}

// preparePublication checks the publication, and creates or extends it on request.
func (s *session) preparePublication(ctx context.Context, log *slog.Logger, from position) error {
	oid, err := s.findPublication(ctx, s.conn)
	if err != nil {
		return err
	}

	if known := decodeTableList(from.Tables); oid == 0 && known.isOf(s.config.Publication) {
		return s.publicationGap()
	}

	missing, err := s.checkPublication(ctx, oid != 0)
	if err != nil || oid != 0 && len(missing) == 0 {
		return err
	}

	name := dial.Quote(s.config.Publication)
	statement := "CREATE PUBLICATION " + name + " FOR ALL TABLES"
	switch {
	case oid != 0:
		statement = "ALTER PUBLICATION " + name + " ADD TABLE " + strings.Join(missing, ", ")
	case len(missing) > 0:
		statement = "CREATE PUBLICATION " + name + " FOR TABLE " + strings.Join(missing, ", ")
	}

	if oid == 0 {
		statement += "; COMMENT ON PUBLICATION " + name + " IS '" + publicationMark + "'"
	}

	// The statement keeps its locks on some tables while it waits for the next one.
	if err := s.giveWay(ctx, s.conn, func(ctx context.Context) error { return s.conn.PgConn().Exec(ctx, statement).Close() }); err != nil {
		return s.wrapError("prepare publication "+s.config.Publication, err)
	}

	if len(missing) == 0 {
		log.Warn(allTablesWarning, "publication", s.config.Publication)
	}

	return nil
}

// checkPublication returns the tables that the publication lacks and should have. It changes
// nothing.
func (s *session) checkPublication(ctx context.Context, exists bool) (missing []string, err error) {
	if !s.config.CreatePublication {
		if !exists {
			err = connectors.Permanent(s.describe("find publication "+s.config.Publication, errors.New("it does not exist")),
				cmp.Or(s.config.missingHint, "run CREATE PUBLICATION "+dial.Quote(s.config.Publication)+" FOR TABLE …, or set create_publication: true"))
		}

		return nil, err
	}

	var added []member
	for _, table := range s.config.PublicationTables {
		var oid uint32
		var name string
		var isIncluded bool
		err := s.conn.QueryRow(ctx, `SELECT c.oid, c.oid::regclass::text, EXISTS (SELECT FROM pg_publication p WHERE p.pubname = $1
				AND (p.puballtables OR EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid AND r.prrelid = c.oid)))
			FROM pg_class c WHERE c.oid = to_regclass($2) AND c.relkind IN ('r', 'p') AND c.relpersistence = 'p'`,
			s.config.Publication, dial.Quote(strings.Split(table, ".")...)).Scan(&oid, &name, &isIncluded)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return nil, connectors.Permanent(s.describe("publication_tables", fmt.Errorf("table %s does not exist, or is a view or unlogged", table)),
				"create the table, or correct publication_tables; the case of letters matters")
		case err != nil:
			return nil, s.wrapError("find table "+table, err)
		case !isIncluded && !slices.Contains(missing, name):
			missing, added = append(missing, name), append(added, member{oid: oid, name: name})
		}
	}

	if exists && len(missing) == 0 {
		return nil, nil
	}

	missed, err := s.findMissedRows(ctx, s.conn, added, true)
	if err := cmp.Or(err, s.refuseMissedRows(missed)); err != nil {
		return nil, err
	}

	if err := s.checkIdentities(ctx, missing); err != nil {
		return nil, err
	}

	return missing, s.checkOwnership(ctx, missing)
}

// lacksIdentity is true for a table c whose old rows the log can't identify. The server ignores a
// deferrable key.
const lacksIdentity = `(c.relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
	AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END))`

// unsafeTables are the reasons why the server refuses updates and deletes in a table c once it is in a
// publication p, which may not exist yet.
var unsafeTables = []struct {
	minVersion               int
	condition, problem, hint string
}{
	{
		condition: "c.relkind = 'r' AND " + lacksIdentity,
		problem:   "no replica identity in %s, so the server would refuse updates and deletes there",
		hint:      "add a primary key that is not deferrable, run ALTER TABLE … REPLICA IDENTITY FULL, or name other tables in publication_tables",
	},
	{
		condition: "c.relkind = 'p' AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND i.indimmediate)",
		problem:   "new partitions of %s get no replica identity, so the server would refuse updates and deletes there",
		hint:      "add a primary key that is not deferrable, or create the publication yourself and give each partition REPLICA IDENTITY FULL",
	},
	{
		minVersion: 18,
		condition: `EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND NOT a.attisdropped
			AND (a.attgenerated = 'v' OR a.attgenerated = 's' AND p.pubgencols IS DISTINCT FROM 's')
			AND (c.relreplident = 'f' OR EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
				AND CASE c.relreplident WHEN 'd' THEN i.indisprimary ELSE i.indisreplident END)))`,
		problem: "the replica identity of %s has a generated column, so the server would refuse updates and deletes there",
		hint:    "use a key without it, or create the publication yourself WITH (publish_generated_columns = stored)",
	},
}

// checkIdentities refuses to publish tables in which the updates of applications would then fail.
// Without names it looks at all tables. A table is published with its partitions and its heirs.
func (s *session) checkIdentities(ctx context.Context, names []string) error {
	operation := "prepare publication " + s.config.Publication
	for _, unsafe := range unsafeTables {
		if dial.MajorVersion(s.conn) < unsafe.minVersion {
			continue
		}

		var tables string
		err := s.conn.QueryRow(ctx, `WITH RECURSIVE tree(oid) AS (
				SELECT unnest($2::text[])::regclass::oid UNION SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid)
			SELECT coalesce(string_agg(c.oid::regclass::text, ', ' ORDER BY c.oid), '') FROM pg_class c LEFT JOIN pg_publication p ON p.pubname = $1
			WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= `+firstUserOID+` AND ($3 OR c.oid IN (TABLE tree))
				AND coalesce(p.pubupdate OR p.pubdelete, true) AND `+unsafe.condition, s.config.Publication, names, len(names) == 0).Scan(&tables)
		if err != nil {
			return s.wrapError(operation, err)
		}

		if tables != "" {
			return connectors.Permanent(s.describe(operation, fmt.Errorf(unsafe.problem, tables)), unsafe.hint)
		}
	}

	return nil
}

// checkOwnership checks that the role may publish tables, or all tables if there are no names.
func (s *session) checkOwnership(ctx context.Context, names []string) error {
	operation := "prepare publication " + s.config.Publication
	var isAllowed bool
	err := s.conn.QueryRow(ctx, `SELECT coalesce((SELECT pg_has_role(pubowner, 'USAGE') FROM pg_publication WHERE pubname = $1), has_database_privilege(current_database(), 'CREATE'))
		AND NOT EXISTS (SELECT FROM pg_class WHERE oid = ANY ($2::text[]::regclass[]) AND NOT pg_has_role(relowner, 'USAGE'))`, s.config.Publication, names).Scan(&isAllowed)
	if err != nil || isAllowed {
		return s.wrapError(operation, err)
	}

	return connectors.Permanent(s.describe(operation, fmt.Errorf("role %s may not publish the tables", s.dial.User())),
		"let their owner create or extend the publication; create_publication needs a role that owns them and has CREATE on the database")
}
