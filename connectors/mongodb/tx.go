package mongodb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/mongodb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/rows/displaced"
	"github.com/mqbridge/mqb/message"
)

// txSink is an output in a replica set. It keeps the checkpoint records of its route.
type txSink struct {
	*sink
	store connectors.Shared[*ckpt.Store]
}

var _ connectors.TxSink = (*txSink)(nil)

// Store implements connectors.TxSink.
func (s *txSink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, err
	}

	return store, nil
}

func (s *txSink) openStore(ctx context.Context) (*ckpt.Store, error) {
	coll, err := s.connect()
	if err != nil {
		return nil, err
	}

	store, err := ckpt.New(ctx, coll.Database().Client(), s.dial, ckpt.DefaultCollection)
	if err != nil {
		return nil, s.wrapError("open the checkpoint records", err)
	}

	return store, nil
}

// Prepare implements connectors.Sink.
func (s *txSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return nil, err
	}

	// The session is never ended, since that would give its id to another run. The next
	// owner of the partition ends the transactions of this id.
	session, err := coll.Database().Client().StartSession()
	if err != nil {
		return nil, s.wrapError("start a session", err)
	}

	return &txPrepared{sink: s, coll: coll, session: session}, nil
}

type txPrepared struct {
	sink    *txSink
	coll    *mongo.Collection
	session *mongo.Session
}

// Session implements connectors.Prepared.
func (p *txPrepared) Session() string { return ckpt.SessionName(p.session) }

// Close implements connectors.Prepared.
func (*txPrepared) Close() error { return nil }

// Open implements connectors.Prepared.
func (p *txPrepared) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	store, err := p.sink.store.Get(ctx)
	if err != nil {
		return nil, err
	}

	w := &txWriter{sink: p.sink, session: p.session, store: store, gate: claim.CommitGate(), displaced: deleteguard.Displaced(claim.Removals).Of(claim.Leg), life: wait.NewLifetime()}
	if p.sink.template != nil {
		w.targets = newTargets(p.sink.sink, p.coll.Database(), claim, func(to *target) *target { return to })
	} else if w.fixed, err = p.sink.openTarget(ctx, p.coll, claim); err != nil {
		return nil, err
	}

	return w, nil
}

// txWriter is a connectors.TxWriter.
type txWriter struct {
	sink    *txSink
	fixed   *target              // nil with a template
	targets *tables.Set[*target] // nil without
	session *mongo.Session
	store   *ckpt.Store
	gate    func() error
	spare   sync.Pool // of *txn

	committing sync.Mutex // held during a commit, which uses the session
	// searching counts the transactions that look for existing documents before they
	// insert. Guarded by committing.
	searching int
	displaced *displaced.Rows

	life wait.Lifetime
}

// Begin implements connectors.TxWriter.
func (w *txWriter) Begin() connectors.Txn {
	t, _ := w.spare.Get().(*txn)
	if t == nil {
		t = &txn{writer: w, indexes: map[*target]int{}}
	}

	t.docs.reset()
	return t
}

// Close implements connectors.Writer.
func (w *txWriter) Close() error {
	w.life.End()
	w.committing.Lock()
	defer w.committing.Unlock()
	return nil
}

// txn is a connectors.Txn.
type txn struct {
	writer *txWriter
	docs   documents
	// parts and their indexes stay when the transaction is used again.
	parts   []txnPart
	indexes map[*target]int
}

// txnPart is what a transaction has for one collection.
type txnPart struct {
	target  *target
	encoder *encoder
}

// Add implements connectors.Txn.
func (t *txn) Add(batch *message.Batch, i, j int) error {
	w := t.writer
	if w.targets == nil {
		return t.addTo(w.fixed, batch, i, j)
	}

	var refused connectors.RowsError
	before := t.Rows()
	err := w.targets.Split(w.life, batch, i, j, &refused, func(to *target, from, end int) error {
		return tables.AddRefused(&refused, t.addTo(to, batch, from, end), nil)
	})
	if err != nil {
		t.Truncate(before)
		return err
	}

	return refused.AsError()
}

