package connectors

import (
	"context"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// As returns a Source or a Reader as an optional interface, also from inside of wrappers. A
// wrapper has the method Unwrap, and implements an optional interface itself if it has to change the calls.
// A run never unwraps a CallServer, a sink or a writer, because the records would bypass the wrapper.
//
// An input needs only a [Source] and its [Reader]. An output needs a [Sink], its [Prepared] connection and one
// kind of [Writer]. See examples/lines. The kind says what happens to a write that is repeated after a crash:
//
//	PlainWriter                Writer        writes it again; start with this one
//	PartWriter                 Writer        names immutable parts by position (RepeatByName)
//	TxWriter                   Writer        commits rows with their position (RepeatByTransaction)
//	TxSink                     Sink          stores the positions of a TxWriter (RepeatByTransaction)
//
// # For the authors of connectors
//
// A connector may need some of these twelve interfaces. Each row names the part that implements it. A capability in
// parentheses must be declared too, see [Declared].
//
//	route.Validator            config        has rules beyond its tags
//	Splitter                   Source        divides its data into partitions once (Split)
//	Seeker                     Source        finds a position that a person names
//	TimeSeeker                 Source        finds the position of a time (Timed)
//	Backlogger                 Source        measures the lag without a reader
//	Finisher                   Reader        waits until its acknowledgements have taken effect
//	AnswerReader               Reader        passes replies to callers
//	route.LoopDetector         config        notices that a route would read its own output
//	route.KeyedOutput          config        names the key by which the system absorbs a repeated write
//	BulkWriter                 Writer        wants batches joined
//	ConcurrentWriter           Writer        takes several writes at once
//	ReplyWriter                Writer        returns the system's replies (Answers, Replies)
//
// Assert each that you implement, because a method with a wrong name or signature is never called:
//
//	var _ connectors.Seeker = (*source)(nil)
//
// # For the engine
//
// The other interfaces connect the engine with its built-in types. They keep working, but a new connector should
// not need them. A star marks an internal one, as each new one must be.
//
// How are the settings read and checked?
//
//	route.PlainValidator       config        has the same rules on both sides
//	route.RouteChecker         config        has rules for the rest of its route
//	route.Remarker             config        warns of settings without an effect
//	route.ScalarConfig         config        accepts a single value
//	route.KeyNoter             config        tells written keys from defaults
//	route.EmptyKeyNoter        config        tells empty keys from missing ones
//	route.EndpointImplier      config        lets a URL stand for an endpoint
//	route.FileChecker          config        checks the files that a step names
//	route.FirstDefaultsKeeper  config        keeps the defaults of the first release
//
// Where does reading start, and when is it done?
//
//	Connector                  Source        connects before the previous run is ended
//	TimeChecker                Source        may refuse a time
//	RowCounter                 Source        knows when its row numbers are stable
//	CheckpointedReader         Reader        has its positions stored, although it declares redelivery
//	WaitCounter                Reader        isn't idle while it waits for memory
//	idle.Source*               Source        lets its partitions sleep at their end
//	idle.Reader*               Reader        says whether it still has work there
//
// What happens to a write that is repeated after a crash?
//
//	StatefulWriter             Writer        first removes what wasn't committed (RepeatByTruncation)
//	StateOwner                 Sink          recognizes the state of such a writer
//	CommitObserver             Writer        learns that its state is stored
//	Completer                  Writer        makes committed records visible later
//	resume.SharedSession*      Prepared      shares its session with other runs
//	LoadWriter                 Writer        commits once, at the end of the input (Load)
//	PartSetWriter              Writer        makes several parts at once
//	PartRevoker                Writer        gives up a promised part
//	PartMatcher                Writer        recognizes a part by its content
//	route.PartsChooser         config        lets the route decide whether it writes parts
//
// How large and how frequent are writes?
//
//	AheadWriter                Writer        encodes the next batch during a write
//	CommitPacer                Writer        needs time between commits
//	SmallTxnWriter             Writer        wants small transactions
//	throttle.BulkTaker*        config        gets larger portions from a limiter
//
// Does anyone wait for an answer?
//
//	CallReader                 Reader        also tells them of refusals (Callers)
//	CallServer                 Reader        serves them concurrently
//	LookupService              config        works differently for a lookup
//
// Can it hold dead letters?
//
//	route.LetterTaker          config        refuses to be the dlq of some routes
//	DeadLetterTxn              Txn           commits them with the rows
//	letter.Store               Sink          reads and removes them
//	letter.Scanner             Sink          counts them cheaply
//	letter.Identifier          Sink          tells apart dlqs of the same name
//	letter.Diverter            Sink          replays them to another target
//
// What do its records look like?
//
//	ColumnLister               Source        names its columns before it reads
//	ResultSource               Source        knows the columns of an empty result
//	route.FieldNeeder          config        needs certain fields
//	route.ChangeApplier        config        applies updates and deletes by key
//	route.DeleteIgnorer        config        keeps deleted rows
//	route.CSVReporter          config        depends on the order of fields
//	route.CellReporter         config        reads texts without a type
//	route.NotationReporter     config        has settings for numbers and dates
//	route.BlankLineReporter    config        reads blank lines as records
//	route.RawReporter          config        writes payloads without escapes
//
// Would a route read its own output?
//
//	fileconfig.PathSampler*    config        names the files that it writes
//	loop.Input*                Source        compares its tables with that of an output
//	loop.Output*               Sink          names its table
//	loop.Tables*               Sink          names the further tables of its statements
//	loop.Watcher*              Sink          learns its tables from the records
//
// What does an operator see?
//
//	LogHolder                  Source        measures the log that its server keeps
//	Warner                     Source        warns of what its server hides
//	LeftoverLister             Source, Sink  names what outlasts a deleted route, as may the Stage of a route.StateKeeper
//	LockFinder                 Source, Sink  finds the lock that a call waits for
//	ThrottleReporter           Source, Sink  knows that a quota slows it down
//	ConnectionSharer           config        counts its connections to a server
//	StoreSharer                config        shares its checkpoint store with other outputs
//	route.PreviewConfig        config        has other settings for a preview
//	route.SystemTitler         config        names its system
//	route.Summarizer           config        introduces its generated page
//
// Does it contain other endpoints, or move records by itself?
//
//	SourceWrapper              Source        wraps a source
//	ReaderWrapper              Reader        wraps a reader
//	route.InputWrapper         config        contains one input
//	route.InputLister          config        contains several inputs
//	route.Composed             config        passes messages to other outputs
//	route.Chooser              config        picks one of them for each message
//	route.Requester            config        passes on the reply of a service
//	DirectWriter               Writer        reads the input itself, as a sync does (Direct)
//	SyncReporter               Source        reports the progress of a sync
//	route.OutputChecker        config        refuses some targets of a sync
//	OutboxSink                 Sink          stores a shared outbox
//	OutboxWriter               Writer        waits until the outbox is sent
//	route.OutboxChecker        config        checks the settings of the outbox
//
// Do the consumers of the input move with their records?
//
//	GroupFollower              config        says whether their groups follow
//	GroupMover                 Sink          lists them, and hands one over
//
// Does it build on the package delivery, tx or parts?
//
//	delivery.Holder            Queue         keeps its messages for the next run
//	delivery.Ender             Queue         knows when it is empty
//	delivery.Prober            Queue         asks its server whether it is empty
//	tx.Inbox                   Session       remembers the ids of messages
//	tx.TableChecker            Session       refuses values by columns that it read earlier
//	parts.LabelPlace           Place         keeps labels with its parts
//	parts.FolderPlace          Place         has folders
//	parts.UploadAborter        Place         removes the uploads of a dead run
//	parts.PreviewPlace         Place         may have parts from before the first release
//
// Is it a step? Then it has a [Stage] and a [Middleware] instead.
//
//	Holder                     Middleware    holds messages back (ShapeHold)
//	Settler                    Middleware    learns what is durable
//	Answerer                   Middleware    answers callers
//	InputChecker               config        needs something from the input
//	route.EndpointUser         config        takes defaults from its endpoint
//	route.SettingSharer        config        has settings for the whole route
//	route.StateKeeper          config        changes values in a store
//	route.DeadLetterer         config        has an endpoint for dead letters
//	route.FilterStep           config        passes on what matches a filter
//	route.RowSelector          config        names the fields that it selects by
//	route.FieldComputer        config        names the fields that it computes from
//	route.KeyTracer            config        knows where a key's values come from
//	route.RowUnpacker          config        takes rows apart
//	deleteguard.FieldKeeper*   config        leaves some fields alone
//	steppath.TombstoneRule*    config        says what becomes of tombstones
//	tracing.Step*              config        turns tracing on
func As[T any](component any) (found T, ok bool) {
	for {
		if found, ok = component.(T); ok {
			return found, true
		}

		switch wrapper := component.(type) {
		case SourceWrapper:
			component = wrapper.Unwrap()
		case ReaderWrapper:
			component = wrapper.Unwrap()
		case bypassStage:
			component = wrapper.Stage
		case checkedStage:
			component = wrapper.Stage
		default:
			return found, false
		}
	}
}

// SourceWrapper is a Source that lets As find the optional interfaces of the source inside it.
type SourceWrapper interface{ Unwrap() Source }

// ReaderWrapper is a Reader that lets As find the optional interfaces of the reader inside it.
type ReaderWrapper interface{ Unwrap() Reader }

// WaitCounter is a Reader with a memory limit of its own. While it waits for that limit, the input is not idle.
type WaitCounter interface {
	// Waits counts like message.Budget.Waits.
	Waits() (begun, ended int64)
}

// StoreSharer is the configuration of a TxSink whose checkpoint store also serves other outputs, such as
// those to other tables of a database. The doctor tests such a store once for all of them.
type StoreSharer interface {
	// StoreSettings returns the values that decide which store it is, and how to log in. They are compared
	// with reflect.DeepEqual, and never shown.
	StoreSettings() any
}

// CheckpointedReader is a reader that resumes at its position, although its source may declare redelivery.
// Some sources learn only from their server that they read a log.
type CheckpointedReader interface{ NeedsCheckpoint() }

// ResultSource is a source that knows its columns even if it had no rows.
type ResultSource interface{ ResultTable() *message.Table }

// SmallTxnWriter is a writer whose client needs much memory for each row of a commit, outside of the
// budget. Larger transactions would cost it more in collections than they save.
type SmallTxnWriter interface{ PrefersSmallTxns() }

// ConnectionSharer is the configuration of an endpoint whose partitions share a number of connections on each node.
type ConnectionSharer interface {
	// SharedConnections doesn't connect. server is "" if there is none.
	SharedConnections() (server string, perNode int)
	// AllowedConnections returns how many connections the server allows, and how many of them other programs have.
	// allowed is 0 if the server is full, and negative if it is unknown.
	AllowedConnections(ctx context.Context, spec *route.Spec) (allowed, taken int, err error)
}

// LookupService is the config of an output that works differently for a lookup.
type LookupService interface {
	// AnswerLookups is called before the output is opened. concurrency is the number of requests to send at once.
	AnswerLookups(concurrency int)
}

// Completer is a StatefulWriter whose committed records are durable, but not yet visible. For
// example, a Parquet file has to be put together.
type Completer interface {
	// Complete makes all records visible. They are committed, and more may follow. If that changes the
	// state of the writer, it calls commit first.
	Complete(ctx context.Context, commit func(state []byte) error) error
}

// ThrottleReporter is a source or a sink whose server tells it when it has reached a quota.
type ThrottleReporter interface {
	// IsThrottled reports whether that has happened lately. It must not block.
	IsThrottled() bool
}

// LockFinder is a source or a sink that can ask its server why the route's calls wait.
type LockFinder interface {
	// FindLock returns a cause of the kind Locked, or none. It must not disturb the call that waits.
	FindLock(ctx context.Context) (Cause, error)
}
