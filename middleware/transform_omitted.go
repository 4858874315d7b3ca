package middleware

import (
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// dropPlaceholders removes the copies of large, unchanged values from out[start:], if message i is an update
// from a broker. It has no row that could tell the output that their null or default is no value.
func (t *transform) dropPlaceholders(out []byte, start int, b *message.Batch, i int) []byte {
	if _, lacksValues := b.Meta(i, "postgres.unchanged"); !lacksValues || b.Row(i).Op != message.OpRead || !jsontext.Valid(b.Payload(i)) {
		return out
	}

	isMissing := func(name string) bool {
		_, end := jsontext.FindMember(b.Payload(i), name)
		return end == 0
	}
	if t.mapping != nil {
		isMissing = copiesOf(t.mappedColumns.lineage, isMissing)
	}

	if t.expression != nil {
		isMissing = copiesOf(t.madeColumns.lineage, isMissing)
	}

	members, isObject := jsontext.NewMembers(out[start:])
	if !isObject {
		return out
	}

	end := len(out)
	for members.Next() {
		if !isMissing(string(jsontext.AppendUnescaped(nil, members.Name))) {
			out = append(append(append(append(out, `,"`...), members.Name...), `":`...), members.Value...)
		}
	}

	return append(out[:start], jsontext.CloseObject(out, end)[end:]...)
}

// copiesOf returns a test for the fields of a result that are copies of matching fields.
func copiesOf(lineage route.Lineage, matches func(name string) bool) func(name string) bool {
	return func(name string) bool {
		return slices.ContainsFunc(lineage.Copies, func(field route.FieldCopy) bool { return field.Name == name && matches(field.From) })
	}
}
