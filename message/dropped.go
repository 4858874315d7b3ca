package message

import (
	"reflect"
	"unsafe"
	"weak"
)

// minRevivedBytes is the size from which a buffer is worth a weak pointer.
const minRevivedBytes = 16 << 10

// droppedSpares remembers buffers without keeping them alive. One that the collector hasn't freed yet is used instead of
// new memory. That saves garbage. It also bounds what runs keep alive by mistake: a decoder that still points into its
// last message would otherwise hold one buffer for each partition. Guarded by its spares.
type droppedSpares map[spareKind][]weak.Pointer[byte]

// noteDropped takes a slice that has room for size elements.
func noteDropped[T any](dropped droppedSpares, list []T, size int) {
	if bytesOf(list) >= minRevivedBytes {
		kind := spareKind{reflect.TypeFor[T](), size}
		dropped[kind] = append(dropped[kind], weak.Make((*byte)(unsafe.Pointer(unsafe.SliceData(list))))) // #nosec G103 -- newSlice converts it back
	}
}

// newSlice returns an empty slice with room for size elements, which may have old contents.
func newSlice[T any](s *spares, size int) []T {
	if first := s.revive(spareKind{reflect.TypeFor[T](), size}); first != nil {
		return unsafe.Slice((*T)(unsafe.Pointer(first)), size)[:0] // #nosec G103 -- the kind has its type and size
	}

	return make([]T, 0, size)
}

// batchLists has the lists of a dropped batch. A new batch would grow its own from nothing, and leave several times
// their size as garbage.
type batchLists struct {
	msgs  []Message
	pairs []metaPair
}

// noteDroppedLists keeps the lists for a batch with the same size of arena.
func noteDroppedLists(dropped droppedSpares, b *Batch, size int) {
	if size >= minRevivedBytes {
		kind, lists := spareKind{reflect.TypeFor[batchLists](), size}, &batchLists{b.msgs[:0], b.pairs[:0]}
		dropped[kind] = append(dropped[kind], weak.Make((*byte)(unsafe.Pointer(lists)))) // #nosec G103 -- reviveLists converts it back
	}
}

func (b *Batch) reviveLists(s *spares, size int) {
	if first := s.revive(spareKind{reflect.TypeFor[batchLists](), size}); first != nil {
		lists := (*batchLists)(unsafe.Pointer(first)) // #nosec G103 -- the kind has its type
		b.msgs, b.pairs = lists.msgs, lists.pairs
	}
}

func (s *spares) revive(kind spareKind) (first *byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for list := s.dropped[kind]; first == nil && len(list) > 0; s.dropped[kind] = list {
		first, list = list[len(list)-1].Value(), list[:len(list)-1]
	}

	return first
}
