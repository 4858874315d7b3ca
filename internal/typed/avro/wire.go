package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/mqbridge/mqb/internal/typed/fields"
)

var (
	errTruncated = errors.New("the data ends inside the value (check that it was written with this schema)")
	errBadNumber = errors.New("a number has more bits than its type (check that it was written with this schema)")
	errTooDeep   = fmt.Errorf("the value is nested more than %d levels deep", maxDepth)
)

// cursor reads the binary encoding. It keeps the first error, and returns zeros after it.
type cursor struct {
	data  []byte
	at    int
	depth int
	err   error
}

func (c *cursor) fail(err error) {
	if c.err == nil {
		c.err, c.at = err, len(c.data)
	}
}

func (c *cursor) readLong() int64 {
	var zigzag uint64
	for i, b := range c.data[c.at:] {
		if i == binary.MaxVarintLen64-1 && b > 1 {
			c.fail(errBadNumber)
			return 0
		}

		zigzag |= uint64(b&0x7f) << (7 * i & 63)
		if b < 0x80 {
			c.at += i + 1
			return int64(zigzag>>1) ^ -int64(zigzag&1)
		}
	}

	c.fail(errTruncated)

	return 0
}

// readInteger reads an int or a long.
func (c *cursor) readInteger(base kind) int64 {
	number := c.readLong()
	if base == kindInt && (number < math.MinInt32 || number > math.MaxInt32) {
		c.fail(errBadNumber)
		return 0
	}

	return number
}

func (c *cursor) readFixed(size int64) []byte {
	if size < 0 || size > int64(len(c.data)-c.at) {
		c.fail(errTruncated)
		return nil
	}

	c.at += int(size)

	return c.data[c.at-int(size) : c.at]
}

func (c *cursor) readBytes() []byte { return c.readFixed(c.readLong()) }

// readContent reads a fixed, bytes or a string.
func (c *cursor) readContent(n *node) []byte {
	if n.base == kindFixed {
		return c.readFixed(int64(n.size))
	}

	return c.readBytes()
}

func (c *cursor) readUint32() uint32 {
	if data := c.readFixed(4); data != nil {
		return binary.LittleEndian.Uint32(data)
	}

	return 0
}

func (c *cursor) readDouble() float64 {
	if data := c.readFixed(8); data != nil {
		return math.Float64frombits(binary.LittleEndian.Uint64(data))
	}

	return 0
}

// readIndex reads the choice among count symbols or branches.
func (c *cursor) readIndex(n *node, count int) (index int64, ok bool) {
	if index = c.readLong(); index < 0 || index >= int64(count) {
		c.fail(fmt.Errorf("%s has no index %d (check that the data was written with this schema)", n.column.Native, index))
	}

	return index, c.err == nil
}

// readBlockCount reads the start of a block of an array or a map. It returns 0 after the last one.
func (c *cursor) readBlockCount(hasEmptyItems bool) int64 {
	count := c.readLong()
	if count < 0 {
		count = -count
		c.readLong() // the size in bytes
	}

	if count < 0 || !hasEmptyItems && count > int64(len(c.data)-c.at) {
		c.fail(errTruncated)
	}

	if c.err != nil {
		return 0
	}

	return count
}

// descend enters a nested value. If it returns true, the caller lowers depth at the end of the value.
func (c *cursor) descend() bool {
	if c.depth == maxDepth {
		c.fail(errTooDeep)
		return false
	}

	c.depth++

	return true
}

// skip passes a value of a writer's type, and checks only what it needs to find the end.
func (c *cursor) skip(n *node) {
	switch n.base {
	case kindBoolean:
		c.readFixed(1)
	case kindInt, kindLong, kindEnum:
		c.readLong()
	case kindFloat:
		c.readUint32()
	case kindDouble:
		c.readDouble()
	case kindBytes, kindString, kindFixed:
		c.readContent(n)
	case kindUnion:
		if index, ok := c.readIndex(n, len(n.branches)); ok {
			c.skip(n.branches[index])
		}
	case kindRecord, kindArray, kindMap:
		if !n.isEmpty && c.descend() {
			c.skipMembers(n)
			c.depth--
		}
	}
}

func (c *cursor) skipMembers(n *node) {
	if n.base == kindRecord {
		for i := 0; i < len(n.fields) && c.err == nil; i++ {
			c.skip(n.fields[i].node)
		}

		return
	}

	hasEmptyItems := n.base == kindArray && n.element.isEmpty
	for count := c.readBlockCount(hasEmptyItems); count > 0; count = c.readBlockCount(hasEmptyItems) {
		for ; count > 0 && !hasEmptyItems && c.err == nil; count-- {
			if n.base == kindMap {
				c.readBytes()
			}

			c.skip(n.element)
		}
	}
}

func appendCount(dst []byte, count int) []byte { return binary.AppendVarint(dst, int64(count)) }

func appendBytes(dst, data []byte) []byte { return append(appendCount(dst, len(data)), data...) }

func appendBoolean(dst []byte, value bool) []byte {
	if value {
		return append(dst, 1)
	}

	return append(dst, 0)
}

func appendFloat(dst []byte, base kind, number float64) []byte {
	if base == kindFloat {
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(number)))
	}

	return binary.LittleEndian.AppendUint64(dst, fields.DoubleBits(number))
}

// openBlock reserves a byte for a count or a length that isn't known yet.
func openBlock(dst []byte) (_ []byte, start int) { return append(dst, 0), len(dst) }

// setCount fills the byte that openBlock has reserved.
func setCount(dst []byte, start, count int) []byte {
	var encoded [binary.MaxVarintLen64]byte
	return slices.Replace(dst, start, start+1, appendCount(encoded[:0], count)...)
}

// closeBlock ends an array or a map.
func closeBlock(dst []byte, start, count int) []byte {
	if count == 0 {
		return dst
	}

	return append(setCount(dst, start, count), 0)
}

// closeBytes ends bytes that were appended after openBlock.
func closeBytes(dst []byte, start int) []byte { return setCount(dst, start, len(dst)-start-1) }

// closeSpelled turns the JSON string dst[start:], which has no escapes, into an Avro string.
func closeSpelled(dst []byte, start int) []byte { return closeBytes(dst[:len(dst)-1], start) }
