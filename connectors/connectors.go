// Package connectors defines the interfaces between routes and the systems they read and
// write. Each system has a subpackage, which passes the test suites of sourcetest and
// sinktest. Connectors don't depend on actors or the cluster. They get a Claim, which
// identifies the run and holds its durable position.
//
// The package is for authors of advanced connectors. To run routes, or to write a simple input,
// output or handler, use the package mqb. [Site] connects with [TLS] and within the limits of a node.
package connectors

import (
	"context"
	"encoding/hex"
	"log/slog"
	"net/url"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Partition is one ordered part of an input.
type Partition struct {
	// ID is unique within the route and survives restarts: "orders-3", "2026/a.csv".
	ID string
	// Node pins the partition to a node (node locality, every_node); "" means any node.
	Node string
	// Weight is the partition's share of the scheduler's load; 0 means 1.
	Weight int
	// Attributes are the source's own data (path, topic, number). They are stored with
	// the partition and returned in Claim.Partition.
	Attributes map[string]string
	// PartSource and PartNumber name the parts made from this partition: its topic or
	// "file-<base>-<hash>", and its number (0 if the source has none).
	PartSource string
	PartNumber int
}

// Claim is passed to connectors when a run opens them. It holds the identity of the run,
// its fence and its checkpoint record. Connectors must not change the record.
type Claim struct {
	Route      string
	RouteUID   string
	Series     string
	Generation uint64
	Leg        string
	Node       string // name of this node
	Partition  Partition
	Epoch      uint64
	Run        string
	// Key is the checkpoint key as stored.
	Key string
	// Record is the claimed record. Position is where to start, zero for the beginning.
	// Source is the identity that Identify returned.
	Record checkpoint.Record
	// Resumed is false on the first run ever of this partition.
	Resumed bool
	// Inbox is set if the output has to remember the ids of messages, since the source
	// delivers them again after a crash (SinkCapabilities.Inbox). The output's transactions
	// store the ids under this name.
	Inbox string
	// InboxTTL is how long the output keeps an id at least. 0 means forever.
	InboxTTL time.Duration
	// Late means that the partition was found after the route had started, or has lost its position.
	// Without a position, its run begins at the earliest one, whatever the input's configuration says.
	Late bool
	// Rewound means that the partition was reset. It is like Late, but also overrides the offset
	// of a consumer group.
	Rewound bool
	// Times limits what a source with SourceCapabilities.Timed reads. For a partition without a position,
	// Since overrides Late and the input's configuration. Until is set only with Spec.ExitOnEmpty.
	Times TimeRange
	// Start is for the built-in inputs.
	Start StartRule

	Spec   *route.Spec
	Budget *message.Budget
	// Gate returns an error if this node may no longer write, because it can't prove
	// that its lease is valid. It first waits a few seconds for the proof. Sinks call it right
	// before each irrevocable step.
	Gate func() error
	// FencedGate replaces Gate before a commit that fails if another run has claimed the record. It
	// stays open while no node reaches the coordinator. It may be nil; see CommitGate.
	FencedGate func() error
	// Unfenced counts the calls in progress whose effects no fence covers. It may be nil.
	Unfenced *outage.Calls
	// Reject applies the route's on_error to a record that the reader can't decode. The
	// reader calls it within Read, for a record of the batch that it is about to return.
	// After nil, it counts the record in Batch.Read and Batch.Dropped, and continues.
	// After an error, it stops before the record and returns the error.
	Reject func(ctx context.Context, bad BadRecord) error
	// MayResume reports whether this cluster may run a partition again, of this route or another one.
	// It may be nil.
	MayResume func(ctx context.Context, routeUID, partition string) (bool, error)
	// RecordOf returns the committed record of another partition of the route, or a zero one if that
	// has none in this series. It may be nil.
	RecordOf func(ctx context.Context, partition string) (checkpoint.Record, error)
	// Dropped counts the fields that readers and writers leave out of records.
	Dropped *DroppedFields
	// Rounded counts a value whose negligible digits an output has rounded, and logs its column once. It is
	// safe for concurrent use, and may be nil.
	Rounded func(column string)
	// Removals limits what the route deletes.
	Removals deleteguard.Run
	// SetUnresumable says whether the run is in a long copy that the next run would start again. The scheduler
	// then doesn't move the partition for balance. It is false at the start of each run, and may be nil.
	SetUnresumable func(isUnresumable bool)
	// Effects has the effects of the route's handler, see mqb.Once. It may be nil.
	Effects *once.Journal
	// Carryover is for the next run of the partition on this node. It may be nil.
	Carryover *Carryover
	Log       *slog.Logger
}

// CommitGate returns FencedGate, or Gate if the claim has none.
func (c *Claim) CommitGate() func() error {
	if c.FencedGate == nil {
		return c.Gate
	}

	return c.FencedGate
}

// Identity names the partition's records (message.Identity). Each leg of a composed output
// has its own, so that a system which gets a record from two legs keeps both.
func (c *Claim) Identity() message.Identity {
	series := c.Series
	if c.Leg != "" && c.Leg != LegOut && c.Leg != LegDeadLetters {
		series += ":" + url.PathEscape(c.Leg)
	}

	return message.NewIdentity(c.RouteUID, series, c.Partition.ID)
}

// RepeatKeys makes the keys by which a broker drops repeated writes. The id of a message can't be
// that key: the broker may know it from another route or leg, and would drop the first write.
type RepeatKeys struct {
	records message.Identity
	ids     message.Identity // without the partition, since a queue may redeliver to another one
	idName  string
}

// RepeatKeys returns the keys of the claim's leg.
func (c *Claim) RepeatKeys() RepeatKeys {
	keys := RepeatKeys{records: c.Identity(), ids: message.NewIdentity(c.RouteUID, c.Series, c.Leg), idName: route.MessageIDKey}
	if c.Leg == LegDeadLetters {
		keys.idName = route.IDKey
	}

	return keys
}

// Of returns the key of message i. It is the same whenever this leg writes the message.
func (k RepeatKeys) Of(batch *message.Batch, i int) string {
	var key [16]byte
	if id, _ := batch.Meta(i, k.idName); len(id) > 0 {
		key = k.ids.HashText(id)
	} else {
		key = route.MessageID(batch, i, k.records)
	}

	return hex.EncodeToString(key[:])
}

// BadRecord is a record that can't be read or written.
type BadRecord struct {
	Ordinal int64
	// Place tells a person where the record is: "orders.csv:17 (byte 2034)", "orders[3]@8812". Values of the
	// record must follow a comma, as in "orders, id = 17": the cause of a stopped route shows only the part before it.
	Place string
	Err   error
	// Payload holds the raw bytes that were read. It is valid during the call.
	Payload []byte
}

// Source is the configured input of a route. It is safe for concurrent use, connects on
// first use, and is closed by its owner.
type Source interface {
	// Partitions lists all partitions of the input. Discovery calls it repeatedly, so it
	// must be cheap and must not disturb readers. A partition that is no longer listed
	// keeps its owner.
	Partitions(ctx context.Context) ([]Partition, error)
	// Identify returns the identity of a partition's data, or "" if the source has none.
	// recorded is the identity in the checkpoint record, "" at the first claim. It returns
	// ErrGap if the data was replaced or truncated, and checkpoint.ErrForeign if this is
	// a different source.
	Identify(ctx context.Context, partition Partition, recorded string) (string, error)
	// Open starts reading at claim.Record.Position. Only one run at a time calls it, after
	// the claim.
	Open(ctx context.Context, claim Claim) (Reader, error)
	// Check connects and changes nothing (validate --connect).
	Check(ctx context.Context) error
	Close() error
}

// Splitter is a Source with SourceCapabilities.Split. It divides its data in a way that it can't repeat,
// such as by a sample of a table that changes.
type Splitter interface {
	// Split returns the partitions of Source.Partitions, with Attributes that say what each one reads.
	// It may take long. The cluster stores the first result, and uses it for as long as the route exists.
	Split(ctx context.Context) ([]Partition, error)
}

// Connector is implemented by a source that has to connect to a server. Connect is called
// before the claim, because the claim ends the previous run, and would leave the partition
// without a reader if the server is unreachable. The call must not disturb the current owner.
type Connector interface {
	Connect(ctx context.Context) error
}

// Warner is a Source that knows what its server hides from it, such as deletes that are never logged.
type Warner interface {
	// Warnings connects and changes nothing. validate --connect calls it after Check.
	Warnings(ctx context.Context) ([]string, error)
}

// ColumnLister is a Source of rows that can name the columns of a table before it reads.
type ColumnLister interface {
	// TableColumns connects and changes nothing. The name may lack its schema, or be "" for the only table
	// of the input. The result has the columns of all tables that match, so it is empty if none does.
	TableColumns(ctx context.Context, name string) ([]string, error)
}

// InputChecker is the config of a middleware that needs something from the input, such as a column.
type InputChecker interface {
	// InputWarnings says what the source lacks. validate --connect calls it unless an earlier step edits the records.
	InputWarnings(ctx context.Context, source Source) ([]string, error)
}

// RowCounter is a Source with SourceCapabilities.CountsRows that can tell when its row numbers are stable.
type RowCounter interface {
	// CountsRows reports whether rows may be renumbered when they are read again from start. false means
	// that every row after end still gets a position after end.
	CountsRows(start, end message.Position) bool
}

// Reader reads one partition for one run. One goroutine calls Read. Another one may call
// Settle and Lag at the same time. Close is called once; it makes a blocked Read return.
type Reader interface {
	// Read waits for records and returns a batch with Read > 0 or a later End. The caller
	// owns the batch. It never returns both a batch and an error. ErrEndOfInput means that
	// the source has an end and has reached it; a later call may find more records. Other
	// errors are ErrGap, permanent and connection errors, and that of ctx.
	Read(ctx context.Context) (*message.Batch, error)
	// Settle tells the source that everything before p is durable (invariant 2). It is
	// called in order: at once for queues and callers, else at most once a second and at the
	// end of the run. An error doesn't end the run: it is logged, and the next call makes up
	// for it. Only a run with exit_on_empty fails if its last position can't be settled.
	Settle(ctx context.Context, position message.Position) error
	// Lag returns the distance between the last Read and the end of the input, in records,
	// or in bytes for some sources. -1 means unknown. It must not block.
	Lag() int64
	Close() error
}

// Finisher is a Reader whose Settle may return before it has taken effect, for example because the server
// doesn't answer acknowledgements.
type Finisher interface {
	// Finish returns nil once all settlements have taken effect. A run with exit_on_empty calls it after
	// its last Read and Settle, and may call it again after an error.
	Finish(ctx context.Context) error
}

// Finish calls the Finisher of a reader, if it has one.
func Finish(ctx context.Context, reader Reader) error {
	if finisher, ok := As[Finisher](reader); ok {
		return finisher.Finish(ctx)
	}

	return nil
}

// AnswerReader is a Reader whose records may come from callers that wait for an answer. Settle tells
// it which records are done.
type AnswerReader interface {
	Reader
	// Answer passes on the replies of an output, before Settle covers their records. A reply
	// has the Ordinal of its record. The reader copies what it needs.
	Answer(replies *message.Batch)
}

// CallReader is an AnswerReader whose records all have a caller, such as an HTTP client.
type CallReader interface {
	AnswerReader
	// Refuse says that a record was refused. The run continues after it.
	Refuse(ordinal int64, err error)
}

// CallServer is a CallReader that can serve its callers concurrently. A run uses Serve
// instead of Read if all outputs are ConcurrentWriters.
type CallServer interface {
	CallReader
	// Serve calls handle for each request, from any goroutine, until ctx ends. It returns
	// when the last call has returned.
	Serve(ctx context.Context, handle CallHandler) error
}

// CallHandler moves the records of one caller to the outputs, and adds the answers to
// replies. The server owns both batches. nil means that the records are done, and a
// *RowsError that some were refused. After any other error, the caller should try again
// later.
type CallHandler func(ctx context.Context, batch, replies *message.Batch) error

// Sink is the configured output of a route. It is safe for concurrent use.
type Sink interface {
	// Prepare connects for one run, before the claim. The call must not disturb the current owner: it
	// takes no locks and no client id.
	Prepare(ctx context.Context, partition Partition) (Prepared, error)
	// Check connects and changes nothing (validate --connect).
	Check(ctx context.Context) error
	Close() error
}

// TxSink is a T1 sink. It stores the checkpoint records of its route and updates them
// inside its own transactions.
type TxSink interface {
	Sink
	// Store returns the store in the sink. The runs of the route share it. It is closed
	// with the sink.
	Store(ctx context.Context) (checkpoint.Store, error)
}

// Prepared is a connection to a sink before the claim. Close is called if Open isn't
// called or fails.
type Prepared interface {
	// Session identifies this connection in the record, so that the next owner can end it.
	// It is "" if the sink holds no locks.
	Session() string
	// Open creates the writer: a TxWriter, PartWriter or PlainWriter, according to the
	// sink's capabilities. The writer then owns the connection.
	Open(ctx context.Context, claim Claim) (Writer, error)
	Close() error
}

// Writer has the methods that all three kinds of writers share.
type Writer interface {
	// Close discards uncommitted messages and releases all resources. It must return
	// quickly and make a blocked call return.
	Close() error
}

// PlainWriter writes batches. Their position is committed separately (T3, and T2 sinks
// whose key absorbs repeats).
type PlainWriter interface {
	Writer
	// Write writes messages [i, j) of b. It returns when they are as durable as the sink's
	// settings demand. A *RowsError names refused messages by their index in b; all others
	// were written.
	Write(ctx context.Context, batch *message.Batch, i, j int) error
}

// ReplyWriter is a PlainWriter whose system answers.
type ReplyWriter interface {
	PlainWriter
	// WriteReply is Write that also adds the answers to replies. An answer has the Ordinal of
	// its message. A message may have none.
	WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error
}

// ConcurrentWriter is a PlainWriter whose methods are safe for concurrent use.
type ConcurrentWriter interface {
	PlainWriter
	// WritesConcurrently does nothing. It marks the type.
	WritesConcurrently()
}

// BulkWriter is a PlainWriter whose writes have a high fixed cost. Batches that follow each other without
// a pause are joined for it, unless the route has the middleware buffer.
type BulkWriter interface {
	PlainWriter
	// BulkRows returns how many messages are enough for one write. 0 turns joining off. It is
	// called before each write.
	BulkRows() int
}

// AheadWriter is a BulkWriter that can encode the next batch while its server is busy with a write.
type AheadWriter interface {
	BulkWriter
	// EncodeAhead prepares a Write of the whole batch, without contacting the server. It may run beside a Write
	// of another batch. That Write may never come; forget is called before the batch is released.
	EncodeAhead(batch *message.Batch) (forget func())
}

// StatefulWriter is a PlainWriter whose sink needs more than the position to resume, such
// as the length of a file (see package file). The result of State is committed with
// the position, as SinkState. The next run gets it in Claim.Record and removes everything
// that was written later. A *RowsError of its Write means that none of [i, j) was written,
// since the state must not cover messages after one that stops the run.
type StatefulWriter interface {
	PlainWriter
	// State makes all writes durable, as far as the sink's settings demand, and returns
	// the sink's state of at most a few hundred bytes. The goroutine that calls Write also
	// calls State: before the first Write of a run, which waits until the record holds the
	// result, and before each commit. Without writes in between, the result is the same.
	State(ctx context.Context) ([]byte, error)
}

// StateOwner is a Sink that recognizes the states of its StatefulWriter. It keeps its state when
// a route changes between one output and several.
type StateOwner interface {
	OwnsState(partition Partition, state []byte) bool
}

// CommitObserver is implemented by a StatefulWriter that has to know when its state is stored.
type CommitObserver interface {
	// Committed is called after the result of the last State was committed, by the goroutine
	// that calls State.
	Committed(ctx context.Context)
}

// CommitPacer is implemented by a StatefulWriter that needs a minimum time between commits,
// since each of them waits for a disk (fsync: periodic). A longer checkpoint_interval of the
// route takes precedence.
type CommitPacer interface {
	CommitInterval() time.Duration
}

// LegOut is the Claim.Leg of a route with a single output. The legs of a composed output
// have the names of route.OutputLeg.
const LegOut = route.LegOut

// LegDeadLetters is the Claim.Leg of a dlq. Its writer must be a PlainWriter. Each
// partition of the route has its own writer, and they work concurrently. Claim.Record is
// empty, since the record belongs to the output. Each message has the id of its letter in
// the metadata mqb.id. The id stays the same if the letter is written again.
const LegDeadLetters = "dlq"

// Swap replaces the checkpoint record within a transaction.
type Swap struct {
	Key      string
	Expected uint64
	Record   checkpoint.Record
}

// TxWriter writes rows and the record in one transaction (T1).
type TxWriter interface {
	Writer
	// Begin starts a transaction. It doesn't contact the server, so that the next
	// transaction can be encoded while the previous one commits.
	Begin() Txn
}

// LoadWriter is a TxWriter whose rows all become visible together, at the end of the input.
// Txn.Commit only adds its rows to the load and ignores the swap. Nothing is durable until
// CommitLoad returns, and Close discards the load.
type LoadWriter interface {
	TxWriter
	// CommitLoad commits all rows and the record. Its errors are those of Txn.Commit, but
	// never a *RowsError.
	CommitLoad(ctx context.Context, swap Swap) error
}

// Txn collects rows and commits them with the record. Only one goroutine at a time uses
// it. The transactions of a writer commit one after the other.
type Txn interface {
	// Add encodes messages [i, j) of b and copies what it needs. A *RowsError names
	// messages that can't be encoded (missing field, wrong type); the others were added.
	// Rows are numbered from 0 in the order in which they were added, without refused ones.
	Add(batch *message.Batch, i, j int) error
	Rows() int
	Bytes() int
	// Commit sends the rows, the fence and COMMIT in one round trip. nil means that they
	// are durable. A *checkpoint.FencedError means that another run owns the record. A
	// *RowsError means that nothing was written; its Index counts rows of this Txn. Drop or
	// truncate them and commit again. Those with ErrCovered are in the output already.
	// After any other error the outcome is unknown, and the run ends.
	Commit(ctx context.Context, swap Swap) error
	// Drop removes one row. Truncate keeps only rows [0, n).
	Drop(row int)
	Truncate(n int)
	// Discard frees the buffers. It is also called after Commit. The Txn must not be used
	// again.
	Discard()
}

// DeadLetterTxn is a Txn whose dlq is in the same system (SinkCapabilities.System). Dead
// letters are part of the transaction, so each is written exactly once.
type DeadLetterTxn interface {
	Txn
	// AcceptsDeadLetters reports whether this applies to the route.
	AcceptsDeadLetters() bool
	// AddDeadLetters encodes messages [i, j) of b as dead letters, in the form that a dlq
	// gets (LegDeadLetters). Commit writes them with the rows. Their errors are never a
	// *RowsError, neither here nor in Commit.
	AddDeadLetters(batch *message.Batch, i, j int) error
}

// PartWriter writes immutable parts (see package parts). The committer decides
// where a part ends. The writer spools, names and publishes it. One goroutine calls Stage
// and Seal, another one Publish and Exists.
type PartWriter interface {
	Writer
	// Stage appends messages [i, j) of b to the open part, or to a new one.
	Stage(ctx context.Context, batch *message.Batch, i, j int) error
	// OpenPart returns the records and bytes of the open part, or 0, 0.
	OpenPart() (records, bytes int64)
	// Seal ends the open part and returns its intent for the numbered positions [from, end),
	// complete except for the generation. For a part that is already promised, the caller passes the name.
	// The part isn't visible yet, and need not be durable until Publish returns.
	Seal(ctx context.Context, from, end message.Position, name string) (checkpoint.Intent, error)
	// Publish checks the gate, then makes the sealed part durable and visible under its
	// name. It succeeds if the name already exists. Parts are published in the order in
	// which they were sealed.
	Publish(ctx context.Context, in checkpoint.Intent) error
	// Exists reports whether a promised part exists.
	Exists(ctx context.Context, in checkpoint.Intent) (bool, error)
	// Covered lists, in order, the ranges of ordinals in parts of another lineage that
	// existing_parts: skip accepts.
	Covered() []Range
	// Abort discards the open part.
	Abort() error
}

// Range is an inclusive range of ordinals.
type Range struct{ First, Last int64 }

// Covers reports whether n is inside r.
func (r Range) Covers(n int64) bool { return r.First <= n && n <= r.Last }

// StartRule refines where a partition without a position begins. Only the built-in Kafka input needs it.
type StartRule = resume.Start
