package sink

import (
	"context"
	"errors"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/message"
)

// tableSet writes the tables that a template names. Only commits use it.
//
// The transaction of the run keeps its messages. A commit hands them to one writer for each table, which encodes them
// and creates or alters its table. All that happens before BEGIN, because such a statement would commit in MySQL.
// Then the writer of the run sends the rows of all tables in its own transaction, with the fence.
type tableSet struct {
	*tableTemplate
	root             *committer
	driver           tableDriver
	opened           tables.Set[*namedTable]
	schema, caseMode string

	// These belong to the present commit.
	written []*namedTable
	rows    []tableRow // in the order in which they are sent
}

// namedTable is one table of a tableSet.
type namedTable struct {
	*committer
	name   string
	writer *tx.Writer
	// isSpelled means that the table is known to exist under exactly its name.
	isSpelled bool

	// These belong to the present commit.
	txn      *tx.Txn
	messages []int // for each row of txn, its index in the transaction of the run
	rank     int   // in tableSet.written
}

// tableRow is a row in the transaction of a table.
type tableRow struct {
	table *namedTable
	index int
}

func (r tableRow) message() int { return r.table.messages[r.index] }

// messageKeeper is the encoder of a transaction that only keeps its messages.
type messageKeeper struct{}

func (messageKeeper) AppendRow(dst []byte, _ *message.Batch, _ int) ([]byte, tx.Kind, error) {
	return dst, 0, nil
}

// commit starts again if another partition has altered a table that the output may alter too.
func (s *tableSet) commit(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	ctx, cancel := s.root.state.life.Limit(ctx)
	defer cancel()

	for try := 1; ; try++ {
		if err := s.commitOnce(ctx, txn, swap); !errors.Is(err, errAltered) || !s.root.out.Config.FitsTable() || try == maxRefits {
			return err
		}
	}
}

func (s *tableSet) commitOnce(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	defer s.reset()

	if err := s.split(ctx, txn); err != nil {
		return err
	}

	if err := s.encode(ctx); err != nil {
		return err
	}

	return s.root.withConnection(ctx, func(ctx context.Context) error {
		if err := s.arrange(ctx); err != nil {
			return s.root.checkTakeover(ctx, swap, "look at the foreign keys", err)
		}

		return s.root.commit(ctx, txn, swap)
	})
}

// split adds each message to the transaction of its table.
func (s *tableSet) split(ctx context.Context, txn *tx.Txn) error {
	var refused connectors.RowsError
	err := s.opened.Split(ctx, txn.Messages(), 0, txn.Rows(), &refused, func(table *namedTable, from, end int) error {
		if table.txn == nil {
			table.txn, table.rank = table.writer.Begin().(*tx.Txn), len(s.written)
			s.written = append(s.written, table)
		}

		for m := from; m < end; m++ {
			s.rows = append(s.rows, tableRow{table, len(table.messages)})
			table.messages = append(table.messages, m)
		}

		return tables.AddRefused(&refused, table.txn.Add(txn.Messages(), from, end), nil)
	})
	if err != nil {
		return err
	}

	return refused.AsError()
}

// encode creates or alters the tables, and encodes their rows.
func (s *tableSet) encode(ctx context.Context) error {
	var refused connectors.RowsError
	for _, table := range s.written {
		if !table.txn.Unencoded() {
			continue
		}

		err := table.withConnection(ctx, func(ctx context.Context) error { return s.encodeTable(ctx, table) })
		if errors.Is(err, errSpelling) {
			s.opened.Forget(table.name)
			for _, m := range table.messages {
				refused.Add(m, err)
			}
		} else if err := tables.AddRefused(&refused, err, table.messages); err != nil {
			return err
		}
	}

	// A table that waits for its first rows has dropped its deletes.
	s.rows = slices.DeleteFunc(s.rows, func(row tableRow) bool { return row.table.txn.Rows() == 0 })
	return refused.AsError()
}

// encodeTable checks the spelling twice: an earlier table of this commit, or another partition, may have created
// the table in another letter case.
func (s *tableSet) encodeTable(ctx context.Context, table *namedTable) error {
	if table.isSpelled {
		return table.encodePayloads(ctx, table.txn)
	}

	if err := s.checkSpelling(ctx, table.name); err != nil {
		return err
	}

	encodeErr := table.encodePayloads(ctx, table.txn)
	if encodeErr != nil && connectors.Classify(encodeErr) != connectors.ClassData {
		return encodeErr
	}

	if err := s.checkSpelling(ctx, table.name); err != nil {
		return err
	}

	table.isSpelled = encodeErr == nil && table.txn.Rows() > 0
	return encodeErr
}

// maxKeptBytes bounds the rows whose buffer a table keeps for its next commit.
const maxKeptBytes = 32 << 10

func (s *tableSet) reset() {
	for _, table := range s.written {
		if table.txn.Bytes() <= maxKeptBytes {
			table.txn.Discard()
		}

		table.txn, table.messages = nil, nil
	}

	s.written, s.rows = s.written[:0], s.rows[:0]
}

// eachRun calls send for each run of one table among positions [i, j) of s.rows, with its rows in the table's transaction.
func (s *tableSet) eachRun(i, j int, send func(table *namedTable, from, end int) error) error {
	for j = min(j, len(s.rows)); i < j; {
		first, n := s.rows[i], 1
		for i+n < j && s.rows[i+n] == (tableRow{first.table, first.index + n}) {
			n++
		}

		if err := send(first.table, first.index, first.index+n); err != nil {
			return err
		}

		i += n
	}

	return nil
}

// refuse returns the error for rows that the server has refused, which are numbered like s.rows.
func (s *tableSet) refuse(txn *tx.Txn, bad []connectors.RowError) error {
	var refused connectors.RowsError
	for _, failure := range bad {
		row, hint := s.rows[failure.Index], ""
		source := txn.Messages().Row(row.message())
		if source.Op == message.OpRead && source.Table != nil && cause.CulpritOf(failure.Err) == cause.RowOrder {
			hint = " (a copy may read children before their parents: add the foreign key after the copy, or use mqbctl sync)"
		}

		refused.Add(row.message(), tables.BadRecord("table %s: %w%s", row.table.name, failure.Err, hint))
	}

	return refused.AsError()
}

// writtenTables returns the tables of the present commit, or nil if the table is fixed.
func (c *committer) writtenTables() []*namedTable {
	if c.tables == nil {
		return nil
	}

	return c.tables.written
}
