// Package message defines batches of messages and their positions.
//
// It is for authors of advanced connectors. To run routes, or to write a simple input, output or
// handler, use the package mqb.
//
// A Batch stores the bytes of its messages in one arena, and messages are offsets into
// it. So the garbage collector sees few objects, and growing the arena does not
// invalidate messages.
//
// A payload is JSON, which has no bytes, times or deletes. So a database input also describes each message as a Row,
// with its operation and the types of its columns. The description lives beside the messages, so routes without
// tables pay nothing. Each system maps its types once, to and from Column, so values need no code for pairs of
// systems. A number that stands for a time stays a number in the payload, and its column has the Unit.
package message

import (
	"fmt"
	"slices"
	"unsafe"
)

// Message is one record of a Batch. Its bytes are in the batch's arena and are read
// with the batch's methods.
type Message struct {
	// Ordinal is the number of the record in its partition. Ordinals rise and may have
	// gaps. File: record index from 0. Kafka: offset.
	Ordinal int64
	// Next is where the next record begins (file: byte offset, Kafka: offset + 1). Only
	// Positions reads it.
	Next int64

	time                   uint64 // milliseconds since 1970 plus 1, or 0 if it is unknown
	payloadOff, payloadLen uint32
	keyOff, keyLen         uint32 // keyLen is noKey if there is no key
	metaOff                uint32 // first pair in Batch.pairs
	metaLen                uint32
}

const noKey = ^uint32(0)

type metaPair struct{ keyOff, keyLen, valueOff, valueLen uint32 }

// Positioner computes the position after a message. Sources set it on their batches. It
// is only called when a position within a batch is needed, for example before a bad
// row.
type Positioner interface {
	After(m *Message) Position
}

// Batch is a sequence of messages of one partition. From is the position of the first
// record that was read, End the position of the next record after the batch. The batch
// covers [From, End), even if records were filtered out.
//
// A Batch has one owner at a time: the stage that holds it. Release returns its memory.
// Payloads, keys and metadata of the batch must not be used after that. Not safe for
// concurrent use.
type Batch struct {
	From, End Position
	Positions Positioner
	// Limit is the latest position inside the batch from which reading may resume, if a
	// middleware has held earlier messages back. It is usually nil.
	Limit *Position

	// Counters (invariant 4). Read counts the source records in [From, End), Dropped
	// those that the reader dropped by a rule, Filtered those that a middleware
	// removed. Read - Dropped - Filtered == Len(), unless a middleware packs messages.
	Read, Dropped, Filtered int
	// Deduplicated counts those among Filtered that repeat an earlier message.
	Deduplicated int

	// Arena is the batch's memory. Sources may append to it and then call Add with
	// offsets. All other code uses the methods.
	Arena []byte

	msgs  []Message
	pairs []metaPair
	rows  rowSet
	edits *editCheck // nil until a row is edited

	// framed means that the arena contains all payloads in order, each followed by
	// '\n'. Then a line sink can write any part of the batch with one copy.
	framed bool

	lease Lease
	pool  Pool // zero if it has none
	// replaced is the arena before the last Rewrite, or nil.
	replaced []byte
	// hasRoom means that TryRoom has let the batch pass.
	hasRoom bool
}

// Len returns the number of messages.
func (b *Batch) Len() int { return len(b.msgs) }

// Msg returns message i to read its Ordinal and Next. The pointer is valid until the
// batch is changed or released.
func (b *Batch) Msg(i int) *Message { return &b.msgs[i] }

// Payload returns the payload of message i: a view into the arena.
func (b *Batch) Payload(i int) []byte {
	msg := &b.msgs[i]
	return b.Arena[msg.payloadOff : msg.payloadOff+msg.payloadLen : msg.payloadOff+msg.payloadLen]
}

// Key returns the key of message i, nil if it has none.
func (b *Batch) Key(i int) []byte {
	msg := &b.msgs[i]
	switch msg.keyLen {
	case noKey:
		return nil
	case 0:
		return []byte{} // the arena may be nil
	}

	return b.Arena[msg.keyOff : msg.keyOff+msg.keyLen : msg.keyOff+msg.keyLen]
}

