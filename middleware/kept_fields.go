package middleware

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// FieldAfter implements deleteguard.FieldKeeper.
func (*IDConfig) FieldAfter(name string) (after string, ok bool) { return name, true }

// FieldAfter implements deleteguard.FieldKeeper.
func (*DeduplicationConfig) FieldAfter(name string) (after string, ok bool) { return name, true }

// FieldAfter implements deleteguard.FieldKeeper.
func (c *LookupConfig) FieldAfter(name string) (after string, ok bool) {
	_, ok = c.TraceKey(route.KeyPart{Namespace: "payload", Name: name})
	return name, ok
}

// FieldAfter implements deleteguard.FieldKeeper. A schema may convert any value, and a message that passes through
// keeps its old names.
func (c *TransformConfig) FieldAfter(name string) (after string, ok bool) {
	after, ok = name, len(c.Schema) == 0 && c.SchemaFile == ""
	if ok && c.mapping != nil {
		after, ok = c.mapping.lineage().FieldAfter(after)
		ok = ok && !slices.ContainsFunc(c.mapping.root.members, func(m mapMember) bool { return m.name == after && m.value.fallback != nil })
	}

	if ok && c.expression != nil {
		after, ok = c.expression.FieldAfter(after)
	}

	return after, ok && (after == name || c.OnError != transformPassThrough)
}
