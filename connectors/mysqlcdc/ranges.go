package mysqlcdc

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

func (c *Config) splitName() string { return changes.SplitName(c.Partitions, "a snapshot", c.Tables) }

func (s *source) split() changes.Split {
	return changes.Split{
		Name: s.config.splitName(), Count: s.config.Partitions, IDPrefix: "snapshot", PartSource: s.dial.Database(),
		Route: s.spec.Name, Spec: s.spec, Input: "mysql_cdc",
	}
}

// Split implements connectors.Splitter.
func (s *source) Split(ctx context.Context) ([]connectors.Partition, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.conn.DB.Close()

	session := server.conn.NewSession(slog.New(slog.DiscardHandler))
	defer session.Close()

	candidates, err := server.splittableTables(ctx, session)
	if err != nil {
		return nil, err
	}

	partitions, err := s.split().Divide(candidates)
	return partitions, s.WrapError("split the tables", err)
}

// splittableTables leaves out the tables in which the server can't seek to a key. Each range would read all rows.
func (s *server) splittableTables(ctx context.Context, session *capture.Session) (tables []changes.SplitTable, err error) {
	listed, err := s.listCopied(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range listed {
		present, err := s.describeCopied(ctx, name)
		if err != nil {
			return nil, err
		}

		table := newCopiedTable(present, false)
		if table.IsOnePage() {
			continue
		}

		rows, err := table.estimateRows(ctx, session)
		if err != nil {
			return nil, s.WrapError("split "+table.name, err)
		}

		tables = append(tables, changes.SplitTable{Name: table.name, Order: table.keyOrder(), Rows: float64(rows), Sample: table.sampler(ctx, session)})
	}

	return tables, nil
}

// estimateRows counts the rows of a table that seems small, because its statistics may be old.
func (t copiedTable) estimateRows(ctx context.Context, session *capture.Session) (rows int64, err error) {
	err = session.Read(ctx, t.Name, func(hold *capture.Hold) (err error) {
		if rows, err = hold.EstimateRows("SELECT * FROM " + t.name); err != nil || rows >= changes.MinSplitRows {
			return err
		}

		return hold.Conn.QueryRowContext(hold, "SELECT count(*) FROM "+t.name).Scan(&rows)
	})

	return rows, err
}

// sampler lets the last key of a small range stand for all samples in it, since the server can't sample pages.
func (t copiedTable) sampler(ctx context.Context, session *capture.Session) changes.Sampler {
	const samplesPerKey = 20
	return func(fraction float64, add func([]string)) error {
		var key []string
		var due float64
		return session.Divide(ctx, t.Ordered, int64(samplesPerKey/fraction), func(end map[string]string, rows int64) {
			if end != nil {
				key = lists.Map(t.nameAndKey().Key, func(column string) string { return end[column] })
			}

			for due += float64(rows) * fraction; due >= 1 && key != nil; due-- {
				add(key)
			}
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
