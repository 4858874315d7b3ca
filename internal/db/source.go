package db

import (
	"context"

	"github.com/mqbridge/mqb/message"
)

// Position is a place between two transactions in the log of a source, as printable text.
type Position string

// View names a set of committed transactions, such as those that a snapshot sees. Each Position is also the
// View of all transactions before it.
type View string

// Source is the database that a sync reads. It is safe for concurrent use, and connects on first use.
// Its errors have a class of the package connectors, and a hint if there is a remedy.
type Source interface {
	// Identify names the data, which standbys and restored backups share. defaultSchema has the
	// tables that a URL of this system means.
	Identify(ctx context.Context) (identity, defaultSchema string, err error)
	// Tables describes the selected tables as they are now. The engine calls it every few seconds.
	Tables(ctx context.Context) ([]*Table, error)
	// Check returns everything that would stop a sync of the tables, or hide changes. It changes nothing.
	Check(ctx context.Context, slot string, tables []*Table) ([]Problem, error)
	// Rewritten says why the rows of a table may have changed between two versions without changes in the
	// log, or returns "". A source whose log has such statements sends EventRewritten instead.
	Rewritten(before, after *Table) string

	// Capture makes sure that the log has the changes of exactly these tables, in all transactions that a later
	// Snapshot doesn't see. slot is a name for what it creates, of at most 50 lower-case letters, digits and underscores.
	// A *BusyError means that it has done so for all other tables.
	Capture(ctx context.Context, slot string, tables []*Table) error
	// Start makes the server keep its log, and returns the earliest position. It follows the first Capture.
	Start(ctx context.Context, slot string) (Position, error)
	// Release removes what Capture and Start have created. It may be repeated.
	Release(ctx context.Context, slot string) error

	// Now returns a position after all transactions that are visible now. A Stream reaches it within about a
	// second, even if nothing else happens.
	Now(ctx context.Context) (Position, error)
	// HasReached reports whether a position is at or after a goal.
	HasReached(position, goal Position) bool
	// Follow reads the transactions after a position. It ends the stream of an earlier run. If the log
	// no longer has them all, Follow or Next returns fault.ErrGap. It waits until Now has reached the position.
	Follow(ctx context.Context, slot string, from Position) (Stream, error)

	// Snapshot begins to read some tables, also concurrently. It sees each change of them
	// that a Stream has returned and Now has reached.
	Snapshot(ctx context.Context, tables []*Table) (Snapshot, error)
	// Lookup reads the present rows that have the keys of some rows.
	Lookup(ctx context.Context, table *Table, keys []Row, each func(Row) error) error

	Close() error
}

// BusyError lists the tables that Source.Capture couldn't add, because open transactions have written them.
type BusyError struct{ Tables []*Table }

func (e *BusyError) Error() string {
	return "source: a transaction that has written " + e.Tables[0].Name.String() + " is still open"
}

// Range is a part of a table, as printable text. The empty Range is all of it. It also holds in a later Snapshot.
type Range string

// Snapshot reads tables from one moment on. It holds a lock or a transaction only while the server sends a chunk, and
// gives way to sessions that wait for it. Package relay keeps the chunks, and limits their rate.
//
// A row that has not changed since the View is read exactly once. Any other may be read in any of its later states,
// several times, or not at all. Applying the changes since the View corrects that. A table with
// Table.NeedsOneSnapshot is read in a single transaction, and its rows may be ViewedRows.
type Snapshot interface {
	// Tables describes the tables at that moment. Those that were dropped are missing.
	Tables() []*Table
	// View has transactions whose changes are in all rows.
	View() View
	// Split divides a table with a key into ranges of about that many rows.
	Split(ctx context.Context, table *Table, rows int64) ([]Range, error)
	// Rows returns the rows of a range. It reads nothing yet. Reading may fail with ErrInterrupted.
	Rows(table *Table, part Range) Rows
	Close() error
}

// ViewedRows are Rows of a later moment than their Snapshot, at which the table still had the same version.
type ViewedRows interface {
	Rows
	// View has exactly the transactions whose changes were read. It is known after reading a table that needs one snapshot.
	View() View
}

// Rows are rows that can be read once. A target of the same system may know a faster way than Each.
type Rows interface {
	// Each calls a function for each row. The row is valid during the call.
	Each(ctx context.Context, each func(Row) error) error
}

// Stream has whole transactions, in the order of their commits.
type Stream interface {
	// Next waits for an event, which is valid until the next call. It allocates nothing for a row.
	// All calls have the same ctx, and there is none after an error.
	Next(ctx context.Context) (*Event, error)
	// IsIn reports whether the transaction of the last event is in a view. It is called between calls of Next,
	// for each row and with few different views, so it has to be cheap.
	IsIn(view View) bool
	// Confirm lets the server delete its log before a position. Another goroutine may call it.
	Confirm(position Position)
	// Close is called after Next has returned.
	Close() error
}

// EventKind says what an Event means.
type EventKind uint8

const (
	// EventChange is a change of a row, or a truncate.
	EventChange EventKind = iota
	// EventCommit ends a transaction. It also comes alone when the log grows without changes for us.
	EventCommit
	// EventAltered says that Table is the new version of a table. A change with a new Table says the same.
	EventAltered
	// EventRewritten says that the rows of Table have changed in a way that the log doesn't show, or that the
	// stream can't tell the meaning of a change. Only Table.ID is used. The table is copied again.
	EventRewritten
	// EventPurged says that the rows of Partition are gone. Only Table.ID is used. The table is copied again unless its
	// last version has this partition.
	EventPurged
	// EventReferenced is a delete or an update that may set off a watched Cascade. Table has only the referenced columns.
	EventReferenced
)

// Event is a step of a Stream.
type Event struct {
	Kind EventKind
	// Table is the version that the rows have. Its address changes only if the table may have been altered.
	Table *Table
	// Op is that of an EventChange, and never message.OpRead.
	Op message.Op
	// Old is the row before a delete, and before an update that may have changed the key. Only the values of the key
	// count, if there is one. Otherwise it is empty.
	Old Row
	// New is the row after an insert or an update. An update may have Unchanged values, but not in the key
	// or in a table without one.
	New Row
	// HasChange means that the EventChange of the same row follows an EventReferenced.
	HasChange bool
	// Position is the text of the Position after an EventCommit.
	Position []byte
	// Evidence is the text of a Prover's Evidence at an EventCommit. It is empty until the stream has some, and never afterwards.
	Evidence []byte
	// LacksColumns means that a table has new or renamed columns at an EventCommit, which only a later event tells.
	LacksColumns bool
	// Reason explains an EventRewritten, such as "a partition was dropped".
	Reason string
	// Partition is the ID for an EventPurged.
	Partition string
}

// Measurer is a Source that can tell how much of its log is between two positions.
type Measurer interface {
	// Distance is in bytes.
	Distance(from, to Position) int64
}
