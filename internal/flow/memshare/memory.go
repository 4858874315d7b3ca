// Package memshare divides the memory of a node among its holders, which are mostly routes.
//
// Memory can't be taken back: a route whose output is down keeps what it has for hours. So part of it is kept
// for those who have little. A request is granted by the first of three rules that allows it:
//
//  1. Anybody may use seven eighths, unless another holder waits who would then have less.
//  2. The last eighth is for holders who stay below a sixteenth.
//  3. A holder who has nothing may overdraw. All overdrafts together are at most a quarter, or a single request.
//
// What grows after it was granted is charged at once, since its holder might wait for itself. If no rule allows it,
// it is a debt. Debts close the first rule, and leave the other two open.
//
// A reader waits only while it holds nothing. Spare buffers take the room that is left, or a sixteenth of the limit.
package memshare

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
)

// These are divisors of the size.
const (
	reserveShare   = 8
	littleShare    = 16
	overdraftShare = 4
	readAheadShare = 4 // stays free
)

// Ledger knows who holds how much memory. The holder "" is for a ledger with one user, and keeps no reserve.
// It is safe for concurrent use.
type Ledger struct {
	size int64

	mu       sync.Mutex
	total    amounts
	accounts map[string]*account // those that hold something or wait
	unused   *account            // saves an allocation for each batch of a quiet route
	waiting  []*account          // those with requests, with the one that was served last at the end
	growing  []*account          // those with a room
}

// amounts are in bytes. Each is a part of held, and shrinks by all that is released.
type amounts struct {
	held      int64
	debt      int64
	overdraft int64 // the debt that the third rule has granted
	lateDebt  int64 // the debt of batches that have passed AwaitRoom
}

func (a *amounts) add(b amounts) {
	a.held, a.debt, a.overdraft, a.lateDebt = a.held+b.held, a.debt+b.debt, a.overdraft+b.overdraft, a.lateDebt+b.lateDebt
}

type account struct {
	amounts
	holder   string
	requests []*request
	room     chan struct{} // closed when the callers of AwaitRoom may look again; nil if there are none
}

type request struct {
	bytes   int64
	granted chan struct{}
}

// NewLedger returns a ledger of size bytes.
func NewLedger(size int64) *Ledger { return &Ledger{size: size, accounts: map[string]*account{}} }

// TryAcquire takes n bytes if that needs no wait.
func (l *Ledger) TryAcquire(holder string, n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	a := l.open(holder)
	defer l.closeIfUnused(a)

	change, ok := l.admit(a, n, l.lowestWish())
	if ok = ok && len(a.requests) == 0; ok {
		l.book(a, change)
	}

	return ok
}

// TryReadAhead takes n bytes if memory is plentiful.
func (l *Ledger) TryReadAhead(holder string, n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.waiting) > 0 || n > l.size-l.size/readAheadShare-l.total.held {
		return false
	}

	a := l.open(holder)
	l.book(a, amounts{held: n})
	l.closeIfUnused(a)

	return true
}

// Acquire waits for n bytes. The holder that has least is served first, and its requests in their order.
func (l *Ledger) Acquire(ctx context.Context, holder string, n int64) error {
	wanted := &request{bytes: n, granted: make(chan struct{})}

	l.mu.Lock()
	a := l.open(holder)
	if a.requests = append(a.requests, wanted); len(a.requests) == 1 {
		l.waiting = append(l.waiting, a)
	}

	l.dispatch()
	l.mu.Unlock()

	if l.await(ctx, wanted.granted) {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	select {
	case <-wanted.granted:
		return nil
	default:
	}

	l.dequeue(a, slices.Index(a.requests, wanted))
	l.closeIfUnused(a)
	l.dispatch()

	return ctx.Err()
}

// Charge takes n bytes that are in use already. isLate means that their batch has passed AwaitRoom.
func (l *Ledger) Charge(holder string, n int64, isLate bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	a, change := l.open(holder), amounts{held: n}
	if !l.fitsCommon(a, n) && !l.fitsReserve(a, n) {
		change.debt = n
	}

	if isLate {
		change.lateDebt = change.debt
	}

	l.book(a, change)
}

// AwaitRoom waits before work that may let a batch grow, while the memory is overspent by such work of the same
// holder. Otherwise the batches of a thousand partitions would all grow at once. It can't deadlock: it waits only
// for batches that have passed it, and those don't wait for later ones.
func (l *Ledger) AwaitRoom(ctx context.Context, holder string) error {
	for {
		room := l.roomOf(holder)
		if room == nil {
			return nil
		}

		if !l.await(ctx, room) {
			return ctx.Err()
		}
	}
}

// HasRoom reports whether AwaitRoom would return at once.
func (l *Ledger) HasRoom(holder string) bool { return l.roomOf(holder) == nil }

// roomOf returns what to wait for, or nil.
func (l *Ledger) roomOf(holder string) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()

	a := l.accounts[holder]
	if a == nil || !l.isOverspent(a) {
		return nil
	}

	if a.room == nil {
		a.room, l.growing = make(chan struct{}), append(l.growing, a)
	}

	return a.room
}

