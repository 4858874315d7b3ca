package pipeline

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
)

// Aside follows the orders of an operator during one run, and describes the record at which it stops (see
// actors/aside). Ordinary runs have none.
//
// A message is taken out before its step, and not after the refusal. With on_error: stop, a step leaves the
// messages after a bad one unprocessed, and they would reach the output as they are.
type Aside struct {
	partition aside.Partition
	entries   Entries
	isAsked   bool
	// isUnpositioned means that the input delivers whatever isn't acknowledged.
	isUnpositioned bool

	mu       sync.Mutex
	orders   []*asideOrder
	seen     []seenRecord // the first records of the run, if it is asked
	readEnd  string       // the sort key after the last batch
	rejected []deadLetter // taken out by the reader since then
}

// asideOrder is an order with the progress of this run.
type asideOrder struct {
	aside.Order
	// readAs is the number of its record in this run, or aside.Unnumbered until that is read.
	readAs int64
	// isSpent means that the order applies to no further message.
	isSpent bool
}

// NewAside returns the Aside of a run. entries names the middlewares of cfg.
func NewAside(cfg *Config, partition aside.Partition, state aside.State, entries Entries) *Aside {
	a := &Aside{partition: partition, entries: entries, isAsked: state.Question != nil, readEnd: cfg.Claim.Record.Position.Sort}
	for _, order := range state.Orders {
		a.orders = append(a.orders, &asideOrder{Order: order, readAs: aside.Unnumbered})
	}

	return a
}

// begin disarms the orders whose records the previous run has passed. They would take an equal record for theirs.
func (a *Aside) begin(cfg *Config) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.isUnpositioned = cfg.Unpositioned
	for _, order := range a.orders {
		if cfg.Unpositioned {
			order.Until = nil // each run starts at a higher position
		}

		order.isSpent = order.isSpent || order.isPassed(cfg.Claim.Record.Position)
	}
}

func (o *asideOrder) isPassed(position message.Position) bool {
	if n, isNumbered := position.Number(); isNumbered && o.Entry == letter.EntryRead && o.ordinal() != aside.Unnumbered {
		return o.ordinal() < n
	}

	return len(o.Until) > 0 && string(o.Until) <= position.Sort
}

func (o *asideOrder) ordinal() int64 { return max(o.Ordinal, o.readAs) }

// noteRead recognizes the records of orders in a batch that was just read, and returns the reader's letters.
func (a *Aside) noteRead(batch *message.Batch) (letters []deadLetter) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for i := 0; i < batch.Len() && (len(a.orders) > 0 || a.hasRoom()); i++ {
		if continuesRecord(batch, i) {
			continue
		}

		record := seeMessage(batch, i)
		if a.hasRoom() {
			a.seen = append(a.seen, record)
		}

		a.recognize(record)
		for _, order := range a.orders {
			if n := order.ordinal(); n != aside.Unnumbered && n <= record.ordinal && order.Until == nil {
				order.Until = []byte(positionAfter(batch, i).Sort)
			}
		}
	}

	letters, a.rejected, a.readEnd = a.rejected, nil, batch.End.Sort
	return letters
}

// recognize gives a record to its orders. A queue may have equal messages, and each needs its own order.
func (a *Aside) recognize(record seenRecord) {
	for _, order := range a.orders {
		isWaiting := !order.isSpent && order.readAs == aside.Unnumbered
		isSame := order.Digest == record.digest && (order.Ordinal == record.ordinal || order.Ordinal == aside.Unnumbered)
		isRival := func(o *asideOrder) bool { return o.Generation == order.Generation || o.PartDigest == order.PartDigest }
		if isWaiting && isSame && a.find(order.Entry, record.ordinal, order.Part, isRival) == nil {
			order.readAs, order.Until = record.ordinal, nil
		}
	}
}

func (a *Aside) find(entry string, ordinal int64, part uint64, matches func(*asideOrder) bool) *asideOrder {
	for _, order := range a.orders {
		if order.readAs == ordinal && order.Part == part && order.Entry == entry && !order.isSpent && matches(order) {
			return order
		}
	}

	return nil
}

// keep returns true when the letter of an order is durable, and false if the order was withdrawn.
func (a *Aside) keep(ctx context.Context, claim *connectors.Claim, order *asideOrder, dead *deadLetter) (isKept bool, err error) {
	order.isSpent, dead.isKept = true, true
	if order.IsKept {
		return true, nil
	}

	if order.IsKept, err = a.partition.Keep(ctx, order.Order, newAsideRecord(claim, *dead, order.LetterID)); err != nil {
		return false, cause.At(cause.Coordinator, fmt.Errorf("set a record aside: %w", err))
	}

	if order.IsKept {
		claim.Log.Warn("record set aside as dead letter "+order.Key.String(), logging.Event)
	}

	return order.IsKept, nil
}

