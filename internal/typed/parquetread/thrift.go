package parquetread

import "slices"

// The types of Thrift's compact protocol.
const (
	thriftTrue = iota + 1
	thriftFalse
	thriftByte
	thriftInt16
	thriftInt32
	thriftInt64
	thriftDouble
	thriftBinary
	thriftList
	thriftSet
	thriftMap
	thriftStruct
	thriftUUID
)

const maxThriftDepth = 32

// thriftReader streams the metadata of a file. Its callers know the field numbers of parquet.thrift.
type thriftReader struct {
	input *window
	kind  byte // of the value that comes next, or 0 after it has been read
	depth int
}

func (t *thriftReader) check(ok bool) {
	if !ok {
		failDamaged("%s has invalid metadata before byte %d", t.input.name, t.input.offset)
	}
}

// consume checks the type of the next value, and marks the value as read.
func (t *thriftReader) consume(lowest, highest byte) (kind byte) {
	kind, t.kind = t.kind, 0
	t.check(lowest <= kind && kind <= highest)

	return kind
}

func (t *thriftReader) readByte() byte { return t.input.take(1)[0] }

func (t *thriftReader) readVarint() (number uint64) {
	for shift := 0; ; shift += 7 {
		t.check(shift < 64)
		part := t.readByte()
		if number |= uint64(part&0x7f) << shift; part < 0x80 {
			return number
		}
	}
}

// readLength reads a number of things that have at least one byte each.
func (t *thriftReader) readLength() int64 {
	length := t.readVarint()
	t.check(length <= uint64(t.input.left()))

	return int64(length)
}

func (t *thriftReader) readBool() bool { return t.consume(thriftTrue, thriftFalse) == thriftTrue }

func (t *thriftReader) readInt64() int64 {
	if t.consume(thriftByte, thriftInt64) == thriftByte {
		return int64(int8(t.readByte()))
	}

	return unzigzag(t.readVarint())
}

func (t *thriftReader) readInt32() int {
	number := t.readInt64()
	t.check(number == int64(int32(number)))

	return int(number)
}

func (t *thriftReader) readCount() int {
	count := t.readInt32()
	t.check(count >= 0)

	return count
}

func (t *thriftReader) readString() string {
	t.consume(thriftBinary, thriftBinary)
	length := t.readLength()
	t.input.memory.reserve(length, "a name")

	return string(t.input.take(length))
}

// readBytes is readString for a long value, which the caller frees.
func (t *thriftReader) readBytes(buffer *[]byte) {
	t.consume(thriftBinary, thriftBinary)

	for part := range slices.Chunk(t.input.memory.resize(buffer, t.readLength(), "the metadata"), 4<<10) {
		copy(part, t.input.take(int64(len(part))))
	}
}

// readStruct calls visit for each field. It skips the values that visit doesn't read.
func (t *thriftReader) readStruct(visit func(field int)) {
	t.consume(thriftStruct, thriftStruct)
	for field := 0; t.beginField(&field); {
		if visit(field); t.kind != 0 {
			t.skip()
		}
	}
}

// beginField moves field to the number of the next one, or returns false at the end of the struct.
func (t *thriftReader) beginField(field *int) bool {
	header := t.readByte()
	if header == 0 {
		return false
	}

	if *field += int(header >> 4); header>>4 == 0 {
		*field = int(unzigzag(t.readVarint()))
	}

	t.kind = header & 0x0f
	t.check(t.kind != 0)

	return true
}

// readList calls visit for each element, which visit must read.
func (t *thriftReader) readList(visit func(index int64)) {
	t.consume(thriftList, thriftSet)
	header := t.readByte()
	length := int64(header >> 4)
	if length == 15 {
		length = t.readLength()
	}

	for i := range length {
		t.beginElement(header & 0x0f)
		visit(i)
	}
}

func (t *thriftReader) beginElement(kind byte) {
	if t.kind = kind; kind == thriftTrue || kind == thriftFalse {
		t.kind = thriftByte // only a field has its truth in its type
	}
}

func (t *thriftReader) skip() {
	t.depth++
	t.check(t.depth <= maxThriftDepth)

	switch t.kind {
	case thriftTrue, thriftFalse:
	case thriftDouble:
		t.input.skip(8)
	case thriftUUID:
		t.input.skip(16)
	case thriftBinary:
		t.input.skip(t.readLength())
	case thriftList, thriftSet:
		t.readList(func(int64) { t.skip() })
	case thriftMap:
		t.skipMap()
	case thriftStruct:
		for field := 0; t.beginField(&field); {
			t.skip()
		}
	default:
		t.readInt64()
	}

	t.kind = 0
	t.depth--
}

func (t *thriftReader) skipMap() {
	length := t.readLength()
	if length == 0 {
		return
	}

	kinds := t.readByte()
	for range length {
		t.beginElement(kinds >> 4)
		t.skip()
		t.beginElement(kinds & 0x0f)
		t.skip()
	}
}

func unzigzag(number uint64) int64 { return int64(number>>1) ^ -int64(number&1) }
