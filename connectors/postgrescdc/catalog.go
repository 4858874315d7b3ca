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

// catalogConn is the second connection of a reader, whose first one streams. It connects when it is first used.
type catalogConn struct {
	connect func(context.Context) (*pgx.Conn, error)
	conn    *pgx.Conn
}

// use runs queries. If the server has closed the connection while it was idle, they run again on a new one.
func (c *catalogConn) use(ctx context.Context, query func(conn *pgx.Conn) error) (err error) {
	if c.conn != nil && !c.conn.IsClosed() {
		if err := query(c.conn); err == nil || !c.conn.IsClosed() || ctx.Err() != nil {
			return err
		}
	}

	if c.conn, err = c.connect(ctx); err != nil {
		return err
	}

	return query(c.conn)
}

func (c *catalogConn) close() {
	if c.conn != nil {
		_ = c.conn.Close(context.Background())
	}
}

// catalogTable is a table as it is now. It is empty if the table was dropped.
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