func (l *Ledger) isOverspent(a *account) bool {
	return l.total.held > l.size && a.lateDebt > 0
}

// Release returns n bytes.
func (l *Ledger) Release(holder string, n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	a := l.open(holder)
	if n > a.held {
		panic("memory: more is released than is held")
	}

	l.book(a, amounts{held: -n, debt: -min(n, a.debt), overdraft: -min(n, a.overdraft), lateDebt: -min(n, a.lateDebt)})
	l.growing = slices.DeleteFunc(l.growing, func(other *account) bool {
		if l.isOverspent(other) {
			return false
		}

		close(other.room)
		other.room = nil

		return true
	})

	l.closeIfUnused(a)
	l.dispatch()
}

// await reports whether done was closed before the context ended. Meanwhile, the run can say what it waits for.
func (l *Ledger) await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
	}

	defer cause.BeginShortage(ctx, l.explain)()
	defer bottleneck.Begin(ctx, bottleneck.Memory).End()

	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// explain names who holds most, or who has used up the third rule with one request.
// A ledger with one user has nothing to say.
func (l *Ledger) explain() cause.Cause {
	l.mu.Lock()
	defer l.mu.Unlock()

	weight := func(a *account) int64 {
		if a.overdraft > l.size/overdraftShare {
			return a.held + l.total.held
		}

		return a.held
	}

	most := &account{}
	for _, a := range l.accounts {
		if cmp.Or(cmp.Compare(weight(a), weight(most)), cmp.Compare(most.holder, a.holder)) > 0 {
			most = a
		}
	}

	if most.holder == "" {
		return cause.Cause{}
	}

	return cause.Cause{Kind: cause.NoMemory, Holder: most.holder}
}

// admit returns what a request changes, if one of the three rules allows it.
func (l *Ledger) admit(a *account, n, lowestWish int64) (change amounts, ok bool) {
	switch {
	case l.fitsCommon(a, n) && a.held+n <= lowestWish, l.fitsReserve(a, n):
		return amounts{held: n}, true
	case a.held == 0 && (l.total.overdraft == 0 || l.total.overdraft+n <= l.size/overdraftShare):
		return amounts{held: n, debt: n, overdraft: n}, true
	}

	return amounts{}, false
}

func (l *Ledger) fitsCommon(a *account, n int64) bool {
	free := l.size - l.total.held
	if a.holder != "" {
		free -= l.size / reserveShare
	}

	return n <= free
}

func (l *Ledger) fitsReserve(a *account, n int64) bool {
	return a.held+n <= l.size/littleShare && n <= l.size-(l.total.held-l.total.debt)
}

// lowestWish returns the least that a waiting holder would have. Whoever would have more must leave the common
// memory alone, or a stream of small requests would keep a larger one waiting for ever.
func (l *Ledger) lowestWish() int64 {
	lowest := l.size
	for _, a := range l.waiting {
		lowest = min(lowest, a.held+a.requests[0].bytes)
	}

	return lowest
}

// dispatch grants all requests that the rules allow.
func (l *Ledger) dispatch() {
	for {
		var next *account
		var change amounts

		lowestWish := l.lowestWish()
		for _, a := range l.waiting {
			if next != nil && a.held >= next.held {
				continue
			}

			if admitted, ok := l.admit(a, a.requests[0].bytes, lowestWish); ok {
				next, change = a, admitted
			}
		}

		if next == nil {
			return
		}

		l.book(next, change)
		close(next.requests[0].granted)
		l.dequeue(next, 0)
		l.closeIfUnused(next)
	}
}

// dequeue removes a request, and moves its holder to the end of the line.
func (l *Ledger) dequeue(a *account, i int) {
	a.requests = slices.Delete(a.requests, i, i+1)
	l.waiting = slices.DeleteFunc(l.waiting, func(other *account) bool { return other == a })
	if len(a.requests) > 0 {
		l.waiting = append(l.waiting, a)
	}
}

func (l *Ledger) book(a *account, change amounts) {
	a.add(change)
	l.total.add(change)
}

func (l *Ledger) open(holder string) *account {
	a := l.accounts[holder]
	if a == nil {
		if a, l.unused = l.unused, nil; a == nil {
			a = new(account)
		}

		a.holder, l.accounts[holder] = holder, a
	}

	return a
}

func (l *Ledger) closeIfUnused(a *account) {
	if a.held == 0 && len(a.requests) == 0 {
		delete(l.accounts, a.holder)
		l.unused = a
	}
}
