package records

import (
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/message"
)

// A small file gets small buffers. Otherwise a pattern with many of them keeps the collector busy.
const (
	minBuffer = 4 << 10
	smallFile = 8 << 10 // bytes that are left to read
	// arenaPerByte is the room in a batch for each byte of a small file. JSON is longer than CSV.
	arenaPerByte = 4
)

// isIdle reports whether the file hasn't grown since the last Read found its end.
func (r *Reader) isIdle() bool {
	return r.wasAtEnd && r.isPlainFile() && r.content.BytesLeft(r.position.Offset) == 0
}

func (r *Reader) isPlainFile() bool {
	_, isPlain := r.content.(*content.PlainFile)
	return isPlain && !r.isObject
}

// dropBuffers frees the memory of a reader that is idle or waits for memory. It is outside of --memory, and would add up to
// gigabytes for a pattern with thousands of files.
func (r *Reader) dropBuffers() {
	if r.hasBuffers {
		r.stopReadAhead()
		r.records.dropBuffer()
		r.folders.spare = nil
		r.hasBuffers = false
	}
}

// dropLargeBuffer is called at the end of the content. That can be the last Read for a long time, since a node reads
// a file again only if it has changed. A small buffer stays, so that a log that grows by a line makes no garbage.
func (r *Reader) dropLargeBuffer() {
	if r.records.bufferBytes() > minBuffer && r.isIdle() {
		r.dropBuffers()
	}
}

func (l *lineRecords) dropBuffer() { l.envelopeBuffer = l.recycle(l.envelopeBuffer) }

func (l *lineRecords) bufferBytes() int { return cap(l.envelopeBuffer) }

func (c *csvRecords) bufferBytes() int { return cap(c.buffer) }

func (c *csvRecords) dropBuffer() {
	c.seekTo(c.position.Offset)
	c.buffer = c.recycle(c.buffer)
}

// newBuffer returns a buffer of size bytes, which may have old contents.
func (r *Reader) newBuffer(size int) []byte {
	if size != disk.BlockBytes {
		return make([]byte, size)
	}

	return message.Grow[byte](r.budget, nil, size)[:size]
}

// recycle leaves a buffer to other readers, so that one that often waits for memory makes no garbage. It returns nil.
func (r *Reader) recycle(buffer []byte) []byte {
	if len(buffer) == disk.BlockBytes {
		message.Recycle(r.budget, buffer)
	}

	return nil
}

// usefulBuffer returns the size of a buffer for the rest of the file from offset, but at most limit.
func (r *Reader) usefulBuffer(offset int64, limit int) int {
	if !r.isPlainFile() {
		return limit
	}

	// One more byte lets the read see the end of the file.
	return int(min(max(r.content.BytesLeft(offset)+1, minBuffer), int64(limit)))
}

// arenaSize returns the size of the next batch.
func (r *Reader) arenaSize() int {
	if r.lag.Load() > smallFile || !r.isPlainFile() {
		return disk.BlockBytes
	}

	left := r.content.BytesLeft(r.position.Offset)
	if left >= smallFile {
		return disk.BlockBytes
	}

	return max(arenaPerByte*int(left), minBuffer)
}
