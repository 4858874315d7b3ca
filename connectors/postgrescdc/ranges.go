package postgrescdc

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// splitName has the slot, because it names the partitions.
func (c *Config) splitName() string {
	return changes.SplitName(c.Partitions, "publication "+c.Publication+" as "+c.SlotName, c.PublicationTables)
}

func (s *source) split() changes.Split {
	return changes.Split{
		Name: s.config.splitName(), Count: s.config.Partitions, IDPrefix: s.config.SlotName, PartSource: s.config.SlotName,
		Route: s.spec.Name, Spec: s.spec, Input: "postgres_cdc",
	}
}

// Split implements connectors.Splitter. It creates the publication on request, since it needs its tables.
func (s *source) Split(ctx context.Context) ([]connectors.Partition, error) {
	session, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer session.conn.Close(ctx)

	if err := session.preparePublication(ctx, slog.With("route", s.spec.Name), position{}); err != nil {
		return nil, err
	}

	var partitions []connectors.Partition
	err = s.giveWay(ctx, session.conn, func(ctx context.Context) (err error) {
		partitions, err = session.divideTables(ctx)
		return err
	})
	return partitions, s.wrapError("split the tables", err)
}

func (s *session) divideTables(ctx context.Context) ([]connectors.Partition, error) {
	tables, err := s.copiedTables(ctx, s.conn)
	if err != nil {
		return nil, err
	}

	candidates := make([]changes.SplitTable, len(tables))
	for i := range tables {
		table := &tables[i]
		if err := s.checkReadable(ctx, s.conn, table); err != nil {
			return nil, err
		}

		estimate, err := dial.EstimateQuery(ctx, s.conn.PgConn(), fmt.Sprintf("SELECT %s FROM %s WHERE %s", dial.QuoteList(table.selected), table.from(), table.filter))
		if err != nil {
			return nil, s.wrapError("split "+table.QuotedName, err)
		}

		candidates[i] = changes.SplitTable{Name: table.QuotedName, Order: table.keyOrder(), Rows: estimate.Rows, Sample: table.sampler(ctx, s.conn, estimate)}
	}

	return s.split().Divide(candidates)
}

// sampler reads only some pages of the table.
func (t *copiedTable) sampler(ctx context.Context, conn *pgx.Conn, estimate dial.Estimate) changes.Sampler {
	return func(fraction float64, add func([]string)) error {
		pages, kept := estimate.SamplePages(fraction)
		query := fmt.Sprintf("SELECT %s FROM %s %s WHERE (%s) AND random() < %g ORDER BY %[1]s", dial.QuoteList(t.keyNames()), t.from(), pages, t.filter, kept)
		result := conn.PgConn().ExecParams(ctx, query, nil, nil, nil, nil)
		for result.NextRow() {
			add(lists.Map(result.Values(), func(value []byte) string { return string(value) }))
		}

		_, err := result.Close()
		return err
	}
}

// keyOrder is changes.SplitTable.Order. Stored ranges depend on its wording.
func (t *catalogTable) keyOrder() (order string) {
	for _, key := range t.Key {
		order += fmt.Sprintf("%q %d %d,", key.Name, t.typeOf(key.Name).Base, key.Collation)
	}

	return order
}
