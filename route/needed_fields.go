package route

import "github.com/mqbridge/mqb/internal/expr"

// FieldNeeder is the config of a middleware or an output that names fields. If no record that reaches it has
// one of them, the route's status warns of that.
type FieldNeeder interface {
	// NeededFields leaves out the fields that the configuration marks as optional.
	NeededFields() []NeededField
}

// NeededField is a field or a metadata key without which a step doesn't do its job.
//
// For its fields, see [expr.NeededField].
type NeededField = expr.NeededField

// NeededByExpression returns what an expression reads, except for fields beside ?? or compared with null.
func NeededByExpression(text string) []NeededField { return expr.NeededByExpression(text) }

// NeededMetadata returns the field for a metadata key. Keys with a dot count as optional.
func NeededMetadata(key string) []NeededField { return expr.NeededMetadata(key) }

// NeededFields implements FieldNeeder.
func (c *SwitchConfig) NeededFields() (fields []NeededField) {
	if len(c.Cases) > 0 {
		return NeededMetadata(c.MetadataKey)
	}

	for _, when := range c.When {
		fields = append(fields, NeededByExpression(when.If)...)
	}

	return fields
}
