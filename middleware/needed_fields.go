package middleware

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// NeededFields implements route.FieldNeeder.
func (c *FilterConfig) NeededFields() []route.NeededField {
	return route.NeededByExpression(c.Expression)
}

// NeededFields implements route.FieldNeeder.
func (c *IDConfig) NeededFields() []route.NeededField { return c.template.NeededFields() }

// NeededFields implements route.FieldNeeder.
func (c *DeduplicationConfig) NeededFields() []route.NeededField { return c.key.NeededFields() }

// NeededFields implements route.FieldNeeder.
func (c *WeakJoinConfig) NeededFields() []route.NeededField {
	return slices.Concat(route.NeededMetadata(c.GroupBy), route.NeededMetadata(c.BranchBy))
}

// NeededFields implements route.FieldNeeder. Later entries may read the results of the first.
func (c *AggregateConfig) NeededFields() []route.NeededField {
	return slices.Concat(c.time.NeededFields(), c.entries[0].compiled.KeyTemplate.NeededFields())
}

// NeededFields implements route.FieldNeeder. An expression after a mapping doesn't read the record itself.
func (c *TransformConfig) NeededFields() []route.NeededField {
	if c.mapping == nil {
		return route.NeededByExpression(c.Expression)
	}

	fields := c.mapping.root.neededFields()
	for _, added := range c.mapping.additions {
		fields = append(fields, added.value.neededFields()...)
	}

	return fields
}

// neededFields takes $.city and {path: city} for optional.
func (n *mapNode) neededFields() (fields []route.NeededField) {
	if !n.bare || n.plain != nil {
		fields = n.template.NeededFields()
	}

	if n.plain != nil && len(fields) == 1 {
		fields[0].Name, fields[0].IfOptional = n.plain.text, "write `$.` before it"
	}

	for _, member := range n.members {
		fields = append(fields, member.value.neededFields()...)
	}

	for _, item := range n.items {
		fields = append(fields, item.neededFields()...)
	}

	return fields
}
