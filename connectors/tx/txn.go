package tx

import (
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// Txn is a connectors.Txn with encoded rows.
type Txn struct {
	writer    *Writer
	encoder   Encoder
	unencoded bool // the rows are payloads, see Session.NewEncoder
	letters   *Txn // nil if there are none
	// messages has a copy of the message of each row while the rows are unencoded, else it is nil.
	messages *message.Batch

	buf   []byte
	ends  []int // of each row in buf
	kinds []Kind
	// needsID means that the route uses the inbox. Then ids has the id of each row.
	needsID bool
	ids     []string
	// covered has the ids whose rows were left out, since the inbox had them.
	covered []string
	// dropped are the dropped rows that are still in buf, in rising order. Removing each of
	// thousands of rows at once would move all later rows every time.
	dropped []int
	// hasFailed means that a driver may still read buf, so no other route may get it.
	hasFailed bool
}

var _ connectors.DeadLetterTxn = (*Txn)(nil)

// Add implements connectors.Txn.
func (t *Txn) Add(batch *message.Batch, i, j int) error {
	t.compact()
	t.grow(batch, j-i)
	before := t.Rows()
	var bad connectors.RowsError
	for ; i < j; i++ {
		id := ""
		if t.needsID {
			if id = inboxID(batch, i); id == "" {
				bad.Add(i, errNoID)
				continue
			}
		}

		next, kind, err := t.encoder.AppendRow(t.buf, batch, i)
		t.buf = next
		if err != nil {
			bad.Add(i, err)
			continue
		}

		t.ends = append(t.ends, len(t.buf))
		t.kinds = append(t.kinds, kind)
		if t.needsID {
			t.ids = append(t.ids, id)
		}

		if t.unencoded {
			t.keepMessage(batch, i)
		}
	}

	// Somebody may have widened the column. Then the rows are good, and must not become dead letters.
	if len(bad.Rows) > 0 && t.writer != nil && t.writer.checker != nil {
		if err := t.writer.checker.CheckTable(); err != nil {
			t.Truncate(before)
			return err
		}
	}

	return bad.AsError()
}

// grow makes room for some of the messages of a batch. Encoded rows have about the size of their messages.
func (t *Txn) grow(batch *message.Batch, rows int) {
	if t.writer == nil || rows == 0 {
		return
	}

	budget := t.writer.claim.Budget
	t.buf = message.Grow(budget, t.buf, batch.Bytes()/batch.Len()*rows)
	t.ends, t.kinds = message.Grow(budget, t.ends, rows), message.Grow(budget, t.kinds, rows)
}

func (t *Txn) keepMessage(batch *message.Batch, i int) {
	if t.messages == nil {
		t.messages = &message.Batch{}
	}

	t.messages.AppendFrom(batch, i)
}

// Rows implements connectors.Txn.
func (t *Txn) Rows() int { return len(t.ends) - len(t.dropped) }

// idBytes is about what an id of the inbox takes in memory.
const idBytes = 64

// Bytes implements connectors.Txn.
func (t *Txn) Bytes() int {
	t.compact()
	size := len(t.buf) + idBytes*len(t.ids)
	if t.letters != nil {
		size += len(t.letters.buf)
	}

	if t.messages != nil {
		size += t.messages.Bytes()
	}

	return size
}

// Encoded returns the bytes of rows [i, j). Session.Commit may call it, since no dropped rows
// are left then.
func (t *Txn) Encoded(i, j int) []byte {
	from := 0
	if i > 0 {
		from = t.ends[i-1]
	}

	if i == j {
		return nil
	}

	return t.buf[from:t.ends[j-1]]
}

// Kind returns the kind of a row, like Encoded.
func (t *Txn) Kind(row int) Kind { return t.kinds[row] }

// SameKind returns where the run of rows with the same kind as row i ends, at most j.
func (t *Txn) SameKind(i, j int) int {
	end := i + 1
	for end < j && t.kinds[end] == t.kinds[i] {
		end++
	}

	return end
}

// Fit returns the largest end, at most j, for which rows [i, end) fit into size bytes. It always includes row i.
func (t *Txn) Fit(i, j, size int) int {
	limit := len(t.Encoded(0, i)) + size
	return max(i+1, i+sort.Search(j-i, func(n int) bool { return t.ends[i+n] > limit }))
}

// Unencoded reports whether the rows are payloads, which EncodeMessages has to convert.
func (t *Txn) Unencoded() bool { return t.unencoded && t.Rows() > 0 }

// Messages returns the messages of an Unencoded transaction, one for each row. Session.Commit may call it.
func (t *Txn) Messages() *message.Batch { return t.messages }

// Encode converts payloads to rows. It returns a *connectors.RowsError and changes nothing
// if some can't be encoded.
//
// Deprecated: Use EncodeMessages, which keeps the types and the operation of rows.
func (t *Txn) Encode(appendRow func(dst, payload []byte) ([]byte, Kind, error)) error {
	return t.encode(func(dst []byte, i int) ([]byte, Kind, error) { return appendRow(dst, t.Encoded(i, i+1)) })
}

// EncodeMessages converts the messages of an Unencoded transaction to rows. It returns a
// *connectors.RowsError and changes nothing if some can't be encoded.
func (t *Txn) EncodeMessages(encoder Encoder) error {
	return t.encode(func(dst []byte, i int) ([]byte, Kind, error) { return encoder.AppendRow(dst, t.messages, i) })
}

func (t *Txn) encode(appendRow func(dst []byte, i int) ([]byte, Kind, error)) error {
	var buf []byte
	ends, kinds := make([]int, 0, len(t.ends)), make([]Kind, 0, len(t.ends))
	var bad connectors.RowsError
	for i := range t.ends {
		next, kind, err := appendRow(buf, i)
		buf = next
		if err != nil {
			bad.Add(i, err)
			continue
		}

		ends, kinds = append(ends, len(buf)), append(kinds, kind)
	}

	if err := bad.AsError(); err != nil {
		return err
	}

	t.buf, t.ends, t.kinds, t.unencoded, t.encoder, t.messages = buf, ends, kinds, false, nil, nil
	return nil
}

// Drop implements connectors.Txn.
func (t *Txn) Drop(row int) {
	// Find the row-th of the remaining rows. Rows are dropped in rising or falling order,
	// and neither may copy all rows each time.
	k := sort.Search(len(t.dropped), func(k int) bool { return t.dropped[k]-k > row })
	t.dropped = slices.Insert(t.dropped, k, row+k)
}

// compact removes the dropped rows from buf.
func (t *Txn) compact() {
	if len(t.dropped) == 0 {
		return
	}

	kept, size, next, from := 0, 0, 0, 0
	for i, end := range t.ends {
		if next < len(t.dropped) && t.dropped[next] == i {
			next++
		} else {
			size += copy(t.buf[size:], t.buf[from:end])
			t.ends[kept], t.kinds[kept] = size, t.kinds[i]
			if t.needsID {
				t.ids[kept] = t.ids[i]
			}

			kept++
		}

		from = end
	}

	if t.messages != nil {
		t.messages.DropRows(t.dropped)
	}

	t.dropped = t.dropped[:0]
	t.cut(kept)
}

// cut keeps rows [0, n).
func (t *Txn) cut(n int) {
	t.buf, t.ends, t.kinds = t.buf[:len(t.Encoded(0, n))], t.ends[:n], t.kinds[:n]
	if t.needsID {
		t.ids = t.ids[:n]
	}

	if n == 0 {
		t.messages = nil
	} else if t.messages != nil {
		t.messages.Truncate(n)
	}
}

// Truncate implements connectors.Txn.
func (t *Txn) Truncate(n int) {
	t.compact()
	if n < len(t.ends) {
		t.cut(n)
	}
}

// Commit implements connectors.Txn.
func (t *Txn) Commit(ctx context.Context, swap connectors.Swap) error { return t.commit(ctx, &swap) }

func (t *Txn) commit(ctx context.Context, swap *connectors.Swap) error {
	t.compact()
	t.writer.expireIDs(ctx)
	err := t.writer.session.Commit(ctx, t, swap)
	t.hasFailed = err != nil
	return err
}

// Discard implements connectors.Txn.
func (t *Txn) Discard() {
	if t.letters != nil {
		t.letters.hasFailed = t.hasFailed
		t.letters.Discard()
		t.letters = nil
	}

	if t.hasFailed {
		t.buf, t.hasFailed = nil, false
	}

	budget := t.writer.claim.Budget
	t.buf, t.ends, t.kinds = message.Recycle(budget, t.buf), message.Recycle(budget, t.ends), message.Recycle(budget, t.kinds)
	t.ids, t.covered, t.dropped, t.messages = nil, nil, nil, nil
	t.writer.reuse(t)
}

// AcceptsDeadLetters implements connectors.DeadLetterTxn.
func (t *Txn) AcceptsDeadLetters() bool { return t.writer.letters != nil }

// AddDeadLetters implements connectors.DeadLetterTxn.
func (t *Txn) AddDeadLetters(batch *message.Batch, i, j int) error {
	if t.letters == nil {
		t.letters = t.writer.letters.begin()
	}

	return t.writer.DeadLetterError(t.letters.Add(batch, i, j))
}

// DeadLetters returns the transaction with the dead letters, or nil if there are none.
// Session.Commit writes its rows as well.
func (t *Txn) DeadLetters() *Txn {
	if t.letters == nil || t.letters.Rows() == 0 {
		return nil
	}

	t.letters.compact()
	return t.letters
}

// Writer returns the writer that began the transaction.
func (t *Txn) Writer() *Writer { return t.writer }

// Session returns the session that encodes and writes the rows.
func (t *Txn) Session() Session { return t.writer.session }

// DeadLetterError returns the error of dead letters in a transaction. It must not blame a
// row of that transaction.
func (w *Writer) DeadLetterError(err error) error {
	if err == nil || connectors.Classify(err) != connectors.ClassData {
		return err
	}

	return connectors.Permanent(fmt.Errorf("route %s: write dead letters of partition %s: %v", w.claim.Route, w.claim.Partition.ID, err),
		"fix the endpoint of the dlq; the route waits until then")
}