// Add appends a message whose payload is in the arena at [off, off+n). Later calls of
// AddMeta and SetKey apply to this message.
func (b *Batch) Add(off, n int, ordinal, next int64) {
	if uint64(off)+uint64(n) > uint64(len(b.Arena)) {
		panic(fmt.Sprintf("message: payload [%d,%d) outside an arena of %d bytes", off, off+n, len(b.Arena)))
	}

	// Fill it in place. A literal is built on the stack, and copying it at once stalls the processor.
	b.msgs = append(b.msgs, Message{})
	msg := &b.msgs[len(b.msgs)-1]
	msg.Ordinal, msg.Next = ordinal, next
	msg.payloadOff, msg.payloadLen, msg.keyLen, msg.metaOff = uint32(off), uint32(n), noKey, uint32(len(b.pairs))
}

// Append copies payload into the arena and adds a message for it.
func (b *Batch) Append(payload []byte, ordinal, next int64) {
	off := len(b.Arena)
	b.Arena = append(b.Arena, payload...)
	b.Add(off, len(payload), ordinal, next)
	b.framed = false
}

// SetKey copies key into the arena as the key of the last message; nil removes it.
func (b *Batch) SetKey(key []byte) { b.PutKey(len(b.msgs)-1, key) }

// PutKey is SetKey for any message.
func (b *Batch) PutKey(i int, key []byte) {
	msg := &b.msgs[i]
	if key == nil {
		msg.keyLen = noKey
		return
	}

	msg.keyOff, msg.keyLen = uint32(len(b.Arena)), uint32(len(key))
	b.Arena = append(b.Arena, key...)
	b.framed = false
}

// SetTime sets the time of the last message, in milliseconds since 1970. A negative time means that it has none.
func (b *Batch) SetTime(millis int64) { b.msgs[len(b.msgs)-1].time = uint64(max(millis, -1) + 1) }

// Time returns the time that the input knows for message i, such as the timestamp of a Kafka record.
func (b *Batch) Time(i int) (millis int64, ok bool) {
	return int64(b.msgs[i].time - 1), b.msgs[i].time != 0
}

// CopyTime gives the last message the time of message i of other.
func (b *Batch) CopyTime(other *Batch, i int) { b.msgs[len(b.msgs)-1].time = other.msgs[i].time }

// TombstoneKey is the metadata that marks a message without a value. Kafka takes it for the deletion of its key.
const TombstoneKey = "mqb.kafka.tombstone"

// IsTombstone reports whether message i has TombstoneKey and no payload.
func (b *Batch) IsTombstone(i int) bool {
	if b.msgs[i].payloadLen > 0 {
		return false
	}

	_, ok := b.Meta(i, TombstoneKey)
	return ok
}

// HasTombstone reports whether any message is a tombstone.
func (b *Batch) HasTombstone() bool {
	for i := range b.msgs {
		if b.IsTombstone(i) {
			return true
		}
	}

	return false
}

// SetPayload replaces the payload of message i, copying it into the arena. A row keeps the columns whose
// values stay the same.
func (b *Batch) SetPayload(i int, payload []byte) {
	b.DescribeEdit(i, b.Payload(i), payload)
	off := len(b.Arena)
	b.Arena = append(b.Arena, payload...)
	b.msgs[i].payloadOff, b.msgs[i].payloadLen = uint32(off), uint32(len(payload))
	b.framed = false
}

// AddMeta adds one metadata pair to the last message, copying both strings.
// Names are unique within a message by convention; Meta returns the last one.
func (b *Batch) AddMeta(key string, value []byte) { b.addMeta(len(b.msgs)-1, key, value) }

// AddText is AddMeta for a value that is a string. It doesn't allocate.
func (b *Batch) AddText(key, value string) {
	b.addMeta(len(b.msgs)-1, key, unsafe.Slice(unsafe.StringData(value), len(value)))
}

