package edit

import (
	"bytes"
	"errors"
	"math"
	"slices"
)

// gauge finds the size of a large result without building it. A long value that is copied into each element of a
// list, or a long name above many fields, can make gigabytes of a small record.
//
// Once a result is large, an operation leaves out the pieces that it repeats, and the gauge counts them.
// The operation still finds all its errors.
type gauge struct {
	from  int // the length of dst from which pieces are left out, or never
	limit int // more left out than this is never built

	hasGaps           bool
	leftOut, lineEnds int       // in bytes; oneLine will remove the line ends
	hollow            []*target // the fields that may lack their values
	isVoid            bool      // the operation has needed such a value
}

const never = math.MaxInt

// leavesOut counts a piece, unless it is to be appended to dst. g may be nil.
func (g *gauge) leavesOut(dst, piece []byte) bool {
	return g != nil && len(dst) >= g.from && g.count(piece)
}

func (g *gauge) count(piece []byte) bool {
	if g.from, g.hasGaps = 0, true; !g.isOver() {
		g.leftOut += len(piece)
		g.lineEnds += bytes.Count(piece, []byte{'\n'}) + bytes.Count(piece, []byte{'\r'})
	}

	return true
}

func (g *gauge) isOver() bool { return g.leftOut-g.lineEnds > g.limit }

var errOverLimit = errors.New("the result is larger than its limit")

// build applies an operation. It measures a large result first, and returns errOverLimit if that is certain to have more
// than limit bytes. Otherwise it allocates the result at once.
func (r *record) build(op operation, dst []byte, limit int) ([]byte, error) {
	r.gauge.from, r.gauge.limit = len(dst)+len(r.payload)+maxSpareBytes, limit

	out, err := op.apply(dst, r)
	if !r.gauge.hasGaps {
		return out, err
	}

	g := r.gauge
	r.gauge = gauge{from: never}

	switch {
	case err != nil && !g.isVoid:
		return out, err
	case g.isVoid:
	case g.isOver():
		return out, errOverLimit
	default:
		out = slices.Grow(out, g.leftOut+r.batch.Bytes()+r.batch.Len()) // with room for the rest of the batch
	}

	return op.apply(out[:len(dst)], r)
}

// noteTarget must follow each put. g may be nil.
func (g *gauge) noteTarget(to *target) {
	if g != nil && g.hasGaps {
		g.addHollow(to)
	}
}

func (g *gauge) addHollow(to *target) {
	g.isVoid = g.isVoid || slices.ContainsFunc(g.hollow, to.mayReach)
	g.hollow = append(g.hollow, to)
}

// mayReach reports whether writing t may read or replace the values of an earlier target.
func (t *target) mayReach(earlier *target) bool {
	if t.touches(earlier.text) || earlier.touches(t.text) {
		return true
	}

	for k := range min(len(t.nested), len(earlier.nested)) {
		if a, b := t.nested[k], earlier.nested[k]; a != b {
			return a.isAny || b.isAny || a.index >= 0 || b.index >= 0
		}
	}

	return true
}
