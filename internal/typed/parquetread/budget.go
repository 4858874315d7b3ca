package parquetread

import (
	"fmt"

	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/internal/typed/spill"
)

// budget counts the memory whose size the file decides. It is asked before each allocation.
type budget struct {
	used, limit int64
	spill       *spill.Area // its buffers don't count
}

func (b *budget) reserve(size int64, what string) {
	if size > b.limit-b.used {
		b.refuse(what + " of " + wording.Size(size))
	}

	b.used += size
}

func (b *budget) refuse(what string) {
	fail(fmt.Errorf("%w: %s takes it over the limit of %s", ErrMemoryLimit, what, wording.Size(b.limit)))
}

// resize gives a buffer a length. If it has to grow, its content is lost.
func (b *budget) resize(buffer *[]byte, size int64, what string) []byte {
	b.spill.CountWork(size)
	if size > int64(cap(*buffer)) {
		b.free(buffer)
		*buffer = b.allocate(size, what)
	}

	*buffer = (*buffer)[:size]

	return *buffer
}

func (b *budget) allocate(size int64, what string) []byte {
	if buffer := b.spill.Overflow(size, b.used, b.limit); buffer != nil {
		return buffer
	}

	// The pages of a column differ a little. Spare room saves an allocation for each slightly larger one.
	b.reserve(size, what)
	spare := min(size/8, max(0, b.limit/4-b.used))
	b.used += spare

	return make([]byte, size+spare)
}

func (b *budget) free(buffer *[]byte) {
	if !b.spill.Release(*buffer) {
		b.used -= int64(cap(*buffer))
	}

	*buffer = nil
}
