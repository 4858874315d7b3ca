package sink

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/apply"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/create"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/rows/displaced"
)

// Operations of a commit, as errors name them.
const (
	opRows    = "write rows"
	opLetters = "write dead letters"
	opCommit  = "commit"
)

// sessionState is what the writers of one run have in common: that of the rows, and that of a dlq in the same database.
type sessionState struct {
	life   wait.Lifetime
	closed atomic.Bool
	// checkpoints is the quoted name of that table, if it needs a schema.
	checkpoints string

	connLock sync.Mutex // guards the connection and isOpen, and is held during a commit
	isOpen   bool       // the transaction of a load has begun, and keeps the connection
	// isDiscarded means that the load was rolled back, and must never be committed. It is guarded by connLock.
	isDiscarded bool
}

// driver sends the steps of a transaction to one kind of database. The caller holds connLock.
//
// prepareTxn, sendTxn and finishTxn return the outcome of the commit: after an error, they have rolled back, and wrapped it.
type driver interface {
	acquire(ctx context.Context) error
	// release returns the connection, unless a load needs it. It must come before each call of the store,
	// which may have to wait for this connection.
	release(ctx context.Context, outcome error)
	exec(ctx context.Context, statement string) error
	beginNow(ctx context.Context) error
	// Rollback undoes the transaction, or only the last rows of a load.
	Rollback(ctx context.Context) error

	// ensureTarget creates a missing table. It returns nil if the transaction needs none (see waitsForRows).
	// columns may be nil.
	ensureTarget(ctx context.Context, txn *tx.Txn, columns *create.Plan) (*encode.Target, error)
	alterer
	// prepareTxn does what must happen before the transaction begins.
	prepareTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error
	// sendTxn begins the transaction, unless a load has. It writes the ids of the messages, the rows and the dead letters.
	sendTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error
	// finishTxn checks the shapes of the tables. Then it commits through committer.end, or keeps the rows in the load.
	finishTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error
	// fenceAndCommit writes the record, if there is one, and commits. If the record has another version, it commits
	// nothing and returns checkpoint.ErrConflict.
	fenceAndCommit(ctx context.Context, unchecked *tx.Txn, swap *connectors.Swap) error
	// mayRepeat reports whether a transaction that failed with this error may be written again at once.
	mayRepeat(err error) bool

	// isRefusal reports whether the content of a row caused an error.
	isRefusal(err error) bool
	// findAlteration returns the error that replaces one of the rows if their table has changed, or nil.
	findAlteration(ctx context.Context, txn *tx.Txn, err error) error
	checkShapes(ctx context.Context, txn *tx.Txn) error
	findBadRows(ctx context.Context, txn *tx.Txn, deferred bool) ([]connectors.RowError, error)

	// loadedTable returns the table of a load, as SQL.
	loadedTable() string
	// enterLoad comes before the first rows of a load.
	enterLoad(ctx context.Context) error
	// leaveLoad comes after the last ones. It begins the transaction if there were none.
	leaveLoad(ctx context.Context) error
}

// committer decides the order of the steps of a commit, and what their errors mean. Both writers embed it.
type committer struct {
	driver driver
	state  *sessionState
	out    *output.Output
	claim  connectors.Claim
	store  checkpoint.Store // nil for dead letters
	tables *tableSet        // nil if the table is fixed

	warnings  encode.Warnings
	edits     *changes.Reader // nil without a key, and for dead letters
	applier   *apply.Applier  // nil until the first change; guarded by connLock
	displaced *displaced.Rows // of all tables

	hasNotedTable bool // the log says that the table was not created; guarded by connLock
}

func newCommitter(d driver, state *sessionState, out *output.Output, claim connectors.Claim) committer {
	deleteguard.SetDisplaced(&claim.Removals, deleteguard.Displaced(claim.Removals).Of(claim.Leg)) // the tables of a template get this claim
	return committer{driver: d, state: state, out: out, claim: claim, displaced: deleteguard.Displaced(claim.Removals)}
}

func (c *committer) newRowEncoder(to *encode.Target) tx.Encoder {
	return encode.NewRowEncoder(to, c.out.Config, &c.claim, &c.warnings, c.edits)
}

// withConnection calls use with a connection. Close ends its context. An error of the connection itself is wrapped.
func (c *committer) withConnection(ctx context.Context, use func(ctx context.Context) error) error {
	c.state.connLock.Lock()
	defer c.state.connLock.Unlock()

	ctx, cancel := c.state.life.Limit(ctx)
	defer cancel()

	if err := c.driver.acquire(ctx); err != nil {
		return c.wrapError("connect", err)
	}

	if c.out.CommitTimeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, c.out.CommitTimeout)
		defer cancel()
	}

	outcome := context.Canceled // a panic may leave the transaction open
	defer func() { c.driver.release(ctx, outcome) }()

	outcome = use(ctx)
	return outcome
}

