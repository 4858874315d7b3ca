package message

import (
	"math/bits"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// spareLifetime is how long an unused buffer is kept at least. It is dropped within twice that time.
	spareLifetime = 5 * time.Second
	// maxSpareBytes bounds one spare, so that a huge record doesn't push out all others.
	maxSpareBytes = 32 << 20
	// reservedShare is the share of a budget that spares may always take. If a full budget had none, each
	// batch would be garbage after one use.
	reservedShare = 16
)

// spares has the unused buffers of all runs of a budget. They take the room that nobody has acquired, and are
// dropped when somebody does. Safe for concurrent use.
type spares struct {
	size     int64
	acquired atomic.Int64
	bytes    atomic.Int64 // written under mu

	mu         sync.Mutex
	stacks     map[spareKind]spareStack
	dropped    droppedSpares
	uses       uint64
	willExpire bool // a timer will call expire
}

// spareKind is the same for spares that can replace each other.
type spareKind struct {
	of   reflect.Type
	size int
}

// spareStack is a stackOf any type.
type spareStack interface {
	// dropOldest returns the bytes that it has freed. The stack must not be empty.
	dropOldest(droppedSpares) int64
	state() *stackState
}

// buffer can be a spare.
type buffer interface {
	// drop ends the use of a spare of this size.
	drop(dropped droppedSpares, size int)
}

type spareSlice[T any] []T

func (s spareSlice[T]) drop(dropped droppedSpares, size int) { noteDropped(dropped, s, size) }

func (b *Batch) drop(dropped droppedSpares, size int) {
	noteDropped(dropped, b.Arena, size)
	noteDroppedLists(dropped, b, size)
	*b = Batch{} // a loop of its last run may still point to it, for as long as that loop waits
}

type stackState struct {
	count    int
	unused   int // the lowest count since the last expiry
	lastUsed uint64
}

type stackOf[T buffer] struct {
	stackState
	items []spare[T]
	size  int
}

type spare[T any] struct {
	value T
	bytes int64
}

func (s *stackOf[T]) state() *stackState { return &s.stackState }

func (s *stackOf[T]) dropOldest(dropped droppedSpares) int64 {
	bytes := s.items[0].bytes
	s.items[0].value.drop(dropped, s.size)
	s.items[0] = spare[T]{}
	s.items, s.count, s.unused = s.items[1:], s.count-1, max(s.unused-1, 0)
	return bytes
}

func takeSpare[T buffer](s *spares, size int) (value T, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	stack, _ := s.stacks[spareKind{reflect.TypeFor[T](), size}].(*stackOf[T])
	if stack == nil || stack.count == 0 {
		return value, false
	}

	stack.count--
	top := stack.items[stack.count]
	stack.items, stack.unused = slices.Delete(stack.items, stack.count, stack.count+1), min(stack.unused, stack.count)
	s.bytes.Add(-top.bytes)
	return top.value, true
}

func putSpare[T buffer](s *spares, size int, value T, bytes int64) {
	if bytes > maxSpareBytes {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	kind := spareKind{reflect.TypeFor[T](), size}
	stack, _ := s.stacks[kind].(*stackOf[T])
	if stack == nil {
		stack = &stackOf[T]{size: size}
		s.stacks[kind] = stack
	}

	s.uses++
	stack.items, stack.count, stack.lastUsed = append(stack.items, spare[T]{value, bytes}), stack.count+1, s.uses
	s.bytes.Add(bytes)
	s.dropExcess()

	if !s.willExpire {
		s.willExpire = true
		time.AfterFunc(spareLifetime, s.expire)
	}
}

// noteAcquired makes room for n bytes that were acquired.
func (s *spares) noteAcquired(n int64) {
	if s.acquired.Add(n); s.hasExcess() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dropExcess()
	}
}

func (s *spares) hasExcess() bool {
	return s.bytes.Load() > max(s.size-s.acquired.Load(), s.size/reservedShare)
}

// dropExcess begins with the kind that was used least recently.
func (s *spares) dropExcess() {
	for s.hasExcess() {
		var oldest spareStack
		for _, stack := range s.stacks {
			if state := stack.state(); state.count > 0 && (oldest == nil || state.lastUsed < oldest.state().lastUsed) {
				oldest = stack
			}
		}

		s.bytes.Add(-oldest.dropOldest(s.dropped))
	}
}

// expire drops the spares that nobody has taken since its last call.
func (s *spares) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for kind, stack := range s.stacks {
		state := stack.state()
		for state.unused > 0 {
			s.bytes.Add(-stack.dropOldest(s.dropped))
		}

		if state.unused = state.count; state.count == 0 {
			delete(s.stacks, kind)
		}
	}

	if s.willExpire = len(s.stacks) > 0; s.willExpire {
		time.AfterFunc(spareLifetime, s.expire)
	}
}

// minClass is the smallest size of a spare slice.
const minClass = 16

// classStep returns the distance between the sizes of spares near n. There are four sizes between two powers of two.
func classStep(n int) int { return 1 << max(bits.Len(uint(n))-3, 0) } // #nosec G115 -- a length

// classAbove returns the smallest size of spares that has room for n elements.
func classAbove(n int) int {
	n = max(n, minClass)
	step := classStep(n)
	return (n + step - 1) / step * step
}

// Grow is like slices.Grow, but takes its memory from the spare buffers of a budget, and leaves the old memory
// there. It acquires nothing. The new room may have old contents. The budget may be nil.
func Grow[T any](budget *Budget, list []T, n int) []T {
	if cap(list)-len(list) >= n {
		return list
	}

	size := classAbove(len(list) + max(n, len(list)))
	var grown []T
	if budget == nil {
		grown = make([]T, 0, size)
	} else if grown, _ = takeSpare[spareSlice[T]](budget.spares, size); grown == nil {
		grown = newSlice[T](budget.spares, size)
	}

	grown = append(grown, list...)
	Recycle(budget, list)
	return grown
}

// Recycle leaves the memory of a slice to the next Grow of any run, so that an idle run holds none. It returns an
// empty slice, which is the same one if the budget is nil. The caller first clears elements that have pointers.
func Recycle[T any](budget *Budget, list []T) []T {
	size := cap(list)
	if budget == nil || size < minClass {
		return list[:0]
	}

	putSpare(budget.spares, size-size%classStep(size), spareSlice[T](list[:0]), bytesOf(list))
	return nil
}

func bytesOf[T any](list []T) int64 {
	return int64(cap(list)) * int64(reflect.TypeFor[T]().Size()) // #nosec G115 -- the size of a type
}
