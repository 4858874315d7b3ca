package avro

import (
	"bytes"
	"errors"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// fidelity says how well a branch keeps a value. A union takes the first branch of the highest fidelity.
type fidelity int8

const (
	anyConversion fidelity = iota // "5" may become 5
	sameJSONKind                  // 5 may become 5.0, and missing fields get defaults
	sameText                      // decoding gives the same JSON
)

// Nested unions of similar records can need exponentially many trials. So the refused trials of a payload
// may read it maxTrials times, and minTrialBytes more.
const (
	maxTrials     = 256
	minTrialBytes = 4 << 20
)

var errAmbiguous = errors.New("choosing the branches of nested unions takes too many trials (give their records different field names)")

// branchRank orders branches that keep a value equally well. Many words are valid base64, and a float
// prints 0.1 but holds fewer of its digits.
func branchRank(n *node) int {
	switch {
	case n.column.Type == message.TypeText, n.kind == kindMap:
		return 1
	case n.kind == kindDouble:
		return 2
	case n.kind == kindFloat, n.kind == kindFixed:
		return 3
	case n.kind == kindBytes, n.kind == kindJSON:
		return 4
	}

	return 0
}

func (e *encoder) appendUnion(dst []byte, union *node, value fields.Value) (out []byte, err error) {
	switch only := union.withoutNull(); {
	case value.IsNull() && union.nullBranch >= 0 && !(value.IsJSONNull && only.kind == kindJSON):
		err = fields.ErrNull
	case only != union:
		out, err = e.appendValue(appendCount(dst, union.candidates[0]), only, value)
	default:
		out, err = e.appendBestBranch(dst, union, value)
	}

	if err != nil && union.nullBranch >= 0 && fields.IsNull(err) {
		return appendCount(dst, union.nullBranch), nil
	}

	return out, err
}

func (e *encoder) appendBestBranch(dst []byte, union *node, value fields.Value) ([]byte, error) {
	// A decoded union has a JSON column. Its strings are texts, not JSON to be kept with its quotes.
	if from := value.From; from != nil && from.Type == message.TypeJSON && from.Nested == nil && from.Spelling == message.SpellingPlain {
		value.From = nil
	}

	if len(e.notes) > 0 {
		if out, err := e.appendNotedBranch(dst, union, value); out != nil || err != nil {
			return out, err
		}
	}

	// A branch that holds the value exactly wins over one that rounds it.
	required, wasQuiet, wasTolerant := e.fidelity, e.reader.IsQuiet, e.reader.IsTolerant
	e.reader.IsQuiet, e.reader.IsTolerant = true, false
	out := e.tryBranches(dst, union, value, required)
	if e.reader.IsTolerant = wasTolerant; out == nil && wasTolerant {
		out = e.tryBranches(dst, union, value, required)
	}

	e.fidelity, e.reader.IsQuiet = required, wasQuiet
	if out != nil {
		return out, nil
	}

	if !wasQuiet {
		if closest := closestBranch(union, value.JSON); closest != nil {
			if _, err := e.appendValue(dst, closest, value); err != nil {
				return nil, err
			}
		}
	}

	return nil, e.reader.Unfit(value, union.column.Native)
}

// tryBranches returns nil if no branch takes the value.
func (e *encoder) tryBranches(dst []byte, union *node, value fields.Value, required fidelity) []byte {
	// The input's type counts more than its spelling.
	for _, index := range union.candidates {
		if branch := union.branches[index]; value.From != nil && branch.isScalar() && branch.column.Type == value.From.Type {
			if out, err := e.appendScalar(appendCount(dst, index), branch, value); err == nil {
				return out
			}
		}
	}

	rounded := e.reader.Rounded().Len()
	for e.fidelity = sameText; e.fidelity >= required; e.fidelity-- {
		for _, index := range union.candidates {
			branch := union.branches[index]
			if e.trialBytes < 0 || !e.mayTake(branch, value) {
				continue
			}

			if out, err := e.appendValue(appendCount(dst, index), branch, value); err == nil {
				e.checkGuess(out, union, branch, value)
				return out
			}

			e.reader.Rounded().Truncate(rounded)
			e.trialBytes -= len(value.JSON)
		}
	}

	return nil
}

// mayTake excludes branches by the kind of JSON. An object with a bad field must not end as a string.
func (e *encoder) mayTake(branch *node, value fields.Value) bool {
	given := jsonKindOf(value.JSON)
	if given&branch.jsonKinds() != 0 {
		return true
	}

	return e.fidelity == anyConversion && (given&(jsonObject|jsonArray) == 0 || value.From != nil && value.From.Spelling == message.SpellingExtendedJSON)
}

// closestBranch returns the nested branch whose error explains best why a value is refused, or nil.
func closestBranch(union *node, text []byte) (closest *node) {
	mostNames := -1
	for _, branch := range union.branches {
		if branch.isScalar() || branch.jsonKinds() != jsonKindOf(text) {
			continue
		}

		names := 0
		for members, _ := jsontext.NewMembers(text); members.Next(); {
			if _, ok := branch.indexes[string(members.Name)]; ok {
				names++
			}
		}

		if names > mostNames {
			closest, mostNames = branch, names
		}
	}

	return closest
}

// appendFaithfully appends a scalar if it reads back with the present fidelity.
func (e *encoder) appendFaithfully(dst []byte, n *node, value fields.Value) ([]byte, error) {
	if !e.mayTake(n, value) {
		return nil, fields.ErrRefused
	}

	out, err := e.appendScalar(dst, n, value)
	if err != nil || n.column.Type == message.TypeText {
		return out, err
	}

	if e.scratch, _, err = e.decoder.decode(e.scratch[:0], out[len(dst):], n, maxMessageBytes); err != nil {
		return nil, err
	}

	size := len(e.scratch)
	e.scratch = jsontext.AppendCompact(e.scratch, value.JSON)
	decoded, given := e.scratch[:size], e.scratch[size:]
	if jsonKindOf(decoded) != jsonKindOf(given) || e.fidelity == sameText && !bytes.Equal(decoded, given) {
		return nil, fields.ErrRefused
	}

	return out, nil
}

// jsonKind is a set of kinds of JSON values.
type jsonKind uint8

const (
	jsonNull jsonKind = 1 << iota
	jsonBoolean
	jsonNumber
	jsonString
	jsonArray
	jsonObject

	jsonAny = ^jsonKind(0)
)

func jsonKindOf(text []byte) jsonKind {
	switch text[0] {
	case 'n':
		return jsonNull
	case 't', 'f':
		return jsonBoolean
	case '"':
		return jsonString
	case '[':
		return jsonArray
	case '{':
		return jsonObject
	}

	return jsonNumber
}

// jsonKinds returns what values of a type are decoded to.
func (n *node) jsonKinds() jsonKind {
	switch n.kind {
	case kindNull:
		return jsonNull
	case kindBoolean:
		return jsonBoolean
	case kindInt, kindLong:
		return jsonNumber
	case kindFloat, kindDouble:
		return jsonNumber | jsonString // "NaN"
	case kindArray:
		return jsonArray
	case kindMap, kindRecord:
		return jsonObject
	case kindJSON:
		return jsonAny
	}

	return jsonString
}