// Commit implements tx.Session. It sends the rows first, then the fence and COMMIT, so the record is locked only briefly.
func (c *committer) Commit(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	if c.tables != nil {
		return c.tables.commit(ctx, txn, swap)
	}

	return c.withConnection(ctx, func(ctx context.Context) error { return c.commitRefitting(ctx, txn, swap) })
}

// deadlockTries is how often a transaction is written if the server ends it because of a
// deadlock. Partitions that write the same keys can deadlock again.
const deadlockTries = 10

// payloadSession is a tx.Session whose transactions may begin before its table exists.
type payloadSession interface {
	encodePayloads(ctx context.Context, txn *tx.Txn) error
}

func (c *committer) commit(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	dead := txn.DeadLetters()
	if err := c.encodePayloads(ctx, txn); err != nil {
		return err
	}

	if dead != nil {
		if err := dead.Session().(payloadSession).encodePayloads(ctx, dead); err != nil {
			return txn.Writer().DeadLetterError(err)
		}
	}

	if err := c.driver.prepareTxn(ctx, txn, swap); err != nil {
		return err
	}

	for try := 1; ; try++ {
		c.displaced.RollBack()
		err := c.writeOnce(ctx, txn, swap)
		if err == nil {
			c.displaced.Commit()
			return nil
		}

		if try == deadlockTries || c.out.Config.Loads() || !c.driver.mayRepeat(err) {
			return err
		}
	}
}

// encodePayloads converts the payloads of a transaction to rows, if it began before the table existed.
// After an error, the transaction is unchanged.
func (c *committer) encodePayloads(ctx context.Context, txn *tx.Txn) error {
	if !txn.Unencoded() || c.tables != nil {
		return nil
	}

	to, err := c.fitTable(ctx, txn)
	if err != nil {
		return err
	}

	if to == nil {
		txn.Truncate(0)
		return nil
	}

	return txn.EncodeMessages(c.newRowEncoder(to))
}

// writeOnce commits a transaction, or adds it to the load.
func (c *committer) writeOnce(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	if c.out.Config.Loads() {
		if txn.Rows() == 0 || c.state.isDiscarded {
			return nil // only CommitLoad moves the position
		}

		if err := c.state.life.Err(); err != nil { // see returnToSavepoint
			return c.wrapError(opRows, err)
		}

		if err := c.openLoad(ctx); err != nil {
			return c.checkTakeover(ctx, swap, opOpenLoad, err)
		}
	}

	if err := c.driver.sendTxn(ctx, txn, swap); err != nil {
		return err
	}

	hook.At("tx.rows-sent")
	return c.driver.finishTxn(ctx, txn, swap)
}

// end is the only way to a COMMIT: it passes the gate, and then the fence. unchecked is nil unless the shapes and the
// deferred constraints of its rows are checked with the COMMIT.
func (c *committer) end(ctx context.Context, unchecked *tx.Txn, swap *connectors.Swap) error {
	if err := c.commitGate(swap); err != nil {
		return errors.Join(err, c.driver.Rollback(ctx))
	}

	if swap != nil {
		swap.Record.Displaced = c.displaced.Encode()
	}

	err := c.driver.fenceAndCommit(ctx, unchecked, swap)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, checkpoint.ErrConflict):
		if err := c.driver.Rollback(ctx); err != nil {
			return err
		}

		c.driver.release(ctx, err)
		return c.wrapError(opCommit, tx.FencedError(ctx, c.store, *swap))
	case unchecked != nil && c.driver.isRefusal(err):
		return c.findRefusedRows(ctx, unchecked, swap, opCommit, err)
	}

	// If the reply was lost, the outcome is unknown. The next claim reads it.
	return c.abandon(ctx, swap, opCommit, err)
}

// commitGate needs the lease for a transaction without a fence, such as that of a dlq.
func (c *committer) commitGate(swap *connectors.Swap) error {
	if swap == nil {
		return c.claim.Gate()
	}

	return c.claim.CommitGate()()
}

// abandon rolls the transaction back after an error that no row caused.
func (c *committer) abandon(ctx context.Context, swap *connectors.Swap, op string, err error) error {
	if rollback := c.driver.Rollback(ctx); rollback != nil {
		return rollback
	}

	return c.checkTakeover(ctx, swap, op, err)
}

// checkTakeover wraps an error. If the connection broke, the next owner may have ended our
// session. In that case, the record says so, and the result is a fencing error.
func (c *committer) checkTakeover(ctx context.Context, swap *connectors.Swap, op string, err error) error {
	class := c.out.Dialect.Classify(err)
	if swap != nil && !c.state.closed.Load() && (class == connectors.ClassConnection || class == connectors.ClassSuspect) {
		c.driver.release(ctx, err)
		err = tx.CheckOwner(ctx, c.store, *swap, err)
	}

	return c.wrapError(op, err)
}

func (c *committer) wrapError(op string, err error) error {
	if c.state.closed.Load() {
		return fmt.Errorf("route %s: %s: %s: closed: %w", c.claim.Route, c.out.Dialect, op, context.Canceled)
	}

	return c.out.WrapError(op+" of partition "+c.claim.Partition.ID, err)
}
