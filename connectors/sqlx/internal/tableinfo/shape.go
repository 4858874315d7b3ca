package tableinfo

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// Shape is a digest of what a run assumes about a table: which table the name means, its
// columns, their types and defaults. Rows are encoded for it. In binary format the server
// would even read the bytes of one type as another. So each transaction checks the shape in
// the round trip of its COMMIT. Until then, its rows lock the table against ALTER TABLE. If
// the table was altered, the run ends, and the next one reads the table again.
type Shape struct {
	Table  string // as SQL; "" if unknown, which disables the check
	Digest int64
}

// digestSQL returns the digest of table $1.
const digestSQL = `SELECT coalesce(hashtextextended(string_agg(concat_ws(' ', attrelid, attnum, atttypid, atttypmod, attcollation,
	atthasdef, attidentity, attgenerated, quote_ident(attname)), ' ' ORDER BY attnum), 0), 0)
	FROM pg_attribute WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped`

// ShapeSQL fails with a division by zero unless table $1 has the digest $2. Then the COMMIT
// after it in the same round trip commits nothing.
const ShapeSQL = `SELECT 1/CASE WHEN (` + digestSQL + `) = $2::text::bigint THEN 1 ELSE 0 END`

// ShapeCheck is ShapeSQL as a statement that a connection can prepare.
var ShapeCheck = postgres.NewStatement(ShapeSQL, nil, nil)

// AddCheck adds the check to a batch.
func (s Shape) AddCheck(batch *pgconn.Batch, conn *postgres.Conn) {
	conn.Queue(batch, ShapeCheck, s.CheckArgs(), nil)
}

// CheckArgs returns the parameters of ShapeSQL.
func (s Shape) CheckArgs() [][]byte {
	return [][]byte{[]byte(s.Table), strconv.AppendInt(nil, s.Digest, 10)}
}

// ReadShape must be called before the table is read. Then the first transaction notices a
// change in between.
func ReadShape(ctx context.Context, conn *pgx.Conn, table string) (Shape, error) {
	s := Shape{Table: table}
	return s, conn.QueryRow(ctx, digestSQL, table).Scan(&s.Digest)
}