// PutMeta adds or replaces a metadata pair of any message.
func (b *Batch) PutMeta(i int, key string, value []byte) {
	msg := &b.msgs[i]
	for p := msg.metaOff; p < msg.metaOff+msg.metaLen; p++ {
		pair := &b.pairs[p]
		if string(b.Arena[pair.keyOff:pair.keyOff+pair.keyLen]) == key {
			pair.valueOff, pair.valueLen = uint32(len(b.Arena)), uint32(len(value))
			b.Arena = append(b.Arena, value...)
			b.framed = false
			return
		}
	}

	b.addMeta(i, key, value)
}

// RemoveMeta removes the metadata of message i for whose names isRemoved returns true.
func (b *Batch) RemoveMeta(i int, isRemoved func(name []byte) bool) {
	msg := &b.msgs[i]
	left := slices.DeleteFunc(b.pairs[msg.metaOff:msg.metaOff+msg.metaLen], func(pair metaPair) bool {
		return isRemoved(b.Arena[pair.keyOff : pair.keyOff+pair.keyLen])
	})
	msg.metaLen = uint32(len(left))
}

func (b *Batch) addMeta(i int, key string, value []byte) {
	msg := &b.msgs[i]
	if msg.metaOff+msg.metaLen != uint32(len(b.pairs)) {
		// The pairs of a message must be contiguous: move them to the end.
		old := b.pairs[msg.metaOff : msg.metaOff+msg.metaLen]
		msg.metaOff = uint32(len(b.pairs))
		b.pairs = append(b.pairs, old...)
	}

	keyOff := uint32(len(b.Arena))
	b.Arena = append(b.Arena, key...)
	valueOff := uint32(len(b.Arena))
	b.Arena = append(b.Arena, value...)
	b.pairs = append(b.pairs, metaPair{keyOff: keyOff, keyLen: uint32(len(key)), valueOff: valueOff, valueLen: uint32(len(value))})
	msg.metaLen++
	b.framed = false
}

// Meta returns one metadata value of message i.
func (b *Batch) Meta(i int, key string) (value []byte, ok bool) {
	msg := &b.msgs[i]
	for p := msg.metaOff + msg.metaLen; p > msg.metaOff; p-- {
		pair := &b.pairs[p-1]
		if string(b.Arena[pair.keyOff:pair.keyOff+pair.keyLen]) == key {
			return b.Arena[pair.valueOff : pair.valueOff+pair.valueLen : pair.valueOff+pair.valueLen], true
		}
	}

	return nil, false
}

// MetaLen returns the number of metadata pairs of message i.
func (b *Batch) MetaLen(i int) int { return int(b.msgs[i].metaLen) }

// MetaAt returns pair j of message i, in the order of insertion.
func (b *Batch) MetaAt(i, j int) (key, value []byte) {
	pair := &b.pairs[b.msgs[i].metaOff+uint32(j)]
	return b.Arena[pair.keyOff : pair.keyOff+pair.keyLen : pair.keyOff+pair.keyLen], b.Arena[pair.valueOff : pair.valueOff+pair.valueLen : pair.valueOff+pair.valueLen]
}

// Keep removes the messages for which keep returns false and counts them as filtered.
func (b *Batch) Keep(keep func(i int) bool) {
	hasEntries := len(b.rows.entries) > 0
	if hasEntries {
		b.rows.extend(len(b.msgs))
	}

	out := 0
	for i := range b.msgs {
		if keep(i) {
			if out != i {
				b.msgs[out] = b.msgs[i]
				if hasEntries {
					b.rows.entries[out] = b.rows.entries[i]
				}
			}

			out++
		}
	}

	if out != len(b.msgs) {
		b.Filtered += len(b.msgs) - out
		b.Truncate(out)
		b.framed = false
	}
}

// MarkFramed marks that the arena contains all payloads in order, each followed by
// exactly one '\n'. Any change to the messages removes the mark.
func (b *Batch) MarkFramed() { b.framed = len(b.msgs) > 0 }

