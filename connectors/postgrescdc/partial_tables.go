package postgrescdc

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/internal/cdc"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

// futureTablesSQL lists the tables that the route would publish: those with the names $1 and their partitions, or all if $2 is true.
const futureTablesSQL = `WITH named AS (SELECT to_regclass(name) AS oid FROM unnest($1::text[]) name)
	SELECT oid::int8 FROM pg_class WHERE relkind = 'r' AND relpersistence = 'p' AND oid >= ` + firstUserOID + `
		AND ($2 OR oid IN (SELECT oid FROM named) OR oid IN (SELECT relid FROM named, pg_partition_tree(named.oid)))`

// partialTablesSQL describes the tables with the OIDs $1. Unless $2 is true, it leaves out those with REPLICA IDENTITY FULL.
// Only a table with a TOAST table has large values. Columns without a length come first, since they are the likely ones.
const partialTablesSQL = `SELECT format('%I.%I', n.nspname, c.relname), c.relkind = 'p', array_agg(attname::text ORDER BY attnum),
		array_agg(attname::text ORDER BY attnum) FILTER (WHERE is_key),
		array_agg(attname::text ORDER BY atttypmod > 0, attnum) FILTER (WHERE c.reltoastrelid <> 0 AND attstorage IN ('x', 'e') AND NOT is_key)
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped,
		LATERAL (SELECT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
			AND CASE WHEN c.relreplident IN ('d', 'f') THEN indisprimary ELSE indisreplident END) AS is_key) k
	WHERE c.oid = ANY ($1::int8[]::oid[]) AND ($2 OR c.relreplident <> 'f')
	GROUP BY n.nspname, c.relname, c.relkind ORDER BY 1`

// maxPartialTables keeps a large publication from filling the log at each start.
const maxPartialTables = 10

// listChangingTables returns the tables whose updates or deletes the route gets. The publication may not exist yet.
func (s *source) listChangingTables(ctx context.Context, conn *pgx.Conn) ([]int64, error) {
	var hasChanges bool
	err := conn.QueryRow(ctx, "SELECT pubupdate OR pubdelete FROM pg_publication WHERE pubname = $1", s.config.Publication).Scan(&hasChanges)
	isNew := errors.Is(err, pgx.ErrNoRows)
	if !isNew && (err != nil || !hasChanges) {
		return nil, err
	}

	var oids []int64
	if s.config.CreatePublication {
		names := lists.Map(s.config.PublicationTables, func(name string) string { return dial.Quote(strings.Split(name, ".")...) })
		rows, _ := conn.Query(ctx, futureTablesSQL, names, isNew && len(names) == 0)
		if oids, err = pgx.CollectRows(rows, pgx.RowTo[int64]); err != nil {
			return nil, err
		}
	}

	members, err := listMembers(ctx, conn, s.config.Publication)
	for _, m := range members {
		// The identity of a root counts only if the changes of its partitions are sent as its own.
		if m.isPublished && (!m.hasPartitions || m.isViaRoot && (m.isNamed || !m.isPartition)) {
			oids = append(oids, int64(m.oid))
		}
	}

	return oids, err
}

// describePartialTables returns the tables that log no old rows. With isCertain, the log has shown that of all of them.
func describePartialTables(ctx context.Context, conn *pgx.Conn, oids []int64, isCertain bool) ([]route.PartialTable, error) {
	rows, _ := conn.Query(ctx, partialTablesSQL, oids, isCertain)
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (table route.PartialTable, err error) {
		var hasPartitions bool
		err = row.Scan(&table.Name, &hasPartitions, &table.Columns, &table.Key, &table.Large)
		if table.Fix = "run ALTER TABLE " + table.Name + " REPLICA IDENTITY FULL"; hasPartitions {
			table.Fix += ", also for each partition"
		}

		return table, err
	})
}

// checkPartialTables returns the first tables whose changes lack values that the route needs, and further warnings.
func (s *source) checkPartialTables(ctx context.Context, conn *pgx.Conn, oldRows *cdc.OldRows) (first []route.PartialTable, warnings []string, err error) {
	followsKeys := s.spec.AppliesChanges() || s.config.SplitKeyChange
	if s.config.Consume == "snapshot" || !followsKeys && !oldRows.AreUsed() {
		return nil, nil, nil
	}

	oids, err := s.listChangingTables(ctx, conn)
	if err == nil && followsKeys {
		warnings, err = checkDeferredKeys(ctx, conn, oids)
	}

	if err != nil {
		return nil, nil, err
	}

	var others []string
	tables, err := describePartialTables(ctx, conn, oids, false)
	for _, table := range tables {
		switch {
		case oldRows.Warnings(table) == nil:
		case len(first) < maxPartialTables:
			first = append(first, table)
		default:
			others = append(others, table.Name)
		}
	}

	if others != nil {
		warnings = append(warnings, "the route also needs REPLICA IDENTITY FULL on "+strings.Join(others, ", "))
	}

	return first, warnings, err
}

// warnOfPartialTables logs the result of checkPartialTables at the start of a run.
func (r *reader) warnOfPartialTables(ctx context.Context) error {
	return r.wrapError("check the replica identities", r.catalog.use(ctx, func(conn *pgx.Conn) error {
		tables, warnings, err := r.checkPartialTables(ctx, conn, r.OldRows)
		for _, table := range tables {
			r.OldRows.Warn(r.claim.Log, table)
		}

		for _, warning := range warnings {
			r.claim.Log.Warn(warning, logging.Surprise)
		}

		return err
	}))
}

// checkOldRows precedes an update or a delete. Since the start, its table may have joined the publication or changed its identity.
func (r *reader) checkOldRows(ctx context.Context, changed *relation) error {
	if changed.isOldRowChecked || changed.description.FullBefore {
		return nil
	}

	if changed.isOldRowChecked = !r.OldRows.AreUsed(); changed.isOldRowChecked {
		return nil
	}

	return r.wrapError("check the replica identities", r.catalog.use(ctx, func(conn *pgx.Conn) error {
		tables, err := describePartialTables(ctx, conn, []int64{int64(changed.oid)}, true)
		for _, table := range tables {
			r.OldRows.Warn(r.claim.Log, table)
		}

		changed.isOldRowChecked = err == nil
		return err
	}))
}
