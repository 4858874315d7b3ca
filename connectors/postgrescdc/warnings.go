package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/internal/cdc"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

const (
	allTablesWarning = "the new publication also has all future tables, and the server will refuse updates in those without a primary key (name the tables in publication_tables)"
	noTablesWarning  = "the publication has no tables (add them with ALTER PUBLICATION … ADD TABLE)"
)

// Warnings implements connectors.Warner. It says what the publication keeps from the route.
func (s *source) Warnings(ctx context.Context) (warnings []string, err error) {
	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)

	warn := func(text string) {
		warnings = append(warnings, fmt.Sprintf("route %s: PostgreSQL: %s", s.spec.Name, text))
	}

	if err := s.warnAboutSlot(ctx, conn, warn); err != nil {
		return nil, err
	}

	if dial.StoresAnyBytes(conn.PgConn()) {
		warn(dial.EncodingWarning + " (" + dial.EncodingRemedy + ")")
	}

	oldRows := cdc.NewOldRows(s.spec)
	partial, others, err := s.checkPartialTables(ctx, conn, oldRows)
	if err != nil {
		return nil, s.wrapError("check the replica identities", err)
	}

	for _, text := range append(slices.Concat(lists.Map(partial, oldRows.Warnings)...), others...) {
		warn(text)
	}

	var unpublished string
	var isViaRoot bool
	err = conn.QueryRow(ctx, `SELECT concat_ws(', ', CASE WHEN NOT pubinsert THEN 'inserts' END, CASE WHEN NOT pubupdate THEN 'updates' END,
		CASE WHEN NOT pubdelete THEN 'deletes' END, CASE WHEN NOT pubtruncate THEN 'truncates' END), pubviaroot FROM pg_publication WHERE pubname = $1`,
		s.config.Publication).Scan(&unpublished, &isViaRoot)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		if len(s.config.PublicationTables) == 0 {
			warn(allTablesWarning)
		}

		return warnings, nil
	case err != nil:
		return nil, s.wrapError("read publication "+s.config.Publication, err)
	}

	members, err := listMembers(ctx, conn, s.config.Publication)
	if err != nil {
		return nil, s.wrapError("read publication "+s.config.Publication, err)
	}

	if missed, err := s.findMissedRows(ctx, conn, members, false); err != nil {
		return nil, err
	} else if missed.problem != "" {
		warn(missed.String())
	}

	var unlogged []string
	hasPartitions := false
	for _, m := range members {
		hasPartitions = hasPartitions || m.isPartition
		if !m.isPublished {
			unlogged = append(unlogged, m.name)
		}
	}

	if len(members) == 0 && len(s.config.PublicationTables) == 0 {
		warn(noTablesWarning)
	}

	if len(unlogged) > 0 {
		warn("unlogged tables are not read: " + strings.Join(unlogged, ", ") + " (run ALTER TABLE … SET LOGGED)")
	}

	if s.config.Consume == "snapshot" {
		return warnings, nil
	}

	if unpublished != "" {
		warn("the publication leaves out " + unpublished + " (to get them, change its option publish)")
	}

	if isViaRoot && hasPartitions {
		warn("with publish_via_partition_root, the server doesn't send a TRUNCATE of a single partition (use DELETE there)")
	}

	return warnings, nil
}

func (s *source) warnAboutSlot(ctx context.Context, conn *pgx.Conn, warn func(text string)) error {
	if s.config.Consume == "snapshot" {
		return nil
	}

	found, err := s.slot().Warnings(ctx, conn)
	for _, warning := range found {
		warn(warning.What + " (" + asHint(warning.Fix) + ")")
	}

	return s.slotError("check", err)
}

// asHint turns a db.Problem.Fix into a part of a sentence.
func asHint(fix string) string {
	if advice, ok := strings.CutPrefix(fix, "-- "); ok {
		return strings.ToLower(advice[:1]) + strings.TrimSuffix(advice[1:], ".")
	}

	return "run " + strings.TrimSuffix(strings.Replace(fix, "; -- ", ", ", 1), ";")
}

// TableColumns implements connectors.ColumnLister. It ignores the publication, which may not exist yet.
func (s *source) TableColumns(ctx context.Context, name string) (columns []string, err error) {
	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)

	err = conn.QueryRow(ctx, `SELECT array_agg(attname::text ORDER BY attrelid, attnum)
		FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
		WHERE $1::text IN (relname::text, nspname || '.' || relname) AND relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped`, name).Scan(&columns)
	if err != nil {
		return nil, s.wrapError("read the columns of "+name, err)
	}

	return columns, nil
}
