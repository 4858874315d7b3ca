package postgres

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// Statement is SQL that runs often. Each connection prepares it once. Behind a pooler, it is sent each time.
type Statement struct {
	name, sql string
	types     []uint32
}

// NewStatement returns a statement whose parameters have these types. Equal statements of different
// routes are prepared only once. result describes its columns, if they can change with a table.
func NewStatement(sql string, types []uint32, result []pgconn.FieldDescription) *Statement {
	sum := sha256.Sum256(fmt.Append(nil, sql, types, result))
	return &Statement{name: fmt.Sprintf("mqb_%x", sum[:16]), sql: sql, types: types}
}

// Declare prepares a statement, unless the connection has it. Call it before Queue and Send.
func (c *Conn) Declare(ctx context.Context, statement *Statement) error {
	if c.isPooled || c.prepared[statement.name] {
		return nil
	}

	if _, err := c.PgConn().Prepare(ctx, statement.name, statement.sql, statement.types); err != nil {
		return err
	}

	c.prepared[statement.name] = true
	return nil
}

// Queue adds a statement to a batch.
func (c *Conn) Queue(batch *pgconn.Batch, statement *Statement, values [][]byte, formats []int16) {
	if c.isPooled {
		batch.ExecParams(statement.sql, values, statement.types, formats, nil)
	} else {
		batch.ExecPrepared(statement.name, values, formats, nil)
	}
}

// Send adds a statement to a pipeline.
func (c *Conn) Send(pipeline *pgconn.Pipeline, statement *Statement, values [][]byte, formats []int16) {
	if c.isPooled {
		pipeline.SendQueryParams(statement.sql, values, statement.types, formats, nil)
	} else {
		pipeline.SendQueryPrepared(statement.name, values, formats, nil)
	}
}