// Lines returns the payloads of messages [i, j), each followed by '\n', as one block.
// It returns nil if the batch is not framed.
func (b *Batch) Lines(i, j int) []byte {
	if !b.framed || i >= j {
		return nil
	}

	last := &b.msgs[j-1]
	return b.Arena[b.msgs[i].payloadOff : last.payloadOff+last.payloadLen+1]
}

// PositionAfter returns the position after message i. For the last message this is End,
// which also covers records that were dropped after it.
//
// Messages with the same ordinal come from one record. The position stays before the record
// until all of them are done (invariant 3).
func (b *Batch) PositionAfter(i int) Position {
	if i == len(b.msgs)-1 || b.Positions == nil {
		return b.End
	}

	for ; b.msgs[i].Ordinal == b.msgs[i+1].Ordinal; i-- {
		if i == 0 {
			return b.From
		}
	}

	return b.Limited(b.Positions.After(&b.msgs[i]))
}

// Limited returns a position, or Limit if that is earlier.
func (b *Batch) Limited(position Position) Position {
	if b.Limit != nil && b.Limit.Compare(position) < 0 {
		return *b.Limit
	}

	return position
}

// Bytes returns the used size of the arena, and of the old values of rows.
func (b *Batch) Bytes() int { return len(b.Arena) + len(b.rows.notes) }

// Release returns the batch's memory. The batch must not be used afterwards.
func (b *Batch) Release() {
	b.lease.Release()
	if b.pool.budget != nil {
		b.recycle()
	}
}

// Retire keeps the batch's memory from being reused after Release. After a failed write, a client library may
// still read it, and must not find the messages of another route there.
func (b *Batch) Retire() { b.pool = Pool{} }

// Clear empties a batch so that its owner can fill it again. It keeps the memory and
// its lease.
func (b *Batch) Clear() {
	lease := b.lease
	b.reset()
	b.lease = lease
}

// Exchange exchanges the messages of two batches, with the memory that holds them. Positions and
// counters stay.
func (b *Batch) Exchange(other *Batch) {
	b.Arena, other.Arena = other.Arena, b.Arena
	b.msgs, other.msgs = other.msgs, b.msgs
	b.pairs, other.pairs = other.pairs, b.pairs
	b.rows, other.rows = other.rows, b.rows
	b.framed, other.framed = false, false
}

// Truncate removes the messages from n on, without counting them.
func (b *Batch) Truncate(n int) {
	b.msgs = b.msgs[:n]
	b.rows.truncate(n)
}

// AppendFrom appends a copy of message i of other, with its key, its time, its metadata and its description as a row.
func (b *Batch) AppendFrom(other *Batch, i int) {
	msg := other.Msg(i)
	b.Append(other.Payload(i), msg.Ordinal, msg.Next)
	b.SetKey(other.Key(i))
	b.CopyTime(other, i)
	b.SetRow(len(b.msgs)-1, other.Row(i))
	for j := range other.MetaLen(i) {
		key, value := other.MetaAt(i, j)
		b.AddMeta(string(key), value)
	}
}

// AppendAll appends a copy of all messages of other.
func (b *Batch) AppendAll(other *Batch) {
	if !other.isDense() {
		for i := range other.Len() {
			b.AppendFrom(other, i)
		}

		return
	}

	first, count := b.Len(), other.Len()
	b.appendArena(other)
	b.framed = false
	for i := range count {
		b.SetRow(first+i, other.Row(i))
	}
}

// isDense reports whether there are messages, and they use the whole arena, apart from a newline for each.
func (b *Batch) isDense() bool {
	used := len(b.msgs)
	for i := range b.msgs {
		msg := &b.msgs[i]
		if used += int(msg.payloadLen); msg.keyLen != noKey {
			used += int(msg.keyLen)
		}

		for _, pair := range b.pairs[msg.metaOff : msg.metaOff+msg.metaLen] {
			used += int(pair.keyLen + pair.valueLen)
		}
	}

	return len(b.msgs) > 0 && used >= len(b.Arena)
}

