package avro

import (
	"bytes"
	"slices"
	"strconv"
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// The first unions outside of arrays and maps get metadata of their own. The others share one list, with lines
// of a hash and a name. Dead letters store that list, so the hashes must never change.
const (
	maxNamedNotes = 64
	maxNamedPath  = 256
	maxListBytes  = 4 << 20
	listSuffix    = "es"
)

// The seeds of the hashes by which notes are found.
const (
	seedPath     uint64 = iota << 32 // the branch of a field
	seedChosen                       // the same, as the route has set it
	seedTwin                         // this name has the same fields as another record of its union
	seedUsed                         // this name, without its namespace, occurs in the message
	seedOverflow                     // the list is incomplete
)

// hashOf continues a hash in the way of FNV-1a.
func hashOf[T string | []byte](hash uint64, text T) uint64 {
	for i := range len(text) {
		hash = (hash ^ uint64(text[i])) * 1099511628211
	}

	return hash
}

func noteName(isKey bool) string {
	if isKey {
		return "avro.key_branch"
	}

	return "avro.branch"
}

// valuePlace has the hashes of a value's path, such as ".order.event", and of its indexes and keys in arrays and
// maps. Outside of these, item is 0.
type valuePlace struct{ path, item uint64 }

func (p valuePlace) inField(name string) valuePlace {
	return valuePlace{hashOf(hashOf(p.path, "."), name), p.item}
}

func (p valuePlace) inItem(index int, key []byte) valuePlace {
	return valuePlace{p.path, hashOf(hashOf(p.item, "[")+uint64(index), key)}
}

// withValue is the hash for the list. It includes the value, since a step may have moved the items of an array.
func (p valuePlace) withValue(text []byte) uint64 { return hashOf(p.path^hashOf(p.item, "]"), text) }

// shapeOf is equal for records with the same field names and kinds of JSON, in any order.
func shapeOf(record *node) (shape uint64) {
	for _, f := range record.fields {
		shape += xxh3.HashStringSeed(f.name, uint64(f.node.withoutNull().jsonKinds()))
	}

	return shape
}

// findAlikeBranches sets the plans that note a branch, where another branch has the same kind of JSON.
func (n *node) findAlikeBranches() {
	if len(n.candidates) < 2 {
		return
	}

	kinds, shapes := map[jsonKind]int{}, map[uint64]int{}
	for _, branch := range n.branches {
		if kinds[branch.jsonKinds()]++; branch.kind == kindRecord {
			shapes[branch.shape]++
		}
	}

	n.notedBranches = slices.Clone(n.branches)
	for _, i := range n.candidates {
		branch := n.branches[i]
		plan := &node{kind: kindNoted, element: branch, name: branch.branchName(), hasTwin: branch.kind == kindRecord && shapes[branch.shape] > 1}

		if own := branch.jsonKinds(); kinds[own] > 1 || kinds[jsonAny] > 0 {
			n.notedBranches[i] = plan
		} else if own&jsonString != 0 && kinds[jsonString] > 0 && kinds[jsonString|jsonNumber] > 0 {
			n.notedBranches[i], plan.onlyNonFinite = plan, true
		}
	}
}

// branchNotes collects the branches of the record that is being decoded.
type branchNotes struct {
	place valuePlace
	path  []byte

	named     []namedNote
	paths     []byte // of named
	list      []byte
	scratch   []byte
	twin      string // the last one that was noted
	hasWarned bool
}

type namedNote struct {
	path []byte
	plan *node
}

func (b *branchNotes) reset() {
	b.place, b.path, b.named, b.paths, b.list = valuePlace{}, b.path[:0], b.named[:0], b.paths[:0], b.list[:0]
}

// appendNotedField is appendValue for a field, in a decoder with notes.
func (d *decoder) appendNotedField(dst []byte, n *node, name string) []byte {
	notes, outer, length := d.notes, d.notes.place, len(d.notes.path)
	notes.place, notes.path = outer.inField(name), append(append(notes.path, '.'), name...)
	dst = d.appendValue(dst, n)
	notes.place, notes.path = outer, notes.path[:length]

	return dst
}

// appendItem is appendValue for an item of an array or a map.
func (d *decoder) appendItem(dst []byte, n *node, index int, key []byte) []byte {
	if d.notes == nil {
		return d.appendValue(dst, n)
	}

	outer := d.notes.place
	d.notes.place = outer.inItem(index, key)
	dst = d.appendValue(dst, n)
	d.notes.place = outer

	return dst
}

func (b *branchNotes) add(plan *node, text []byte) {
	switch start := len(b.paths); {
	case plan.onlyNonFinite && string(text) != `"NaN"` && !bytes.HasSuffix(text, []byte(`Infinity"`)):
		return
	case b.place.item == 0 && (len(b.path) == 0 || len(b.named) < maxNamedNotes && len(b.path) <= maxNamedPath):
		b.paths = append(b.paths, b.path...)
		b.named = append(b.named, namedNote{b.paths[start:], plan})
	default:
		b.addLine(b.place.withValue(text), plan.name)
	}

	if plan.hasTwin {
		b.twin = plan.name
		b.addLine(hashOf(seedTwin, plan.name), plan.name)
	}
}

func (b *branchNotes) addLine(hash uint64, name string) {
	if len(b.list) < maxListBytes {
		b.list = append(append(append(strconv.AppendUint(b.list, hash, 16), ' '), name...), '\n')
	}
}

// writeTo turns the notes into metadata. b may be nil.
func (b *branchNotes) writeTo(to typed.Branches) {
	if b == nil {
		return
	}

	put := func(suffix, value []byte) string {
		b.scratch = append(append(append(b.scratch[:0], route.SourcePrefix...), noteName(to.IsKey)...), suffix...)
		name := unsafe.String(&b.scratch[0], len(b.scratch))
		to.Batch.PutMeta(to.Index, name, value)

		return name
	}

	for _, note := range b.named {
		b.path = append(b.path[:0], note.plan.name...)
		if name := put(note.path, b.path); note.plan.hasTwin && !b.hasWarned {
			b.warn(to, " (for others, copy ${metadata:"+name+"} into a field with the step set)")
		}
	}

	if len(b.list) > 0 {
		put([]byte(listSuffix), b.list)
	}

	if b.twin != "" && !b.hasWarned {
		b.warn(to, "")
	}
}

func (b *branchNotes) warn(to typed.Branches, hint string) {
	if b.hasWarned = true; to.Log != nil {
		to.Log.Warn("records of an Avro union have the same fields, so only an output with that union tells them apart"+hint, logging.Surprise, "record", b.twin)
	}
}

// NoteBranches serves typed.Branches.
func (c *messageCodec) NoteBranches(to typed.Branches) { c.decoder.notes.writeTo(to) }

// NoteBranches serves typed.Branches.
func (r *fileReader) NoteBranches(to typed.Branches) { r.decoder.notes.writeTo(to) }

// UseBranches serves typed.Branches.
func (c *messageCodec) UseBranches(from typed.Branches) { c.encoder.readNotes(c.schema, from) }

// readNotes fills e.notes, whose names point into the batch.
func (e *encoder) readNotes(schema *Schema, from typed.Branches) {
	if !schema.hasChoices {
		return
	}

	if clear(e.notes); e.notes == nil {
		e.notes = map[uint64][]byte{}
	}

	add := func(hash uint64, name []byte) {
		e.notes[hash], e.notes[hashOf(seedUsed, shortName(name))] = name, name
	}

	// A topic may have a schema for each event, and the output a union of them.
	if table := from.Batch.Row(from.Index).Table; table != nil && table.System == message.SystemAvro && !from.IsKey && schema.root.kind == kindUnion {
		e.tableName = append(e.tableName[:0], table.Name...)
		add(seedPath, e.tableName)
	}

	for j := range from.Batch.MetaLen(from.Index) {
		key, value := from.Batch.MetaAt(from.Index, j)
		key, isDecoded := bytes.CutPrefix(key, []byte(route.SourcePrefix))

		switch path, ok := bytes.CutPrefix(key, []byte(noteName(from.IsKey))); {
		case !ok, len(value) == 0 && !isDecoded:
		case !isDecoded:
			e.notes[hashOf(seedPath, path)^seedChosen] = value
		case string(path) != listSuffix:
			add(hashOf(seedPath, path), value)
		default:
			if len(value) >= maxListBytes {
				e.notes[seedOverflow] = value
			}

			for line := range bytes.Lines(value) {
				digits, name, _ := bytes.Cut(line[:len(line)-1], []byte(" "))
				hash, _ := strconv.ParseUint(string(digits), 16, 64) // addLine has written it
				add(hash, name)
			}
		}
	}
}

func shortName(full []byte) []byte { return full[bytes.LastIndexByte(full, '.')+1:] }
