package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var errKilled = connectors.Connection(errors.New("crash"))

// crashingCoordinator may fail before or after each transaction.
type crashingCoordinator struct {
	lease.Coordinator
	crash func() error
}

func (c crashingCoordinator) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if err := c.crash(); err != nil {
		return lease.Result{}, err
	}

	result, err := c.Coordinator.Txn(ctx, compares, ops)
	return result, errors.Join(err, c.crash())
}

// operator sets aside the records of a world.
type operator struct {
	*world
	partition aside.Partition
	crash     func() error // of the runs
	replayed  []string
}

func newOperator(t *testing.T, w *world) *operator {
	coordinator := memory.New()
	t.Cleanup(func() { _ = coordinator.Close() })
	store := aside.Store{Coordinator: coordinator, Keys: lease.NewKeys("c"), Route: "r"}

	return &operator{world: w, partition: store.Partition("uid", "s", "p", 0), crash: func() error { return nil }}
}

func (o *operator) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *operator) state() aside.State {
	state, err := o.partition.Load(o.t.Context())
	o.must(err)

	return state
}

// takeOver prepares a run that is asked for its blocker, and fences the earlier ones.
func (o *operator) takeOver(kind string) *life {
	o.must(o.partition.Ask(o.t.Context()))
	l, own := o.claim(kind), o.partition
	_, err := own.Coordinator.Txn(o.t.Context(), nil, []lease.Op{lease.Put("owner", []byte(l.cfg.Claim.Run))})
	o.must(err)

	own.Coordinator, own.Fence = crashingCoordinator{own.Coordinator, o.crash}, []lease.Compare{lease.ValueIs("owner", []byte(l.cfg.Claim.Run))}
	l.cfg.Aside = NewAside(&l.cfg, own, o.state(), Entries{Middlewares: []string{"input:step"}, End: letter.EntryOutput})
	return l
}

// confirm orders the record at which a run has stopped to be set aside, and returns its payload.
func (o *operator) confirm(stop error) string {
	o.t.Helper()
	blocker := BlockerOf(stop)
	if blocker == nil || blocker.Obstacle != "" {
		o.t.Fatalf("the run ends with %v, and the blocker %+v", stop, blocker)
	}

	o.must(o.partition.Answer(o.t.Context(), o.state().Question, blocker))
	_, err := o.partition.Confirm(o.t.Context(), o.state())
	o.must(err)

	return string(blocker.Record.Payload)
}

// replay takes the letters away, so that one that is stored again counts twice.
func (o *operator) replay() string {
	o.must(o.partition.ReadLetters(o.t.Context(), func(l *letter.Letter) error {
		o.replayed = append(o.replayed, string(l.Payload))
		return o.partition.ChangeLetters(o.t.Context(), letter.Removal([]letter.Key{l.Key()}))
	}))

	return strings.Join(o.replayed, " ")
}

// readsRejecting is reads for an input that can't parse some records.
func (l *life) readsRejecting(to, size int64, unreadable []int64) *scriptedReader {
	source, reject := &scriptedReader{}, l.cfg.Aside.ReaderClaim(l.cfg.Claim).Reject
	for from := l.from(); from < to; from += size {
		source.steps = append(source.steps, func(ctx context.Context) (*message.Batch, error) {
			read := batch(from, min(from+size, to), unreadable...)
			for _, n := range unreadable {
				if n < from || n >= from+size {
					continue
				}

				if err := reject(ctx, connectors.BadRecord{Ordinal: n, Err: errors.New("unreadable"), Payload: fmt.Append(nil, n)}); err != nil {
					return nil, err
				}

				read.Read, read.Dropped = read.Read+1, read.Dropped+1
			}

			return read, nil
		})
	}

	return source
}

// stopsAt is a step that looks at nothing after its first bad record.
func stopsAt(bad []int64) func(context.Context, *message.Batch) error {
	return func(_ context.Context, batch *message.Batch) error {
		for i := range batch.Len() {
			if slices.Contains(bad, batch.Msg(i).Ordinal) {
				return &connectors.RowsError{Rows: []connectors.RowError{{Index: i, Err: errors.New("bad")}}}
			}
		}

		return nil
	}
}

// Hazard: runs crash around the letter and the commit, stale owners wake up, letters are replayed before the
// position has moved, and the output would now accept a record that is set aside.
func TestEachRecordIsWrittenOrSetAsideOnceWhateverCrashes(t *testing.T) {
	t.Parallel()
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(15) {
				bubbleOf(t, func(t *testing.T, w *world) { setAsideWithCrashes(newOperator(t, w), kind, seed) })
			}
		})
	}
}

