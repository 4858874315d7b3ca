package message

import "bytes"

// Rewrite replaces the payload of every message. It calls next once per message, in
// order. next appends the new payload of message i to dst; it may still read message i
// and later ones from the batch.
//
// Rewrite builds the new arena in spare and returns the old arena, to be used as spare
// for the next batch. So no batch holds both the old and the new payloads. Keys and
// metadata are copied. If spare is nil and the batch is from a pool, its budget lends the memory, and Rewrite returns
// nil. A middleware then keeps nothing between batches. The batch is framed afterwards if no payload contains a newline.
//
// A row keeps the columns whose values stay the same.
func (b *Batch) Rewrite(spare []byte, next func(dst []byte, i int) []byte) (old []byte) {
	if !b.HasRows() {
		return b.RewriteDescribed(spare, next)
	}

	return b.RewriteDescribed(spare, func(dst []byte, i int) []byte {
		start := len(dst)
		dst = next(dst, i)
		b.DescribeEdit(i, b.Payload(i), dst[start:])
		return dst
	})
}

// RewriteDescribed is Rewrite for a middleware that knows where each column goes, and calls SetTable
// or DescribeEdit.
func (b *Batch) RewriteDescribed(spare []byte, next func(dst []byte, i int) []byte) (old []byte) {
	dst, isLent := spare[:0], spare == nil && b.pool.budget != nil
	if isLent && b.replaced != nil {
		dst = b.replaced[:0]
	} else if isLent {
		dst = Grow[byte](b.pool.budget, nil, max(b.pool.size, len(b.Arena)))
	} else if dst == nil {
		dst = make([]byte, 0, cap(b.Arena))
	}

	for i := range b.msgs {
		off := len(dst)
		dst = next(dst, i)
		msg := &b.msgs[i]
		msg.payloadOff, msg.payloadLen = uint32(off), uint32(len(dst)-off)
		dst = append(dst, '\n')
	}

	b.framed = len(b.msgs) > 0 && bytes.Count(dst, []byte{'\n'}) == len(b.msgs)
	for i := range b.msgs {
		msg := &b.msgs[i]
		if msg.keyLen != noKey {
			off := len(dst)
			dst = append(dst, b.Arena[msg.keyOff:msg.keyOff+msg.keyLen]...)
			msg.keyOff = uint32(off)
		}

		for p := msg.metaOff; p < msg.metaOff+msg.metaLen; p++ {
			pair := &b.pairs[p]
			off := len(dst)
			dst = append(dst, b.Arena[pair.keyOff:pair.keyOff+pair.keyLen]...)
			dst = append(dst, b.Arena[pair.valueOff:pair.valueOff+pair.valueLen]...)
			pair.keyOff, pair.valueOff = uint32(off), uint32(off)+pair.keyLen
		}
	}

	if old, b.Arena = b.Arena, dst; isLent {
		b.keepReplaced(old)
		return nil
	}

	return old[:0]
}

// keepReplaced keeps an arena for the next Rewrite, unless it is too large to be reused. It can't become a spare
// before Release, since the middleware's errors may still point into it.
func (b *Batch) keepReplaced(old []byte) {
	if b.replaced = nil; cap(old) <= maxArenaFactor*b.pool.size {
		b.replaced = old
	}
}
