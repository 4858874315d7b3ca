package mysqlcdc

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lists"
)

func (c *Config) splitName() string { return changes.SplitName(c.Partitions, "a snapshot", c.Tables) }

func (s *source) split() changes.Split {
	return changes.Split{
		Name: s.config.splitName(), Count: s.config.Partitions, IDPrefix: "snapshot", PartSource: s.dial.Database(),
		Route: s.spec.Name, Input: "mysql_cdc",
	}
}

// Split implements connectors.Splitter.
func (s *source) Split(ctx context.Context) ([]connectors.Partition, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.DB.Close()

	candidates, err := server.splittableTables(ctx)
	if err != nil {
		return nil, err
	}

	partitions, err := s.split().Divide(candidates)
	return partitions, s.WrapError("split the tables", err)
}

// splittableTables leaves out the tables in which the server can't seek to a key. Each range would read all rows.
func (s *server) splittableTables(ctx context.Context) (tables []changes.SplitTable, err error) {
	listed, err := s.listCopied(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range listed {
		present, err := s.describeCopied(ctx, s.DB, name)
		if err != nil {
			return nil, err
		}

		table := newCopiedTable(present, false)
		if table.IsOnePage() {
			continue
		}

		rows, err := s.estimateRows(ctx, table)
		if err != nil {
			return nil, s.WrapError("split "+table.name, err)
		}

		tables = append(tables, changes.SplitTable{Name: table.name, Order: table.keyOrder(), Rows: rows, Sample: table.sampler(ctx, s.DB)})
	}

	return tables, nil
}

// estimateRows counts the rows of a table that seems small, because the statistics may be a day old.
func (s *server) estimateRows(ctx context.Context, table copiedTable) (rows float64, err error) {
	estimate, err := s.Catalog.EstimateRows(ctx, table.Name.Schema, table.Name.Table)
	if rows = float64(estimate); err == nil && rows < changes.MinSplitRows {
		err = s.DB.QueryRowContext(ctx, "SELECT count(*) FROM "+table.name).Scan(&rows)
	}

	return rows, err
}

// sampler scans the index of the key, since the server can't sample pages.
func (t copiedTable) sampler(ctx context.Context, db *sql.DB) changes.Sampler {
	return func(fraction float64, add func([]string)) error {
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer capture.Discard(conn)

		if err := capture.PrepareReading(ctx, conn); err != nil {
			return err
		}

		var row binlog.Row
		columns := lists.Map(t.KeyColumns(), func(i int) capture.Column { return t.Columns[i] })
		query := t.SortedQuery(columns, fmt.Sprintf("RAND() < %e", fraction))
		return sqlrows.Query(ctx, conn, query).Each(row.Targets(capture.Stored(columns)), func() {
			key := make([]string, len(columns))
			for i := range key {
				key[i] = string(row.SortValue(i))
			}

			add(key)
		})
	}
}

// keyOrder is changes.SplitTable.Order. Stored ranges depend on its wording.
func (t copiedTable) keyOrder() (order string) {
	for _, part := range t.Order {
		column := &t.Columns[part.Column]
		order += fmt.Sprintf("%q %q %q %d %t,", column.Name, column.ColumnType, column.CollationName, part.Prefix, part.IsDescending)
	}

	return order
}
