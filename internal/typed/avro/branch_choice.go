package avro

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
)

const chooseBranch = "name the branch with set_metadata, in avro.branch or avro.branch.FIELD"

// appendNotedBranch returns nil and no error if the notes leave the choice open.
func (e *encoder) appendNotedBranch(dst []byte, union *node, value fields.Value) ([]byte, error) {
	name, isBinding := e.notes[e.place.path^seedChosen]
	if !isBinding {
		if name = e.notes[e.place.path]; name == nil || e.place.item != 0 {
			name = e.notes[e.place.withValue(value.JSON)]
		}

		_, isBinding = e.notes[hashOf(seedTwin, name)]
	}

	index := union.findBranch(name)
	switch {
	case index < 0 && isBinding:
		return nil, fmt.Errorf("has the branch %.200q, which the union %s lacks (add it or an alias, or %s)", name, union.column.Native, chooseBranch)
	case index < 0:
		return nil, nil
	}

	dst, branch := appendCount(dst, index), union.branches[index]
	if isBinding || branch.kind == kindRecord && e.hasOnlyFieldsOf(branch, value.JSON) {
		return e.appendValue(dst, branch, value)
	}

	// A step may have turned the value into one of another branch.
	return e.tryExactly(dst, branch, value, max(e.fidelity, sameJSONKind)), nil
}

// findBranch returns -1 unless one branch has the name. As in Avro's resolution, namespaces may differ and aliases count.
func (n *node) findBranch(name []byte) int {
	if at := slices.IndexFunc(n.branches, func(branch *node) bool { return branch.branchName() == string(name) }); at >= 0 && name != nil {
		return at
	}

	isWanted := func(full string) bool {
		_, short := splitName(full)
		return short != "" && short == string(shortName(name))
	}

	matches := func(branch *node) bool { return isWanted(branch.name) || slices.ContainsFunc(branch.aliases, isWanted) }
	if at := slices.IndexFunc(n.branches, matches); !slices.ContainsFunc(n.branches[at+1:], matches) {
		return at
	}

	return -1 // such as v1.Order and v2.Order
}

func (e *encoder) hasOnlyFieldsOf(record *node, text []byte) bool {
	members, ok := jsontext.NewMembers(text)
	for ok && members.Next() {
		_, ok = record.indexes[string(e.reader.Unescape(members.Name))]
	}

	return ok
}

// tryExactly returns nil unless a branch holds the value without rounding.
func (e *encoder) tryExactly(dst []byte, branch *node, value fields.Value, wanted fidelity) []byte {
	if e.trialBytes -= len(value.JSON); e.trialBytes < 0 {
		return nil
	}

	required, wasQuiet, wasTolerant := e.fidelity, e.reader.IsQuiet, e.reader.IsTolerant
	e.fidelity, e.reader.IsQuiet, e.reader.IsTolerant = wanted, true, false
	out, err := e.appendValue(dst, branch, value)
	if e.fidelity, e.reader.IsQuiet, e.reader.IsTolerant = required, wasQuiet, wasTolerant; err != nil {
		return nil
	}

	return out
}

// checkGuess sets e.lostBranch if the message had another branch that fits as well. Then a step has moved the
// value away from its note. A number means the same in each branch.
func (e *encoder) checkGuess(dst []byte, union, guess *node, value fields.Value) {
	if len(e.notes) == 0 || e.lostBranch != nil || jsonKindOf(value.JSON) == jsonNumber {
		return
	}

	for _, rival := range union.branches {
		_, name := splitName(rival.branchName())
		isUsed := e.notes[hashOf(seedUsed, name)] != nil || e.notes[seedOverflow] != nil
		if rival != guess && isUsed && e.mayTake(rival, value) && e.tryExactly(dst, rival, value, e.fidelity) != nil {
			e.lostBranch = fmt.Errorf("field %s fits both %s and %s of a union, and its own branch is no longer known (keep the value in its place, or %s)",
				value.Name, guess.branchName(), rival.branchName(), chooseBranch)
		}
	}
}
