// Package spill gives decoders buffers in a temporary file, for what doesn't fit into memory.
//
// The writer of a file chooses what a reader must hold at once. For Parquet, that is a page and a dictionary
// of each column, which can be gigabytes. The temporary file is mapped, so its buffers are ordinary slices.
// Unlike the heap, the kernel can write them out when a container runs short of memory.
package spill

import (
	"fmt"
	"math"
	"math/bits"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/internal/text/wording"
)

const (
	// MaxBuffer is the limit of a Parquet page, and of an Avro block in Java.
	MaxBuffer = 2 << 30

	maxFileBytes = min(16<<30, math.MaxInt/2)
	minBuffer    = 4 << 10
	// residentBytes is how much work may pass before the mapped pages return to the kernel's cache.
	residentBytes = 32 << 20
)

// What the decoders of the whole process hold.
var totalHeap, totalDisk atomic.Int64

// Area has the buffers of one decoder. Only one goroutine may use it, with debug.SetPanicOnFault, since a
// failing disk causes a fault. A nil Area has no room.
type Area struct {
	// Refusal says why there was no room. Once it is set, the file doesn't grow.
	Refusal error

	file    *os.File // nil before the first buffer
	mapping []byte   // one for all buffers, since a process may have only some thousand
	size    int64
	taken   map[*byte]bool
	free    map[int64][][]byte // by capacity
	heap    int64              // its part of totalHeap
	work    int64
}

// Overflow is Take for a buffer that is too much for the heap, of which the decoder holds some bytes. One
// decoder gets half of limit there, and all together get limit.
func (a *Area) Overflow(size, held, limit int64) []byte {
	if a == nil {
		return nil
	}

	total := totalHeap.Add(held - a.heap)
	if a.heap = held; size < minBuffer || held+size <= limit/2 && total+size <= limit {
		return nil
	}

	return a.Take(size)
}

// Take returns a buffer with any content, or nil if there is no room.
func (a *Area) Take(size int64) (buffer []byte) {
	if a == nil || size > MaxBuffer {
		return nil
	}

	// There are four capacities for each power of two, so that a free buffer often fits.
	step := max(int64(1)<<bits.Len64(uint64(size))/8, minBuffer)
	capacity := (size + step - 1) / step * step
	if free := a.free[capacity]; len(free) > 0 {
		buffer, a.free[capacity] = free[len(free)-1], free[:len(free)-1]
	} else if buffer, a.Refusal = a.grow(capacity); buffer == nil {
		return nil
	}

	a.taken[&buffer[0]] = true

	return buffer[:size]
}

// Release reports whether it has taken a buffer back. The content stays until Take returns that buffer again.
func (a *Area) Release(buffer []byte) bool {
	if a == nil || cap(buffer) == 0 || !a.taken[&buffer[:1][0]] {
		return false
	}

	capacity := int64(cap(buffer))
	delete(a.taken, &buffer[:1][0])
	a.free[capacity] = append(a.free[capacity], buffer[:capacity])

	return true
}

// HasRoom reports whether the file can probably grow by some bytes.
func (a *Area) HasRoom(size int64) bool { return a != nil && a.checkRoom(size) == nil }

// checkRoom lets all areas together take half of the free space. The disk may also have the state of the node.
func (a *Area) checkRoom(size int64) error {
	if a.Refusal != nil {
		return a.Refusal
	}

	if a.size+size > maxFileBytes {
		return fmt.Errorf("a file gets at most %s in TMPDIR", wording.Size(int64(maxFileBytes)))
	}

	var disk unix.Statfs_t
	dir := directory()
	if isInMemory(dir) || unix.Access(dir, unix.W_OK) != nil || unix.Statfs(dir, &disk) != nil {
		return fmt.Errorf("TMPDIR would take the rest, but %s is not a writable folder on a disk", dir)
	}

	if totalDisk.Load()+2*size > int64(disk.Bavail)*int64(disk.Bsize) {
		return fmt.Errorf("TMPDIR would take the rest, but %s has too little free space", dir)
	}

	return nil
}

func directory() string {
	if os.Getenv("TMPDIR") == "" && isInMemory(os.TempDir()) {
		return "/var/tmp"
	}

	return os.TempDir()
}

func (a *Area) grow(size int64) ([]byte, error) {
	if err := a.checkRoom(size); err != nil {
		return nil, err
	}

	if a.file == nil {
		if err := a.create(); err != nil {
			return nil, fmt.Errorf("map a file in TMPDIR: %w", err)
		}
	}

	if err := extend(a.file, a.size, size); err != nil {
		return nil, fmt.Errorf("extend a file in TMPDIR: %w", err)
	}

	a.size += size
	totalDisk.Add(size)

	return a.mapping[a.size-size : a.size : a.size], nil
}

func (a *Area) create() (err error) {
	if a.file, err = os.CreateTemp(directory(), ".mqb-*"); err != nil {
		return err
	}

	if err := os.Remove(a.file.Name()); err != nil {
		return err
	}

	a.taken, a.free = map[*byte]bool{}, map[int64][][]byte{}
	a.mapping, err = unix.Mmap(int(a.file.Fd()), 0, maxFileBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)

	// Each column is at another place. Reading ahead at all of them would push out what is needed next.
	_ = unix.Madvise(a.mapping, unix.MADV_RANDOM)

	return err
}

// CountWork notes that some bytes were decoded. From time to time, it unmaps the pages, which keep their content.
func (a *Area) CountWork(size int64) {
	if a == nil || a.size <= residentBytes {
		return
	}

	if a.work += size; a.work > residentBytes {
		a.work = 0
		_ = unix.Madvise(a.mapping[:a.size], unix.MADV_DONTNEED)
	}
}

// Close makes all buffers invalid, and leaves an empty Area.
func (a *Area) Close() {
	if a.file != nil {
		_ = unix.Munmap(a.mapping)
		_ = a.file.Close()
	}

	totalHeap.Add(-a.heap)
	totalDisk.Add(-a.size)
	*a = Area{}
}
