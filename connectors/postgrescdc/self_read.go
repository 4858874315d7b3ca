package postgrescdc

import (
	"context"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/db/loop"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// publishesSQL tells whether publication $1 has the table $2.$3, and whether it sends all its inserts and updates.
// Both may not exist yet: $4 and $5 are create_publication and publication_tables. Unlike pg_publication_tables, it
// locks no table.
const publishesSQL = `WITH written AS (SELECT c.* FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $2 AND relname = $3),
	publication AS (SELECT * FROM pg_publication WHERE pubname = $1),
	named(id, is_filtered) AS (SELECT prrelid, to_jsonb(r)->>'prqual' IS NOT NULL FROM pg_publication_rel r JOIN publication p ON p.oid = prpubid
		UNION ALL SELECT to_regclass(unnest($5::text[]))::oid, false),
	related AS (SELECT is_filtered FROM named, written w
		WHERE id = w.oid OR id IN (SELECT pg_partition_ancestors(w.oid)) OR w.oid IN (SELECT pg_partition_ancestors(id)))
	SELECT NOT EXISTS (SELECT FROM written WHERE relpersistence <> 'p' OR relkind NOT IN ('r', 'p'))
			AND (EXISTS (TABLE related) OR coalesce((SELECT puballtables OR %s FROM publication p), $4 AND NOT EXISTS (TABLE named))),
		NOT EXISTS (SELECT FROM related WHERE is_filtered) AND coalesce((SELECT pubinsert AND pubupdate FROM publication), true)`

// FindLoop implements loop.Input.
func (s *source) FindLoop(ctx context.Context, output loop.Output) (none loop.Finding, _ error) {
	if s.config.Consume == "snapshot" {
		return none, nil
	}

	table, err := output.WrittenTable(ctx, message.SystemPostgres)
	if err != nil || table == nil {
		return none, err
	}

	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return none, err
	}
	defer conn.Close(ctx)

	site, err := dial.Locate(ctx, conn)
	found := table.CapturedAt(site)
	if err != nil || !found.IsFound() {
		return none, err
	}

	hasSchema := "false"
	if dial.MajorVersion(conn) >= 15 {
		hasSchema = "EXISTS (SELECT FROM pg_publication_namespace JOIN pg_namespace n ON n.oid = pnnspid WHERE pnpubid = p.oid AND nspname = $2)"
	}

	var isPublished, sendsAll bool
	added := lists.Map(s.config.PublicationTables, func(name string) string { return dial.Quote(strings.Split(name, ".")...) })
	err = conn.QueryRow(ctx, fmt.Sprintf(publishesSQL, hasSchema), s.config.Publication, table.Name.Schema, table.Name.Table, s.config.CreatePublication, added).
		Scan(&isPublished, &sendsAll)
	if err != nil {
		return none, err
	}

	found.IsCertain, found.IsLeftOut = found.IsCertain && sendsAll, !isPublished
	return found, nil
}
