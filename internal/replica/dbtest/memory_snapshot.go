package dbtest

import (
	"bytes"
	"context"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

func (c sourceClient) Snapshot(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	taken := snapshot{client: c, state: State{}}
	err := c.call(ctx, func(now int) {
		taken.position = now
		for _, table := range tables {
			if content, exists := c.states[now][table.Name.Table]; exists && content.ID == table.ID {
				taken.state[table.Name.Table] = content
			}
		}
	})

	return taken, err
}

// snapshot takes all liberties of a db.Snapshot. It reads the present rows, and a row that changes moves to another range.
type snapshot struct {
	client   sourceClient
	state    State
	position int
}

func (s snapshot) View() db.View { return db.View(strconv.Itoa(s.position)) }
func (snapshot) Close() error    { return nil }

func (s snapshot) Tables() (tables []*db.Table) {
	for _, name := range slices.Sorted(maps.Keys(s.state)) {
		tables = append(tables, s.state[name].Table)
	}

	return tables
}

func (snapshot) Split(context.Context, *db.Table, int64) ([]db.Range, error) {
	return []db.Range{"0", "1", "2"}, nil
}

func (s snapshot) Rows(table *db.Table, part db.Range) db.Rows {
	return &presentRows{client: s.client, table: table, part: part}
}

type presentRows struct {
	client sourceClient
	table  *db.Table
	part   db.Range
	view   db.View
}

func (r *presentRows) View() db.View { return r.view }

func (r *presentRows) Each(ctx context.Context, each func(db.Row) error) error {
	var present Content
	err := r.client.call(ctx, func(now int) {
		if present = r.client.states[now][r.table.Name.Table]; len(r.table.Key) == 0 {
			r.view = db.View(strconv.Itoa(now))
		}
	})
	if err != nil {
		return err
	}

	if !r.isReadable(present) {
		return db.ErrInterrupted
	}

	var list rowList
	for _, row := range present.Rows {
		row = lists.Map(r.table.Columns, func(column db.Column) []byte { return row[present.Find(column.Name)] })
		if r.part == "" || int(crc32.ChecksumIEEE(bytes.Join(row, nil))%3) == numberOf(r.part) {
			list = append(list, row)
		}
	}

	return list.Each(ctx, each)
}

func (r *presentRows) isReadable(present Content) bool {
	if present.Table == nil || present.ID != r.table.ID || len(r.table.Key) == 0 && present.Storage != r.table.Storage {
		return false
	}

	changes := db.Diff(r.table, present.Table)
	changes.Added = nil
	return changes.IsEmpty()
}

func (c sourceClient) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	wanted := Content{table, keys}
	return (&presentRows{client: c, table: table}).Each(ctx, func(row db.Row) error {
		if wanted.locate(table, row) < 0 {
			return nil
		}

		return each(row)
	})
}
