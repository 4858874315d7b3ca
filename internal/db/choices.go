package db

import "cmp"

// The values of Choices.Schema.
const (
	SchemaTables = "tables"
	SchemaFull   = "full"
)

// The values of Choices.ZeroDates and Choices.NULChars.
const (
	ChoiceFail    = "fail"
	ZeroDatesNull = "null"
	NULStrip      = "strip"
	NULReplace    = "replace"
)

// Choices are the settings that a target remembers, so that later runs and commands needn't repeat them. An empty
// field means that the user has not chosen.
type Choices struct {
	// Schema says how much of the source's schema the target gets in the end.
	Schema string `json:"schema,omitempty"`
	// ZeroDates and NULChars say what becomes of such values if the target can't hold them, see Converter.Substitute.
	ZeroDates string `json:"zero_dates,omitempty"`
	NULChars  string `json:"nul_chars,omitempty"`
}

// IsFull reports whether the target gets the whole schema.
func (c Choices) IsFull() bool { return c.Schema == SchemaFull }

// Or fills the empty fields from earlier choices.
func (c Choices) Or(earlier Choices) Choices {
	return Choices{Schema: cmp.Or(c.Schema, earlier.Schema), ZeroDates: cmp.Or(c.ZeroDates, earlier.ZeroDates), NULChars: cmp.Or(c.NULChars, earlier.NULChars)}
}
