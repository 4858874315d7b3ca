package postgrescdc

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// connectForQueries opens a connection that writes values as the stream does.
func (s *source) connectForQueries(ctx context.Context) (*pgx.Conn, error) {
	conn, err := s.dial.ConnectText(ctx)
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	// The server overestimates recursive queries, and would spend a second on compiling them.
	if _, err := conn.Exec(ctx, "SET jit = off"); err != nil {
		_ = conn.Close(ctx)
		return nil, s.wrapError("connect", err)
	}

	return conn, nil
}

// withCatalog runs queries on the reader's second connection, since the first one streams. If the
// server has closed it while it was idle, the queries run again on a new one.
func (r *reader) withCatalog(ctx context.Context, query func(conn *pgx.Conn) error) (err error) {
	if r.catalog != nil && !r.catalog.IsClosed() {
		if err := query(r.catalog); err == nil || !r.catalog.IsClosed() || ctx.Err() != nil {
			return err
		}
	}

	if r.catalog, err = r.connectForQueries(ctx); err != nil {
		return err
	}

	return query(r.catalog)
}

// catalogTable is a table as it is now. That of a dropped table is empty.
type catalogTable struct{ dial.Relation }

func lookUpTable(ctx context.Context, conn *pgx.Conn, oid uint32) (*catalogTable, error) {
	found, err := dial.ReadRelations(ctx, conn, dial.CatalogQuery{OIDs: []uint32{oid}, HasReading: true})
	if err != nil || len(found) == 0 {
		return &catalogTable{}, err
	}

	return &catalogTable{*found[0]}, nil
}

// column returns the zero value if the table has no column with that name.
func (t *catalogTable) column(name string) *dial.Attribute {
	return cmp.Or(t.Attribute(name), &dial.Attribute{})
}

func (t *catalogTable) typeOf(name string) dial.TypeFacts {
	column := t.column(name)
	return t.Types[dial.TypeKey{OID: column.Type, Modifier: column.Modifier}]
}

func (t *catalogTable) keyNames() []string {
	return lists.Map(t.Key, func(column dial.KeyColumn) string { return column.Name })
}