func setAsideWithCrashes(o *operator, kind string, seed uint64) {
	const total = 20
	dice := rand.New(rand.NewPCG(seed, 0))
	var bad []int64 // three each for the input, the step and the output
	for _, n := range dice.Perm(total)[:9] {
		bad = append(bad, int64(n))
		o.refuse[strconv.Itoa(n)] = len(bad) > 6
	}

	o.crash = func() error {
		o.mu.Lock()
		defer o.mu.Unlock()
		return []error{errKilled, nil, nil, nil}[dice.IntN(4)]
	}
	o.onCommit, o.onWrite, o.onSeal = o.crash, o.crash, o.crash

	run := func(l *life) error {
		l.workers(1+dice.IntN(2), stopsAt(bad[3:6]))
		_, err := l.run(o.t.Context(), l.readsRejecting(total, 1+dice.Int64N(8), bad[:3]))
		o.replay()
		return err
	}

	var seen []string
	for err := errKilled; err != nil; {
		stale := o.takeOver(kind)
		if err = run(o.takeOver(kind)); connectors.Classify(err) == connectors.ClassData {
			seen = append(seen, o.confirm(err))
		}

		// A file is locked against a stale owner while its successor has it open, as TestATakeoverWaitsForTheLock pins.
		// Afterwards its gate stops it, as TestAStaleOwnerThatGetsTheLockCutsNothing pins.
		if kind != state {
			_ = run(stale)
		}

		for _, payload := range o.replayed {
			o.refuse[payload] = kind == plain // see TestAStaleOwnerWritesARecordThatIsSetAsideToAPlainOutput
		}

		for _, n := range bad {
			if passed, _ := o.record().Position.Number(); n < passed && !slices.Contains(o.replayed, fmt.Sprint(n)) || o.epoch > 2000 {
				o.t.Fatalf("seed %d, epoch %d: the position is %d, and the letters are %v of %v (%v)", seed, o.epoch, passed, o.replayed, bad, err)
			}
		}
	}

	if len(o.replayed) != len(bad) || !sameSet(seen, o.replayed...) {
		o.t.Errorf("seed %d: the letters are %v, but the operator saw %v of %v", seed, o.replayed, seen, bad)
	}

	if kind == plain { // at least once, as TestWhatARunWithoutACommitLeavesBehind pins
		slices.SortFunc(o.rows, func(a, b string) int { return strings.Compare(fmt.Sprintf("%9s", a), fmt.Sprintf("%9s", b)) })
		o.rows = slices.Compact(o.rows)
	}

	o.once(total, bad...)
}

func TestAStaleOwnerOrAWithdrawnOrderSetsNothingAside(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		o := newOperator(t, w)
		w.refuse["0"] = true
		_, err := o.takeOver(tx).run(t.Context(), reads(0, 3, 3))
		o.confirm(err)

		stale, current := o.takeOver(tx), o.takeOver(tx)
		if _, err := stale.run(t.Context(), reads(0, 3, 3)); err == nil || o.replay() != "" {
			t.Errorf("the stale owner ends with %v, and the letters %v", err, o.replayed)
		}

		_, err = o.partition.Withdraw(t.Context(), o.state().Orders[0].Key)
		o.must(err)
		if _, err := current.run(t.Context(), reads(0, 3, 3)); BlockerOf(err) == nil || o.replay() != "" {
			t.Errorf("the owner ends with %v, and the letters %v", err, o.replayed)
		}
	})
}

// deliver runs messages such as "payload" or "payload#id", numbered from first.
func (l *life) deliver(first int64, settle error, messages ...string) error {
	read := batch(first, first)
	for i, text := range messages {
		payload, id, hasID := strings.Cut(text, "#")
		if read.Append([]byte(payload), first+int64(i), first+int64(i)+1); hasID {
			read.AddText(route.MessageIDKey, id)
		}
	}

	read.End, read.Read = pos(first+int64(len(messages))), len(messages)
	source := &scriptedReader{settle: func(context.Context, message.Position) error { return settle }}
	source.steps = append(source.steps, gives(read))
	_, err := l.run(l.t.Context(), source)

	return err
}

func TestAnotherRecordWithTheSameNumberOrPayloadIsNotSetAside(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		o := newOperator(t, w)
		w.refuse["bad"] = true
		o.confirm(o.takeOver(tx).deliver(0, nil, "bad"))

		if err := o.takeOver(tx).deliver(0, nil, "fixed", "bad"); BlockerOf(err) == nil || o.replay() != "" || !slices.Equal(w.rows, []string{"fixed"}) {
			t.Errorf("the run ends with %v, the rows %v and the letters %v", err, w.rows, o.replayed)
		}
	})
}

func TestEachOfTheEqualMessagesOfAQueueNeedsItsOwnOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		o := newOperator(t, w)
		w.refuse["bad"] = true
		deliver := func(settle error, messages ...string) error {
			l := o.takeOver(tx)
			l.cfg.Unpositioned, l.cfg.Prompt = true, true
			first, _, _ := message.RunNumbers(w.epoch)
			return l.deliver(first, settle, messages...)
		}

		o.confirm(deliver(nil, "bad", "bad", "a"))
		o.confirm(deliver(nil, "bad", "bad", "a"))
		o.must(deliver(nil, "a", "bad", "bad"))
		if o.replay() != "bad bad" || BlockerOf(deliver(nil, "bad")) == nil {
			t.Fatalf("a third message doesn't block after the letters %v", o.replayed)
		}

		// A message with an id is recognized after its acknowledgement was lost.
		o.confirm(deliver(nil, "bad#1"))
		if BlockerOf(deliver(nil, "bad#2")) == nil || deliver(errKilled, "bad#1") == nil || o.replay() != "bad bad bad" {
			t.Fatalf("the letters are %v", o.replayed)
		}

		o.must(deliver(nil, "bad#1", "b"))
		if o.replay() != "bad bad bad" || o.state().Orders != nil || !slices.Equal(w.rows, []string{"a", "b"}) {
			t.Errorf("rows %v, letters %v, orders %v", w.rows, o.replayed, o.state().Orders)
		}
	})
}
