package pgsource

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

const (
	// maxRanges bounds the state of a table's copy.
	maxRanges = 1024
	// rowBytes turns the size of a table into rows, so that a table with few but large rows is split, too.
	rowBytes = 256
	// sparePages are read after the end of a table. The log has their rows too, but perhaps without large values.
	sparePages = 16
	// pageRangeFormat is the db.Range of a pageRange. Any other is a condition on the key, from an earlier release.
	pageRangeFormat = "pages %d to %d"
)

// leafSize is the size of a table, or of a partition. Its bytes include the values that are stored outside of its pages.
type leafSize struct{ pages, bytes int64 }

func leavesOf(tables ...*db.Table) (oids []uint32) {
	for _, table := range tables {
		oids = slices.AppendSeq(oids, maps.Keys(postgres.StorageOf(table).Files))
	}

	return oids
}

func readSizes(ctx context.Context, conn *pgx.Conn, tables []*db.Table) (map[uint32]leafSize, error) {
	rows, _ := conn.Query(ctx, `SELECT oid, own / current_setting('block_size')::int, own + coalesce(pg_relation_size(nullif(reltoastrelid, 0)), 0)
		FROM pg_class, pg_relation_size(oid) own WHERE oid = ANY ($1::int8[]::oid[])`, leavesOf(tables...))

	sizes := map[uint32]leafSize{}
	var oid uint32
	var size leafSize
	_, err := pgx.ForEachRow(rows, []any{&oid, &size.pages, &size.bytes}, func() error { sizes[oid] = size; return nil })
	return sizes, err
}

// tableSize has the sizes of all leaves of a table.
type tableSize []leafSize

func (m *moment) sizeOf(table *db.Table) tableSize {
	return lists.Map(leavesOf(table), func(oid uint32) leafSize { return m.sizes[oid] })
}

// total returns the pages of the longest leaf, and the bytes of all.
func (t tableSize) total() (sum leafSize) {
	for _, leaf := range t {
		sum = leafSize{max(sum.pages, leaf.pages), sum.bytes + leaf.bytes}
	}

	return sum
}

// pagesWith returns how many pages have about so many bytes, beginning at a page.
func (t tableSize) pagesWith(bytes, first int64) int64 {
	perPage := int64(0)
	for _, leaf := range t {
		if leaf.pages > first {
			perPage += leaf.bytes / leaf.pages
		}
	}

	// Each chunk locks and plans all leaves, so a table with hundreds of them gets larger chunks.
	const leavesPerPage, maxForLeaves, pageBytes = 32, 8, 8 << 10
	return max(1, bytes/max(perPage, pageBytes), min(int64(len(t))/leavesPerPage, maxForLeaves))
}

// pageRange has the same pages of each leaf. A row stays in its page until it changes, or the leaf gets another file.
type pageRange struct{ first, end int64 }

// condition names each possible row for version 13, which would otherwise read the whole table. A row needs 28 bytes.
func (r pageRange) condition(serverVersion int) string {
	if serverVersion < 14 {
		return fmt.Sprintf(`ctid = ANY (ARRAY(SELECT ('(' || p.n || ',' || r.n || ')')::tid
			FROM generate_series(%d, %d) p(n), generate_series(1, current_setting('block_size')::int / 28) r(n)))`, r.first, r.end-1)
	}

	return fmt.Sprintf("ctid >= '(%d,0)'::tid AND ctid < '(%d,0)'::tid", r.first, r.end)
}

// Split divides pages, since the rows of a range of keys may be spread over the whole table.
func (s *snapshot) Split(_ context.Context, table *db.Table, rows int64) ([]db.Range, error) {
	size := s.sizeOf(table).total()
	count := max(1, min(max(table.Rows, size.bytes/rowBytes)/rows, size.pages, maxRanges))

	ranges := make([]db.Range, count)
	for n := range count {
		end := size.pages * (n + 1) / count
		if n == count-1 {
			end += sparePages
		}

		ranges[n] = db.Range(fmt.Sprintf(pageRangeFormat, size.pages*n/count, end))
	}

	return ranges, nil
}
