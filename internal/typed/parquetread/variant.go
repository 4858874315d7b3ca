package parquetread

import (
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// variantParts are the fields that store a VARIANT, which is a JSON value with more types. A writer may
// "shred" any part of it into ordinary columns, and keeps the rest in a binary encoding. Each part may be nil.
type variantParts struct {
	metadata *node // the names of all members; only at the top
	encoded  *node
	shredded *node // a scalar, or a list or struct of further variants
}

// makeVariant turns the node of a struct into that of a variant, or returns false.
func makeVariant(n *node) bool {
	if n.kind != nodeStruct {
		return false
	}

	parts := &variantParts{}
	for _, field := range n.children {
		isBinary := field.kind == nodeScalar && field.columns[0].physical == format.ByteArray

		switch name := field.description.Name; {
		case name == "metadata" && isBinary:
			parts.metadata = field
		case name == "value" && isBinary:
			parts.encoded = field
		case name == "typed_value" && field.kind != nodeMap:
			parts.shredded = field
		default:
			return false
		}

		for _, inner := range field.children {
			if !makeVariant(inner) || inner.variant.metadata != nil {
				return false
			}
		}
	}

	n.kind, n.variant, n.description = nodeVariant, parts, message.Column{Type: message.TypeJSON, Native: "VARIANT"}

	return true
}

// appendVariant appends nothing for a missing value, such as a member that an object doesn't have.
func (a *assembler) appendVariant(dst []byte, parts *variantParts, repetition int32) (_ []byte, isPresent bool) {
	if parts.metadata != nil {
		metadata, _ := a.takeBytes(parts.metadata, repetition)
		a.metadata = readVariantNames(metadata)
	}

	isShredded := parts.shredded != nil && !a.takeNull(parts.shredded, repetition)
	isObject := isShredded && parts.shredded.kind == nodeStruct
	start := len(dst)

	if isObject {
		dst = a.appendShreddedMembers(dst, parts.shredded, repetition)
	} else if isShredded {
		dst = a.appendValue(dst, parts.shredded, repetition)
	}

	encoded, isEncoded := a.takeBytes(parts.encoded, repetition)
	switch {
	case !isEncoded:
	case !isShredded:
		dst = a.appendEncoded(dst, encoded, 0)
	case isObject && len(encoded) > 0 && encoded[0]&3 == variantObject:
		dst = a.appendEncodedItems(dst, encoded, 0)
	default:
		a.refuse(errVariant)
	}

	if isObject {
		dst = jsontext.CloseObject(dst, start)
	}

	return dst, isShredded || isEncoded
}

func (a *assembler) appendShreddedMembers(dst []byte, object *node, repetition int32) []byte {
	for _, field := range object.children {
		if a.takeNull(field, repetition) {
			continue
		}

		if longer, isPresent := a.appendVariant(append(dst, field.label...), field.variant, repetition); isPresent {
			dst = longer
		} else {
			dst = longer[:len(dst)]
		}
	}

	return dst
}

func (a *assembler) takeBytes(n *node, repetition int32) (value []byte, isPresent bool) {
	if n == nil || !a.takeLevels(n, repetition) {
		return nil, false
	}

	return n.columns[0].values.next(), true
}