// ReaderClaim returns the claim for the reader of the run. a may be nil.
func (a *Aside) ReaderClaim(claim connectors.Claim) connectors.Claim {
	if a == nil {
		return claim
	}

	own := claim
	own.Reject = func(ctx context.Context, bad connectors.BadRecord) error {
		record := seenRecord{ordinal: bad.Ordinal, digest: digestOf(bad.Payload, nil, nil)}
		if isKept, err := a.takeUnreadable(ctx, &claim, record, bad); isKept || err != nil {
			return err
		}

		return a.describeUnreadable(&claim, claim.Reject(ctx, bad), record, bad)
	}

	return own
}

func (a *Aside) takeUnreadable(ctx context.Context, claim *connectors.Claim, record seenRecord, bad connectors.BadRecord) (bool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.recognize(record)
	order := a.find(letter.EntryRead, bad.Ordinal, 0, func(*asideOrder) bool { return true })
	if order == nil {
		return false, nil
	}

	// Its position is unknown. If the order ends too early, the record blocks again. Too late, it could take an equal one.
	if order.Ordinal == aside.Unnumbered {
		order.Until = []byte(a.readEnd + "\x00")
	}

	dead := unreadableLetter(bad)
	isKept, err := a.keep(ctx, claim, order, &dead)
	if isKept {
		a.rejected = append(a.rejected, dead)
	}

	return isKept, err
}

// setAside takes the ordered messages out of a batch before a step. After an error, the batch must not be written.
func (r *refuser) setAside(ctx context.Context, step Entries, it *item) error {
	a := r.aside
	a.mu.Lock()
	defer a.mu.Unlock()

	for i := 0; i < it.batch.Len() && len(a.orders) > 0; i++ {
		verdict := verdictOn(it.batch, i)
		order := a.find(step.End, verdict.Ordinal, verdict.Part, func(o *asideOrder) bool {
			return o.PartDigest == 0 || o.PartDigest == partDigest(it.batch, i)
		})
		if order == nil {
			continue
		}

		dead := r.atEntry(step).newLetter(it.batch, i, order.Reason)
		if isKept, err := a.keep(ctx, r.Claim, order, &dead); err != nil {
			return err
		} else if !isKept {
			continue
		}

		step.Counts.End.addIn(1)
		r.atEntry(step).countLetter(&dead)
		it.letters = append(it.letters, dead)
		it.batch.DropRows([]int{i})
		i--
	}

	return nil
}

// setAsideBefore is setAside for middleware i of the chain, or for its end. It empties the batch after an error.
func (r *refuser) setAsideBefore(ctx context.Context, i, chainLen int, it *item) (err error) {
	if r.aside == nil {
		return nil
	}

	step := r.entries
	if i < chainLen {
		step = step.at(i)
	}

	if i == 0 {
		err = r.setAside(ctx, Entries{End: letter.EntryRead}, it)
	}

	if err == nil {
		err = r.setAside(ctx, step, it)
	}

	if err != nil {
		r.returnAll(it)
	}

	return err
}

// settle acknowledges a position, and removes the orders before it. A queue delivers a message again if the run
// ends in between. So its order is removed last, unless it could then take an equal message for its own.
func (a *Aside) settle(ctx context.Context, reader connectors.Reader, position message.Position) error {
	if err := a.removePassed(ctx, position, false); err != nil {
		return err
	}

	if err := reader.Settle(ctx, position); err != nil {
		return err
	}

	return a.removePassed(ctx, position, true)
}

func (a *Aside) removePassed(ctx context.Context, position message.Position, withID bool) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	var passed []letter.Key
	for _, order := range a.orders {
		if order.HasID == withID && order.isPassed(position) {
			passed = append(passed, order.Key)
		}
	}

	if passed == nil {
		return nil
	}

	if err := a.partition.Remove(ctx, func(o aside.Order) bool { return slices.Contains(passed, o.Key) }); err != nil {
		return fmt.Errorf("note that a record that was set aside is passed: %w", err)
	}

	a.orders = slices.DeleteFunc(a.orders, func(o *asideOrder) bool { return slices.Contains(passed, o.Key) })
	return nil
}
