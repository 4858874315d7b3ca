package db

import "cmp"

// The values of Choices.Schema.
const (
	SchemaTables = "tables"
	SchemaFull   = "full"
)

// Choices are the settings that a target remembers, so that later runs and commands needn't repeat them. An empty
// field means that the user has not chosen.
type Choices struct {
	// Schema says how much of the source's schema the target gets in the end.
	Schema string `json:"schema,omitempty"`
}

// IsFull reports whether the target gets the whole schema.
func (c Choices) IsFull() bool { return c.Schema == SchemaFull }

// Or fills the empty fields from earlier choices.
func (c Choices) Or(earlier Choices) Choices {
	return Choices{Schema: cmp.Or(c.Schema, earlier.Schema)}
}
