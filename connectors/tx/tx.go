// Package tx has what transactional outputs share: gathering rows, finding the rows that a
// system refuses, dead letters, the inbox, and deciding what a lost reply means. The
// connector encodes rows and commits them, together with the checkpoint record.
package tx

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/message"
)

// Encoder encodes messages as rows. Only one goroutine at a time uses it.
type Encoder interface {
	// AppendRow appends message i as a row. After an error it returns dst unchanged.
	AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, Kind, error)
}

// Kind says how a row is written. Consecutive rows of one kind can share a statement.
type Kind uint64

// Session commits the transactions of one writer, on its own connection.
type Session interface {
	// NewEncoder returns the encoder of a transaction. unencoded means that the target
	// doesn't exist yet: the rows are payloads, and Commit has to call Txn.EncodeMessages.
	NewEncoder() (encoder Encoder, unencoded bool)
	// Commit is connectors.Txn.Commit. A nil swap commits only rows: dead letters, whose
	// position is in another system.
	Commit(ctx context.Context, txn *Txn, swap *connectors.Swap) error
	// Close is connectors.Writer.Close.
	Close() error
}

// TableChecker is a Session whose encoder refuses values by the columns that it has read earlier.
type TableChecker interface {
	// CheckTable returns an error if the table has been altered since. It may run during a Commit.
	CheckTable() error
}

// Writer is a connectors.TxWriter for a Session.
type Writer struct {
	session Session
	claim   connectors.Claim
	// letters writes dead letters in the transactions of this writer. It is nil if the dlq
	// is in another system.
	letters *Writer
	// checker is nil for dead letters: a refused one stops the route, so it isn't lost.
	checker TableChecker
	// lastExpiry is when old ids were deleted. Only commits use it.
	lastExpiry time.Time

	mu       sync.Mutex
	freeTxns []*Txn
}

var _ connectors.TxWriter = (*Writer)(nil)

// NewWriter returns a writer that owns the session. letters encodes the rows of a dlq in the
// same system, or is nil. Session.Commit writes them.
func NewWriter(session Session, claim connectors.Claim, letters Session) *Writer {
	w := &Writer{session: session, claim: claim}
	if claim.Leg != connectors.LegDeadLetters {
		w.checker, _ = session.(TableChecker)
	}

	if letters != nil {
		claim.Inbox = "" // a letter has its own id
		w.letters = &Writer{session: letters, claim: claim}
	}

	return w
}

// LoadSession is a Session whose transactions are parts of one load.
type LoadSession interface {
	Session
	// CommitLoad is connectors.LoadWriter.CommitLoad.
	CommitLoad(ctx context.Context, swap connectors.Swap) error
}

// loadWriter is a connectors.LoadWriter for a LoadSession.
type loadWriter struct {
	*Writer
	session LoadSession
}

// NewLoadWriter returns a writer that owns the session.
func NewLoadWriter(session LoadSession, claim connectors.Claim) connectors.LoadWriter {
	return loadWriter{NewWriter(session, claim, nil), session}
}

// CommitLoad implements connectors.LoadWriter.
func (w loadWriter) CommitLoad(ctx context.Context, swap connectors.Swap) error {
	return w.session.CommitLoad(ctx, swap)
}

// maxFreeTxns is how many finished transactions keep their encoders. One fills while
// another one commits.
const maxFreeTxns = 2

// Begin implements connectors.TxWriter.
func (w *Writer) Begin() connectors.Txn { return w.begin() }

func (w *Writer) begin() *Txn {
	w.mu.Lock()
	defer w.mu.Unlock()
	txn := &Txn{writer: w, needsID: w.claim.Inbox != ""}
	if n := len(w.freeTxns); n > 0 {
		txn, w.freeTxns = w.freeTxns[n-1], w.freeTxns[:n-1]
	}

	if txn.encoder == nil || txn.unencoded {
		txn.encoder, txn.unencoded = w.session.NewEncoder()
	}

	return txn
}

func (w *Writer) reuse(txn *Txn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.freeTxns) < maxFreeTxns {
		w.freeTxns = append(w.freeTxns, txn)
	}
}

// Close implements connectors.Writer.
func (w *Writer) Close() error { return w.session.Close() }

// FindRefused returns those of n rows that a system refuses, with about log n attempts for
// each. try writes rows [i, j) after the rows that were accepted before. If the system
// refuses them, try undoes only this attempt and returns the reason as refusal.
func FindRefused(n int, try func(i, j int) (refusal, err error)) (bad []connectors.RowError, err error) {
	var search func(i, j int) error
	search = func(i, j int) error {
		refusal, err := try(i, j)
		if refusal == nil || err != nil {
			return err
		}

		if j-i == 1 {
			bad = append(bad, connectors.RowError{Index: i, Err: refusal})
			return nil
		}

		middle := i + (j-i)/2
		if err := search(i, middle); err != nil {
			return err
		}

		return search(middle, j)
	}

	return bad, search(0, n)
}

// ownerCheckTimeout bounds CheckOwner, since the system itself may be down.
const ownerCheckTimeout = 2 * time.Second

// CheckOwner is called after an error that leaves the outcome of a commit open, such as a
// lost reply, or after our session was ended. If the record says that another run has taken
// over, it returns a fencing error, else err. The next claim reads what was committed.
func CheckOwner(ctx context.Context, store checkpoint.Store, swap connectors.Swap, err error) error {
	// A higher epoch is proof even in an old record.
	ctx, cancel := context.WithTimeout(staleread.Allow(ctx), ownerCheckTimeout)
	defer cancel()
	if verdict := checkpoint.Resolve(ctx, store, swap.Key, heldRecord(swap)); errors.Is(verdict, checkpoint.ErrFenced) {
		return fmt.Errorf("%w: %v", verdict, err)
	}

	return err
}

// FencedError returns the error for a fence that matched no record. The transaction must
// have ended.
func FencedError(ctx context.Context, store checkpoint.Store, swap connectors.Swap) error {
	err := checkpoint.Resolve(ctx, store, swap.Key, heldRecord(swap))
	if !errors.Is(err, checkpoint.ErrFenced) && !errors.Is(err, checkpoint.ErrRegressed) {
		err = errors.Join(checkpoint.ErrConflict, err)
	}

	return err
}

// heldRecord is the record that the run holds before the swap.
func heldRecord(swap connectors.Swap) checkpoint.Record {
	held := swap.Record
	held.Version = swap.Expected
	return held
}
