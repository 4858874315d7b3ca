package replica

import (
	"bytes"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/cascade"
	"github.com/mqbridge/mqb/message"
)

// destination is a published table or a staging table. From is the version of the rows that it gets.
type destination struct {
	db.Placement
	table     *followed
	isStaging bool
	// isTouched means that the open transaction has written to it.
	isTouched bool
	// set is the index of its Set in the collapser, if pass is the collapser's.
	set, pass int
	// incomplete has the values of the keys whose rows must be fetched.
	incomplete [][]byte
	// cascaded is nil unless the log lacks cascades that can reach it.
	cascaded *cascade.Table

	traced
	ruled
}

// write is a change for one destination. Only moves and tables without a key have both rows.
type write struct {
	to       *destination
	op       message.Op
	old, new db.Row
}

// outcome is what is left of all writes of one key, or one row of a table without a key.
type outcome struct {
	row db.Row
	set int32
	// earlier is 1 + the index of the previous outcome with the same hash.
	earlier int32
	// op is OpRead if nothing is left.
	op message.Op
}

// collapser turns writes into one Set for each destination. It allocates nothing once its buffers have grown.
type collapser struct {
	pass     int
	sets     []*db.Set // with spare ones after used
	used     int
	truncate []int // for each set, the number of outcomes before its last truncate
	outcomes []outcome
	byHash   map[uint64]int32 // 1 + the index of the last outcome
}

// collapse takes writes that aren't moves. The result is valid until the next call.
func (c *collapser) collapse(writes []write) []*db.Set {
	if c.byHash == nil || len(c.byHash) > 16*len(writes)+1024 { // clearing a large map takes long
		c.byHash = map[uint64]int32{}
	}

	clear(c.byHash)
	c.pass, c.used, c.outcomes, c.truncate = c.pass+1, 0, c.outcomes[:0], c.truncate[:0]
	for i := range writes {
		switch w := &writes[i]; {
		case w.op == message.OpTruncate:
			set := c.setOf(w.to)
			c.sets[set].Truncate, c.truncate[set] = true, len(c.outcomes)
		case len(w.to.From.Key) == 0:
			c.addWithoutKey(w)
		default:
			c.add(w)
		}
	}

	for i, left := range c.outcomes {
		set := c.sets[left.set]
		switch {
		case i < c.truncate[left.set] || left.op == message.OpRead:
		case left.op == message.OpDelete:
			set.Deletes = append(set.Deletes, left.row)
		case left.op == message.OpInsert:
			set.Inserts = append(set.Inserts, left.row)
		case slices.ContainsFunc(left.row, db.IsUnchanged):
			set.Patches = append(set.Patches, left.row)
		default:
			set.Updates = append(set.Updates, left.row)
		}
	}

	return c.sets[:c.used]
}

func (c *collapser) setOf(to *destination) int {
	if to.pass == c.pass {
		return to.set
	}

	if c.used == len(c.sets) {
		c.sets = append(c.sets, &db.Set{})
	}

	set := c.sets[c.used]
	*set = db.Set{Placement: to.Placement, Deletes: reuse(set.Deletes), Patches: reuse(set.Patches), Updates: reuse(set.Updates), Inserts: reuse(set.Inserts)}
	to.set, to.pass, c.used, c.truncate = c.used, c.pass, c.used+1, append(c.truncate, 0)
	return to.set
}

// reuse empties a list. It gives up one that is mostly unused, since each of many tables may once have had a large one.
func reuse(rows []db.Row) []db.Row {
	if cap(rows) > 4*len(rows)+64 {
		return nil
	}

	return rows[:0]
}

// find returns the last outcome of a set whose row is equal in the columns of a key, or in all without one.
// An outcome without an op doesn't count.
func (c *collapser) find(set int, key []int, row db.Row) (found *outcome, hash uint64) {
	hash = uint64(set)
	if len(key) == 0 {
		for _, value := range row {
			hash = xxh3.HashSeed(value, hash)
		}
	}

	for _, column := range key {
		hash = xxh3.HashSeed(row[column], hash)
	}

	for at := c.byHash[hash]; int(at) > c.truncate[set]; at = c.outcomes[at-1].earlier {
		if found = &c.outcomes[at-1]; int(found.set) == set && found.op != message.OpRead && isSameRow(key, found.row, row) {
			return found, hash
		}
	}

	return nil, hash
}

func isSameRow(key []int, a, b db.Row) bool {
	if len(key) == 0 {
		return slices.EqualFunc(a, b, func(x, y []byte) bool { return (x == nil) == (y == nil) && bytes.Equal(x, y) })
	}

	for _, column := range key {
		if !bytes.Equal(a[column], b[column]) {
			return false
		}
	}

	return true
}

func (c *collapser) push(set int, hash uint64, op message.Op, row db.Row) {
	c.outcomes = append(c.outcomes, outcome{row: row, set: int32(set), earlier: c.byHash[hash], op: op})
	c.byHash[hash] = int32(len(c.outcomes))
}

func (c *collapser) add(w *write) {
	row, set := w.new, c.setOf(w.to)
	if w.op == message.OpDelete {
		row = w.old
	}

	last, hash := c.find(set, w.to.From.Key, row)
	switch {
	case last == nil:
		c.push(set, hash, w.op, row)
	case w.op == message.OpDelete:
		last.op, last.row = w.op, row
	case last.op == message.OpDelete:
		if !slices.ContainsFunc(row, db.IsUnchanged) {
			last.op, last.row = message.OpUpdate, row
		} else {
			w.to.lostPatch = true
		}
	default:
		for i, value := range row {
			if db.IsUnchanged(value) {
				row[i] = last.row[i]
			}
		}

		last.row = row
	}
}

// addWithoutKey lets a delete cancel an earlier insert of an equal row, since a Set deletes first.
func (c *collapser) addWithoutKey(w *write) {
	set := c.setOf(w.to)
	if w.op != message.OpInsert {
		if inserted, hash := c.find(set, nil, w.old); inserted == nil {
			c.outcomes = append(c.outcomes, outcome{row: w.old, set: int32(set), op: message.OpDelete})
		} else if inserted.op = message.OpRead; inserted == &c.outcomes[c.byHash[hash]-1] {
			c.byHash[hash] = inserted.earlier // many equal rows must not make the search long
		}
	}

	if w.op != message.OpDelete {
		_, hash := c.find(set, nil, w.new)
		c.push(set, hash, message.OpInsert, w.new)
	}
}
