package sink

import (
	"context"
	"database/sql"
	"errors"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
)

// planList plans each statement of a list.
func (s *literalSink) planList(ctx context.Context, conn *sql.Conn) (*literalPlan, error) {
	whole := &literalPlan{table: &tableinfo.Table{}}
	for _, stmt := range s.Config.Statements() {
		listed, err := s.readPlanOf(ctx, conn, stmt)
		if err == nil && stmt.Table == "" {
			err = s.checkChangedTable(ctx, conn, stmt)
		}

		if err != nil {
			return nil, err
		}

		whole.list = append(whole.list, listed)
	}

	return whole, nil
}

// checkChangedTable refuses an UPDATE or a DELETE in a table without transactions, since it would stay if a later
// statement is refused. The server has prepared the statement, so a name that is missing is an alias.
func (s *literalSink) checkChangedTable(ctx context.Context, conn *sql.Conn, stmt *syntax.Statement) error {
	changed, _ := syntax.ChangedTable(syntax.SplitWords(stmt.SQL, s.Dialect))
	name := s.statementTable(&syntax.Statement{Table: changed})
	if name.Table == "" || s.Dialect != dialect.MySQL {
		return nil
	}

	if _, err := s.Catalog.ReadTable(ctx, conn, name); !errors.Is(err, dialect.ErrNoTable) {
		return s.WrapError(stmt.DescribeLook(changed), err)
	}

	return nil
}

// hasList reports whether the writer runs several statements for a record.
func (w *literalWriter) hasList() bool { return w.sink.Config.HasList() }

// writeList runs all statements of each of rows [i, j). MySQL gets many in one round trip, and then doesn't say which
// one has failed. So those of a single row go one by one: the search for a refused row ends there.
func (w *literalWriter) writeList(ctx context.Context, txn *tx.Txn, i, j int) error {
	list, queue := w.plan.Load().list, w.newScript()
	queue.isBatched = queue.isBatched && j-i > 1

	var parts [][]byte
	for ; i < j; i++ {
		parts = encode.AppendParameters(parts[:0], txn.Encoded(i, i+1))
		for n, part := range parts {
			insertion := list[n].insertion
			w.statement = append(append(w.statement[:0], insertion.Head...), part[:len(part)-1]...)
			w.statement = append(append(w.statement, insertion.Tail...), '\n') // the line break ends a comment

			var err error
			if queue.isBatched {
				err = queue.addText(ctx, w.statement, false)
			} else {
				err = syntax.InStatement(n+1, w.exec(ctx, encode.ViewString(w.statement)))
			}

			if err != nil {
				return err
			}
		}
	}

	return queue.Flush(ctx)
}