func (t *txn) addTo(to *target, batch *message.Batch, i, j int) error {
	part, ok := t.indexes[to]
	if !ok {
		part = len(t.parts)
		t.indexes[to], t.parts = part, append(t.parts, txnPart{target: to, encoder: to.encoder.clone()})
	}

	before := t.Rows()
	refused, err := t.parts[part].encoder.add(t.writer.life, &t.docs, batch, i, j)
	if err != nil {
		return to.sink.wrapError("read ids of "+to.coll.Name(), err)
	}

	for row := before; row < t.Rows(); row++ {
		t.docs.rows[row].part = part
	}

	return refused.AsError()
}

// apply applies rows, which are sorted by their part. After an error, it returns the applier that has failed.
func (t *txn) apply(ctx context.Context, rows []int) (*applier, error) {
	t.writer.displaced.RollBack()

	for len(rows) > 0 {
		index := t.docs.rows[rows[0]].part
		n := sort.Search(len(rows), func(i int) bool { return t.docs.rows[rows[i]].part > index })

		part := &t.parts[index]
		a := &applier{
			sink: part.target.sink, coll: part.target.coll, docs: &t.docs, inTransaction: true, expectsExisting: t.writer.searching > 0,
			displaced: t.writer.displaced, warnOfPart: part.target.encoder.warnOfPart,
		}
		if err := a.apply(ctx, rows[:n]); err != nil {
			return a, err
		}

		rows = rows[n:]
	}

	return nil, nil
}

// eachTarget calls visit for the collections of rows, which are sorted by their part, until it fails.
func (t *txn) eachTarget(ctx context.Context, rows []int, visit func(*target, context.Context) error) error {
	previous := -1
	for _, row := range rows {
		if part := t.docs.rows[row].part; part != previous {
			if err := visit(t.parts[part].target, ctx); err != nil {
				return err
			}

			previous = part
		}
	}

	return nil
}

// Rows implements connectors.Txn.
func (t *txn) Rows() int { return len(t.docs.rows) }

// Bytes implements connectors.Txn.
func (t *txn) Bytes() int { return len(t.docs.buf) }

// Drop implements connectors.Txn.
func (t *txn) Drop(row int) { t.docs.rows = slices.Delete(t.docs.rows, row, row+1) }

// Truncate implements connectors.Txn.
func (t *txn) Truncate(n int) { t.docs.rows = t.docs.rows[:n] }

// Discard implements connectors.Txn.
func (t *txn) Discard() { t.writer.spare.Put(t) }

const (
	// conflictTries bounds how often a transaction is repeated after a conflict with
	// another writer.
	conflictTries = 10
	// versionedTries replaces it in an output with a version, whose partitions are expected to share keys.
	versionedTries = 100
	// longestPause bounds the pause between two tries, which doubles from a millisecond.
	longestPause = 512 * time.Millisecond
	// searchAfterRepeat is how many transactions look for existing documents first, after
	// one of them existed. Such documents often come together.
	searchAfterRepeat = 64
)

// Commit implements connectors.Txn.
func (t *txn) Commit(ctx context.Context, swap connectors.Swap) error {
	w := t.writer
	w.committing.Lock()
	defer w.committing.Unlock()

	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	// Collections have no foreign keys, so each gets its rows together.
	rows := t.docs.all()
	slices.SortStableFunc(rows, func(a, b int) int { return t.docs.rows[a].part - t.docs.rows[b].part })

	var inOrder []int // all rows, while rows has only the newest
	tries := conflictTries
	if versions := w.sink.versions; versions != nil {
		inOrder, rows, tries = rows, versions.newestRows(&t.docs, rows), versionedTries
	}

	w.searching = max(0, w.searching-1)
	for pause := time.Millisecond; ; {
		repeated, err := w.commit(ctx, t, &rows, swap)
		_, isRefused := errors.AsType[*connectors.RowsError](err)

		var labels mongo.LabeledError
		switch {
		case isRefused && inOrder != nil: // the order may be the reason, for example with a second unique index
			rows, inOrder = inOrder, nil
		case repeated:
			w.searching = searchAfterRepeat
		case errors.Is(err, errNoKeyIndex) && tries > 0:
			if err := t.eachTarget(ctx, rows, (*target).restoreKeyIndex); err != nil {
				return err
			}

			tries--
		case err == nil:
			w.displaced.Commit()
			return nil
		case errors.As(err, &labels) && labels.HasErrorLabel("TransientTransactionError") && tries > 0 && ctx.Err() == nil:
			_ = wait.Sleep(ctx, pause)

			tries, pause = tries-1, min(2*pause, longestPause)
		default:
			if err = w.resolve(ctx, swap, err); err == nil {
				w.displaced.Commit()
			}

			return err
		}
	}
}

