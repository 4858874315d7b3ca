package file

import "github.com/mqbridge/mqb/message"

// minBuffer is the smallest buffer for csv.
const minBuffer = 4 << 10

// isIdle reports whether the file hasn't grown since the last Read found its end.
func (r *reader) isIdle() bool {
	return r.wasAtEnd && r.isPlainFile() && r.content.bytesLeft(r.position.Offset) == 0
}

func (r *reader) isPlainFile() bool {
	_, isPlain := r.content.(*plainFile)
	return isPlain && !r.isObject
}

// dropBuffers frees the memory of an idle reader. It is outside of --memory, and would add up to
// gigabytes for a pattern with thousands of files.
func (r *reader) dropBuffers() {
	if r.hasBuffers {
		r.stopReadAhead()
		r.records.dropBuffer()
		r.pool, r.hasBuffers = message.NewPool(r.budget, blockBytes), false
	}
}

func (l *lineRecords) dropBuffer() { l.envelopeBuffer = nil }

func (c *csvRecords) dropBuffer() {
	c.seekTo(c.position.Offset)
	c.buffer = nil
}

// usefulBuffer returns the size of a buffer that holds a block, or the rest of a small file.
func (c *csvRecords) usefulBuffer() int {
	if len(c.buffer) >= blockBytes || !c.isPlainFile() {
		return blockBytes
	}

	// One more byte lets the read see the end of the file.
	return int(min(max(c.content.bytesLeft(c.position.Offset)+1, minBuffer), blockBytes))
}
