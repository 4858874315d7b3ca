package parquetread

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/internal/typed"
)

var errNullKey = errors.New("is null, but it is the key of a map")

// assembler makes records of the values and levels of columns.
//
// Its methods get the repetition level that the next entry of each column must have. They check all levels,
// so that a damaged column can't move its values into other records.
type assembler struct {
	memory     *budget
	maxBytes   int
	primitives []primitiveType // of variants

	current *column // for errors
	limit   int     // of the length of dst
	// problem refuses the record. The rest of its values are still taken, but not spelled.
	problem  error
	skipped  int64        // entries of lists since then
	metadata variantNames // of the variant that is being read

	jsonNulls []int // see typed.FileReader
}

func (a *assembler) appendRecord(dst []byte, root *node) ([]byte, error) {
	a.limit, a.problem, a.skipped, a.jsonNulls = len(dst)+a.maxBytes, nil, 0, a.jsonNulls[:0]
	out := a.appendStruct(dst, root, 0)
	if !a.hasRoom(out, 0) {
		return dst, &typed.RecordError{Err: a.problem}
	}

	return out, nil
}

// hasRoom reports whether the record is still good with some more bytes.
func (a *assembler) hasRoom(dst []byte, size int) bool {
	if len(dst)+size > a.limit {
		a.refuseSize()
	}

	return a.problem == nil
}

func (a *assembler) refuseSize() {
	if a.problem == nil {
		a.problem = fmt.Errorf("%w: the limit is %s (max_record_bytes)", ErrRecordTooLarge, wording.Size(int64(a.maxBytes)))
	}
}

func (a *assembler) refuse(err error) {
	if a.problem == nil {
		a.problem = cause.InField(a.current.path, fmt.Errorf("the field %q %w", a.current.path, err))
	}
}

func (a *assembler) peek(c *column) levels {
	a.current = c
	return c.peek()
}

func (a *assembler) appendValue(dst []byte, n *node, repetition int32) []byte {
	switch {
	case n.kind == nodeScalar:
		return a.appendScalar(dst, n, repetition)
	case a.takeNull(n, repetition):
		return append(dst, "null"...)
	case n.kind == nodeStruct:
		return a.appendStruct(dst, n, repetition)
	case n.kind == nodeList:
		return append(a.appendEntries(append(dst, '['), n, repetition), ']')
	case n.kind == nodeMap:
		return append(a.appendEntries(append(dst, '{'), n, repetition), '}')
	}

	dst, isPresent := a.appendVariant(dst, n.variant, repetition)
	if !isPresent {
		return append(dst, "null"...)
	}

	return dst
}

func (a *assembler) appendScalar(dst []byte, n *node, repetition int32) []byte {
	c := n.columns[0]
	if a.current = c; !c.takePresent() && !a.takeLevels(n, repetition) {
		return append(dst, "null"...)
	}

	if c.isSpelled {
		if text := c.dictionary.nextSpelled(); a.hasRoom(dst, len(text)) {
			return append(dst, text...)
		}

		return dst
	}

	return a.appendSpelled(dst, c.spell, c.values.next())
}

func (a *assembler) appendSpelled(dst []byte, spell speller, value []byte) []byte {
	// The JSON of a number may be shorter than its bytes.
	if !a.hasRoom(dst, max(0, len(value)-maxDecimalBytes)) {
		return dst
	}

	dst, err := spell(dst, value)
	if err != nil {
		a.refuse(err)
	}

	return dst
}

// takeLevels takes the levels of a scalar. Unless it is null, the caller must take the column's next value.
func (a *assembler) takeLevels(n *node, repetition int32) (isPresent bool) {
	c := n.columns[0]
	a.current = c

	found := c.take()
	if found == (levels{repetition, n.definition}) {
		return true
	}

	if !n.isOptional || found != (levels{repetition, n.definition - 1}) {
		failLevels(found)
	}

	return false
}

