package sqltarget

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

const (
	// usualStatementBytes is the size at which a statement is sent. Larger ones are no faster.
	usualStatementBytes = 256 << 10
	// maxKeysInList and maxKeysInConditions keep a statement within what the planners look up in an index.
	maxKeysInList, maxKeysInConditions = 900, 200
)

var errTooLarge = errors.New("the statement is too large")

// rowWriter turns rows into statements with literals, and runs them in the transaction of a session.
type rowWriter struct {
	Syntax
	db        Database
	converter *db.Converter
	// maxStatement is the size of the largest statement that the database takes.
	maxStatement int

	// statement and item are reused for each statement, and for each of its rows.
	statement, item []byte
}

// batch joins items, such as rows, into statements of a limited size. A writer has one batch at a time.
type batch struct {
	writer                *rowWriter
	head, separator, tail string
	// maxItems limits the items of a statement. 0 means no limit.
	maxItems int
	// run replaces the writing of each statement, if it is set.
	run func(statement string) error

	items int
	// invalidEnums has a column's name for each such value in the statement, see EnumWriter.
	invalidEnums []string
	// matched counts the rows that the written statements have matched.
	matched int64
}

// add adds an item. It returns errTooLarge if no statement can hold it.
func (b *batch) add(ctx context.Context, item []byte) error {
	w := b.writer
	if len(b.head)+len(item)+len(b.tail) > w.maxStatement {
		return errTooLarge
	}

	size := len(w.statement) + len(b.separator) + len(item) + len(b.tail)
	if b.items == b.maxItems || size > min(usualStatementBytes, w.maxStatement) {
		if err := b.flush(ctx); err != nil {
			return err
		}
	}

	if b.items++; b.items == 1 {
		w.statement = append(w.statement[:0], b.head...)
	} else {
		w.statement = append(w.statement, b.separator...)
	}

	w.statement = append(w.statement, item...)
	return nil
}

func (b *batch) flush(ctx context.Context) error {
	if b.items == 0 {
		return nil
	}

	w := b.writer
	statement := string(append(w.statement, b.tail...))
	if b.items = 0; cap(w.statement) > 4*usualStatementBytes { // after a huge row
		w.statement, w.item = nil, nil
	}

	if b.run != nil {
		return b.run(statement)
	}

	matched, err := b.write(ctx, statement)
	b.matched += matched
	return err
}

// addRow adds the item that the writer has made of a row. If it is too large, the error names the longest value.
func (b *batch) addRow(ctx context.Context, from *db.Table, row db.Row) error {
	w := b.writer
	if err := b.add(ctx, w.item); !errors.Is(err, errTooLarge) {
		return err
	}

	longest := 0
	for i := range row {
		if len(row[i]) > len(row[longest]) {
			longest = i
		}
	}

	hint := "leave the column out of the sync"
	if w.isMySQL() {
		hint = "raise max_allowed_packet, or " + hint
	}

	return fault.Permanent(db.RefuseValue(from, longest,
		fmt.Sprintf("has the value %.40q…, whose row takes %d bytes, but the target accepts only %d", row[longest], len(w.item), w.maxStatement), hint), hint)
}

// forKeys runs statements that begin with head and continue with a condition for the keys of some rows. It
// skips keys that don't fit their columns, since no row has them.
func (w *rowWriter) forKeys(ctx context.Context, p *Plan, rows []db.Row, head string, run func(statement string) error) (err error) {
	key := p.From.Key
	isList := len(key) == 1 && len(p.LenientKey) == 0
	keys := batch{writer: w, head: head, separator: " OR ", maxItems: maxKeysInConditions, run: run}
	if isList {
		keys = batch{writer: w, head: head + p.To[key[0]].Compared + " IN (", separator: ",", tail: ")", maxItems: maxKeysInList, run: run}
	}

	for _, row := range rows {
		if isList {
			w.item, err = w.appendValue(w.item[:0], p.From, key[0], row[key[0]], p.To[key[0]])
		} else if w.item, err = w.appendKeyCondition(w.item[:0], p, row); err == nil {
			w.item, err = w.appendExactKey(w.item, p, row)
		}

		if err != nil {
			continue
		}

		if err := keys.addRow(ctx, p.From, row); err != nil {
			return err
		}
	}

	return keys.flush(ctx)
}