// Join moves the records of other, which must follow those of b, to the end of b and
// releases other.
func (b *Batch) Join(other *Batch) {
	positions := joinPositions(b, other)
	framed := b.framed && other.framed && len(b.msgs) > 0 && b.endsArena()
	b.rows.join(len(b.msgs), &other.rows)
	b.appendArena(other)

	b.framed = framed && other.msgs[0].payloadOff == 0
	b.End, b.Positions = other.End, positions
	if b.Limit == nil || other.Limit != nil && other.Limit.Compare(*b.Limit) < 0 {
		b.Limit = other.Limit
	}

	b.Read += other.Read
	b.Dropped += other.Dropped
	b.Filtered += other.Filtered
	b.Deduplicated += other.Deduplicated
	// A leg may get the reader's batch and then copies, which come from another budget. Release frees those.
	if other.lease.size > 0 && (b.lease.size == 0 || b.lease.budget == other.lease.budget) {
		b.lease.Join(other.lease)
		other.lease = Lease{}
	}

	other.Release()
}

// appendArena appends the whole arena of other, and its messages without their descriptions as rows.
func (b *Batch) appendArena(other *Batch) {
	base, firstPair := uint32(len(b.Arena)), uint32(len(b.pairs))
	if uint64(base)+uint64(len(other.Arena)) >= uint64(noKey) {
		panic("message: the joined batches have more than 4 GiB")
	}

	firstMessage := len(b.msgs)
	b.Arena = append(growByDoubling(b.Arena, len(other.Arena)), other.Arena...)
	b.msgs = append(growByDoubling(b.msgs, len(other.msgs)), other.msgs...)
	b.pairs = append(growByDoubling(b.pairs, len(other.pairs)), other.pairs...)

	for i := firstMessage; i < len(b.msgs); i++ {
		msg := &b.msgs[i]
		msg.payloadOff, msg.metaOff = msg.payloadOff+base, msg.metaOff+firstPair
		if msg.keyLen != noKey {
			msg.keyOff += base
		}
	}

	for i := int(firstPair); i < len(b.pairs); i++ {
		b.pairs[i].keyOff += base
		b.pairs[i].valueOff += base
	}
}

// growByDoubling makes room for n more elements. Since append grows a large slice by only a quarter, a
// series of joins would copy each element five times.
func growByDoubling[T any](list []T, n int) []T {
	if cap(list)-len(list) >= n {
		return list
	}

	return append(make([]T, 0, len(list)+max(n, len(list))), list...)
}

// endsArena reports whether the arena ends with the last payload and its newline.
func (b *Batch) endsArena() bool {
	last := &b.msgs[len(b.msgs)-1]
	return int(last.payloadOff+last.payloadLen)+1 == len(b.Arena)
}

func (b *Batch) reset() {
	*b = Batch{Arena: b.Arena[:0], msgs: b.msgs[:0], pairs: b.pairs[:0], rows: b.rows, edits: b.edits, pool: b.pool}
	b.DescribeAll(nil)
}

// DropRows removes the messages with the given indexes, in ascending order, and counts
// them as dropped by a rule.
func (b *Batch) DropRows(rows []int) {
	filtered, next := b.Filtered, 0
	b.Keep(func(i int) bool {
		if next < len(rows) && rows[next] == i {
			next++
			return false
		}

		return true
	})
	b.Dropped += b.Filtered - filtered
	b.Filtered = filtered
}

// CutBefore keeps messages [0, i) and moves End before message i, as if the rest had
// not been read. It returns the number of removed records. Records that were filtered
// or dropped before remain counted.
//
// It cuts before all messages of a record.
func (b *Batch) CutBefore(i int) (returned int) {
	if i >= len(b.msgs) {
		return 0
	}

	for i > 0 && b.msgs[i].Ordinal == b.msgs[i-1].Ordinal {
		i--
	}

	end := b.From
	if i > 0 {
		end = b.PositionAfter(i - 1)
	}

	returned = len(b.msgs) - i
	b.Truncate(i)
	b.End = end
	b.Read -= returned
	b.framed = b.framed && i > 0
	return returned
}
