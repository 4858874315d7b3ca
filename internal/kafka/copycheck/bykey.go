package copycheck

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
)

// keyBytes is the memory for one key: its entry in a map that has just grown, and its place in the check of the order.
const keyBytes = 160

// keyTables gives the memory for keys to one partition at a time.
type keyTables struct {
	sync.Mutex
	maxKeys int
}

// keyState has the last record of a key on each side. An offset is -1 if the side has none.
type keyState struct {
	sourceOffset, targetOffset int64
	sourceSum                  uint64
	// bytesUpTo is the size of the source up to the end of its record.
	bytesUpTo int64
	targetSum uint64
	flags     keyFlags
}

type keyFlags uint8

const (
	// keyEqual means that the record at targetOffset is a copy of the source's last record, or of a newer one.
	keyEqual keyFlags = 1 << iota
	// keyBusy means that the source has got the key again during the check.
	keyBusy
	keyExpired
	keyless
	deletedInSource
	deletedInTarget
)

func (k keyState) is(flags keyFlags) bool { return k.flags&flags != 0 }

func (k *keyState) set(flag keyFlags, isSet bool) {
	if k.flags &^= flag; isSet {
		k.flags |= flag
	}
}

// keyGroup is the part of all keys whose hashes end with the same bits.
type keyGroup struct {
	bits   uint
	ending uint64
}

func (g keyGroup) has(key uint64) bool { return (key>>1)&(1<<g.bits-1) == g.ending } // the lowest bit is always set

// keyPass compares the last record of each key of a group, which is all that compaction must keep.
type keyPass struct {
	*partition
	group keyGroup
	// others has the groups that were split off, because their keys didn't fit.
	others []keyGroup
	keys   map[uint64]keyState

	last        Record // of the source
	sourceBytes int64
	// hasCaughtUp means that the target has the last record, at the offset lastCopy.
	hasCaughtUp bool
	lastCopy    int64
}

// keyTally sums up the passes of a partition.
type keyTally struct {
	equal, busy, older, lacking, foreign int64
	groups                               int
	// first is the difference with the lowest offset.
	first *Finding
}

func (t *keyTally) differs(finding Finding) {
	rank := func(f Finding) (isBehind bool, offset int64) {
		return f.Kind == KindBehind, *cmp.Or(f.SourceOffset, f.TargetOffset)
	}

	isBehind, offset := rank(finding)
	if t.first != nil {
		if wasBehind, lowest := rank(*t.first); isBehind && !wasBehind || isBehind == wasBehind && offset >= lowest {
			return
		}
	}

	t.first = &finding
}

func (p *partition) compareByKey(ctx context.Context) {
	p.tables.Lock()
	defer p.tables.Unlock()

	var tally keyTally
	var sourceBytes int64
	keys := map[uint64]keyState{}
	for groups := []keyGroup{{}}; len(groups) > 0 && p.err() == nil; tally.groups++ {
		clear(keys)
		pass := keyPass{partition: p, group: groups[0], keys: keys}
		pass.read(ctx)
		pass.judge(&tally)
		groups, sourceBytes = append(groups[1:], pass.others...), pass.sourceBytes
	}

	// Only a target that has compacted for the same reason as the source may lack a replaced record.
	if tally.first == nil && !p.hasCompactedCopy() {
		if lacking := p.findLacking(ctx, sourceBytes); lacking != nil && !p.hasCompactedCopy() {
			tally.first = new(p.missing(*lacking))
		}
	}

	if p.records = tally.equal; tally.first != nil {
		p.add(*tally.first)
	} else {
		p.noteHeads(tally.older, tally.lacking)
	}

	p.noteForeign(tally.foreign)
	p.noteCompaction(tally.busy, tally.groups)
}

// findLacking returns the first record of the source that doesn't follow its predecessors in the target, or nil.
func (p *partition) findLacking(ctx context.Context, sourceBytes int64) (lacking *Record) {
	copies, isInHead := p.target.open(p.target.start), true
	defer copies.close()

	p.source.each(ctx, p.source.start, func(original Record) {
		sourceBytes -= int64(original.StoredBytes)
		isInHead = isInHead && (p.mayHaveExpired(original) || p.deletesBySize() && p.isBeyondSize(sourceBytes))
		for !isInHead && lacking == nil {
			if copied, ok := copies.next(ctx); !ok {
				lacking = new(original)
			} else if copied.Content == original.Content {
				return
			}
		}
	})

	return lacking
}

// stateOf returns false if the key belongs to another pass. A record without a key has no successor, so it stands for itself.
func (k *keyPass) stateOf(record Record) (key uint64, state keyState, ok bool) {
	if key = record.Key; key == null {
		key, state.flags = record.sum()|1, keyless
	}

	if !k.group.has(key) {
		return key, state, false
	}

	if known, ok := k.keys[key]; ok {
		return key, known, true
	}

	for len(k.keys) >= k.tables.maxKeys {
		k.others = append(k.others, keyGroup{k.group.bits + 1, k.group.ending | 1<<k.group.bits})
		k.group.bits++
		maps.DeleteFunc(k.keys, func(key uint64, _ keyState) bool { return !k.group.has(key) })
	}

	state.sourceOffset, state.targetOffset = -1, -1
	return key, state, k.group.has(key)
}