func (a *assembler) takeNull(n *node, repetition int32) bool {
	return n.isOptional && a.takeAbsent(n, levels{repetition, n.definition - 1})
}

// takeAbsent takes the entry that each column has for a null or an empty list, if that comes next.
func (a *assembler) takeAbsent(n *node, absent levels) bool {
	if a.peek(n.columns[0]).definition > absent.definition {
		return false
	}

	for _, c := range n.columns {
		a.current = c
		if found := c.take(); found != absent {
			failLevels(found)
		}

		if n.padding > 0 && c.highest.repetition >= n.padding {
			a.skipPadding(c, levels{n.padding, absent.definition})
		}
	}

	return true
}

// skipPadding skips the entries that DuckDB writes for the elements of a fixed-size array that is null.
func (a *assembler) skipPadding(c *column, padding levels) {
	for c.peek().repetition >= padding.repetition && c.peek().definition == padding.definition {
		a.skipEntry(c)
	}
}

func failLevels(found levels) {
	if found.definition == endOfChunk {
		failDamaged("a row group has fewer values than its records need")
	}

	failDamaged("the levels of a value don't fit the schema or the other columns")
}

func (a *assembler) appendStruct(dst []byte, n *node, repetition int32) []byte {
	start := len(dst)
	for i, field := range n.children {
		switch dst = append(dst, field.label...); field.kind {
		case nodeScalar:
			dst = a.appendScalar(dst, field, repetition) // saves a call for most values
		case nodeDocument:
			dst = a.appendDocument(dst, field, i)
		default:
			dst = a.appendValue(dst, field, repetition)
		}
	}

	return jsontext.CloseObject(dst, start)
}

func (a *assembler) appendDocument(dst []byte, n *node, index int) []byte {
	if a.takeNull(n, 0) {
		return append(dst, "null"...)
	}

	out := a.appendScalar(dst, n, 0)
	if string(out[len(dst):]) == "null" {
		a.jsonNulls = append(a.jsonNulls, index)
	}

	return out
}

// appendEntries appends the inside of a list or a map.
func (a *assembler) appendEntries(dst []byte, n *node, repetition int32) []byte {
	if a.takeAbsent(n, levels{repetition, n.entries.definition - 1}) {
		return dst
	}

	for {
		if n.kind == nodeMap {
			dst = append(a.appendKey(dst, n.children[0], repetition), ':')
		}

		dst = a.appendValue(dst, n.children[len(n.children)-1], repetition)
		if repetition = n.entries.repetition; !a.continues(n) {
			return dst
		}

		if !a.hasRoom(dst, 0) {
			a.skipEntries(n)
			return dst
		}

		dst = append(dst, ',')
	}
}

// continues reports whether a list or a map has another entry. It ends only if all its columns agree.
func (a *assembler) continues(n *node) bool {
	for _, c := range n.columns {
		if a.peek(c).repetition >= n.entries.repetition {
			return true
		}
	}

	return false
}

func (a *assembler) appendKey(dst []byte, key *node, repetition int32) []byte {
	if key.isOptional && a.peek(key.columns[0]).definition < key.definition {
		a.refuse(errNullKey)
	}

	start := len(dst)
	if dst = a.appendValue(dst, key, repetition); !a.hasRoom(dst, 0) || dst[start] == '"' {
		return dst
	}

	return slices.Delete(jsontext.AppendString(dst, dst[start:]), start, len(dst))
}

// skipEntries skips the rest of a list in a refused record.
func (a *assembler) skipEntries(n *node) {
	for _, c := range n.columns {
		for a.peek(c).repetition >= n.entries.repetition {
			a.skipEntry(c)
		}
	}
}

// skipEntry gives up when the skipped entries wouldn't fit into memory, since a few bytes can claim billions.
func (a *assembler) skipEntry(c *column) {
	const entryBytes = 16

	if a.skipped++; a.skipped > a.memory.limit/entryBytes {
		a.memory.refuse("a record of at least " + wording.Count(a.skipped, "value"))
	}

	c.skipEntry()
}