// errUnconfirmed means that the server didn't confirm a commit. It may have succeeded.
var errUnconfirmed = errors.New("the commit was not confirmed")

// commit runs the transaction once. Documents go first, then the record, so that the record
// is locked only briefly. repeated means that the document of a row exists, so the server
// has ended the transaction. If a search has missed that document, the row was removed from rows.
func (w *txWriter) commit(ctx context.Context, t *txn, rows *[]int, swap connectors.Swap) (repeated bool, err error) {
	// The next owner ends this session only once. A run that wakes up after that must not lock documents again.
	if err := w.gate(); err != nil {
		return false, err
	}

	if err := w.session.StartTransaction(); err != nil {
		return false, err
	}

	committed := false
	defer func() {
		if !committed {
			w.abort(ctx)
		}
	}()

	within := mongo.NewSessionContext(ctx, w.session)
	switch a, err := t.apply(within, *rows); {
	case errors.Is(err, errExists):
		// A deposed primary may have a document that it rolls back later. So the next try searches for it again.
		if a.expectsExisting {
			*rows = slices.DeleteFunc(*rows, func(row int) bool { return slices.Contains(a.existed, row) })
		}

		return true, nil
	case errors.Is(err, errRefused):
		return false, a.refused.AsError()
	case err != nil:
		return false, err
	}

	// The transaction now locks its collections, so nobody can drop an index between this check and the commit.
	if err := t.eachTarget(ctx, *rows, (*target).checkKeyIndex); err != nil {
		return false, err
	}

	hook.At("tx.rows-sent")
	if err := w.gate(); err != nil {
		return false, err
	}

	swap.Record.Displaced = w.displaced.Encode()
	hook.At("tx.before-fence")
	if err := w.store.Swap(within, swap.Key, swap.Expected, swap.Record); err != nil {
		return false, err
	}

	if err := w.session.CommitTransaction(ctx); err != nil {
		return false, fmt.Errorf("%w: %w", errUnconfirmed, err)
	}

	committed = true
	hook.At("tx.committed")
	return false, nil
}

// abort ends the transaction. Otherwise its documents stay locked until the server does so, after a minute.
func (w *txWriter) abort(ctx context.Context) {
	wasInterrupted := ctx.Err() != nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()

	if wasInterrupted { // the server may still run a command, for which an abort would wait
		_ = w.store.EndSession(ctx, ckpt.SessionName(w.session))
	}

	_ = w.session.AbortTransaction(ctx)
}

// resolve finds out how a failed commit ended. If another run holds the record, the result is a
// fencing error.
func (w *txWriter) resolve(ctx context.Context, swap connectors.Swap, err error) error {
	if _, ok := errors.AsType[*connectors.RowsError](err); ok || errors.Is(err, connectors.ErrGateClosed) {
		return err
	}

	if w.life.Err() != nil {
		return w.sink.wrapError("commit", fmt.Errorf("closed: %w", context.Canceled))
	}

	held := swap.Record
	held.Version = swap.Expected
	verdict := checkpoint.Resolve(ctx, w.store, swap.Key, held)
	if verdict == nil && errors.Is(err, errUnconfirmed) {
		return nil // the record has the new version, so the documents are there, too
	}

	if errors.Is(verdict, checkpoint.ErrFenced) || errors.Is(verdict, checkpoint.ErrRegressed) {
		err = fmt.Errorf("%w: %v", verdict, err)
	}

	return w.sink.wrapError("commit", err)
}