// read takes the source within its bounds, then the target, and then the rest of the source. So it meets the original
// of each copy, or a successor for which compaction has removed it.
func (k *keyPass) read(ctx context.Context) {
	originals, copies := k.source.open(k.source.start), k.target.open(k.target.start)
	defer originals.close()
	defer copies.close()

	k.last.Offset = -1
	for record, ok := originals.nextInBounds(ctx); ok; record, ok = originals.nextInBounds(ctx) {
		k.last, k.sourceBytes = record, k.sourceBytes+int64(record.StoredBytes)
		if key, state, ok := k.stateOf(record); ok {
			state.sourceOffset, state.sourceSum, state.bytesUpTo = record.Offset, record.sum(), k.sourceBytes
			state.set(deletedInSource, record.Value == null && record.Key != null)
			state.set(keyExpired, k.mayHaveExpired(record))
			k.keys[key] = state
		}
	}

	k.hasCaughtUp = k.last.Offset < 0
	for copies.hasMoreInBounds(ctx) || !k.hasCaughtUp && (len(copies.peek(ctx, 1)) > 0 || k.awaitCopies(ctx, copies)) {
		record, _ := copies.next(ctx)
		if !k.hasCaughtUp && record.Content == k.last.Content {
			k.hasCaughtUp, k.lastCopy = true, record.Offset
		}

		k.addCopy(record)
	}

	// Compaction may have removed a copy for the sake of a later one.
	copies.resume()
	for record, ok := copies.next(ctx); ok; record, ok = copies.next(ctx) {
		k.addCopy(record)
	}

	originals.resume()
	for record, ok := originals.next(ctx); ok; record, ok = originals.next(ctx) {
		if key, state, ok := k.stateOf(record); ok {
			state.set(keyEqual, state.is(keyEqual) || state.targetOffset >= 0 && state.targetSum == record.sum())
			state.set(keyBusy, true)
			k.keys[key] = state
		}
	}
}

func (k *keyPass) addCopy(record Record) {
	key, state, ok := k.stateOf(record)
	if !ok {
		return
	}

	isCopy := state.sourceOffset >= 0 && state.sourceSum == record.sum()
	if isCopy && !state.is(keyEqual) {
		k.noteProgress(record)
	}

	if k.options.HasMoved && state.is(keyEqual) && !isCopy {
		return // another producer has written the key after its copy
	}

	state.targetOffset, state.targetSum = record.Offset, record.sum()
	state.set(keyEqual, isCopy)
	state.set(deletedInTarget, record.Value == null && record.Key != null)
	k.keys[key] = state
}

// offsetPair has the places of a record and its copy.
type offsetPair struct{ source, target int64 }

// checkOrder returns the first record that both sides have, and how far the route has come on each side.
func (k *keyPass) checkOrder(tally *keyTally) (first, reached offsetPair) {
	var pairs []offsetPair
	if reached = (offsetPair{-1, -1}); k.hasCaughtUp {
		reached = offsetPair{k.last.Offset, k.lastCopy}
	}

	for _, state := range k.keys {
		if state.is(keyEqual) {
			reached = offsetPair{max(reached.source, state.sourceOffset), max(reached.target, state.targetOffset)}
		}

		if state.is(keyEqual) && !state.is(keyBusy) {
			pairs = append(pairs, offsetPair{state.sourceOffset, state.targetOffset})
		}
	}

	if len(pairs) == 0 {
		return offsetPair{k.source.end, k.target.end}, reached
	}

	slices.SortFunc(pairs, func(a, b offsetPair) int { return cmp.Compare(a.source, b.source) })
	for i := 1; i < len(pairs); i++ {
		if pairs[i].target < pairs[i-1].target {
			tally.differs(k.misordered(Record{Offset: pairs[i-1].source}, Record{Offset: pairs[i].target}))
			break
		}
	}

	return pairs[0], reached
}

func (k *keyPass) judge(tally *keyTally) {
	first, reached := k.checkOrder(tally)
	for _, state := range k.keys {
		original, copied := Record{Offset: state.sourceOffset}, Record{Offset: state.targetOffset}
		inSource := state.sourceOffset >= 0 && !state.is(deletedInSource)
		inTarget := state.targetOffset >= 0 && !state.is(deletedInTarget)
		mayBeDeleted := k.target.start > 0 && state.sourceOffset < first.source && (state.is(keyExpired) || k.isBeyondSize(k.sourceBytes-state.bytesUpTo))
		// Before the last copy, a record of another producer looks like an outdated copy.
		isAfterCopies := k.options.HasMoved && state.targetOffset > reached.target

		switch {
		case state.is(keyEqual):
			tally.equal++
		case !inSource && !inTarget, state.is(keyless) && (k.mayCompact || !inSource): // compaction removes records without a key
		case state.sourceOffset < 0 && state.is(keyBusy), state.is(keyBusy) && state.sourceOffset <= reached.source:
			tally.busy++
		case state.sourceOffset < 0 && isAfterCopies:
			tally.foreign++
		case state.sourceOffset < 0 && state.targetOffset < first.target && tally.older < k.source.start:
			tally.older++
		case state.sourceOffset < 0:
			tally.differs(k.undeleted(copied))
		case state.targetOffset < 0 && mayBeDeleted:
			tally.lacking++
		case isAfterCopies && k.hasCompactedCopy() && state.sourceOffset <= reached.source:
			tally.busy++ // another producer has replaced the copy
		case state.sourceOffset > reached.source:
			tally.differs(k.behind(original))
		case state.targetOffset < 0:
			tally.differs(k.missing(original))
		default:
			tally.differs(k.outdated(original, copied))
		}
	}
}
