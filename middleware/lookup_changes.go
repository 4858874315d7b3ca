package middleware

import (
	"slices"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// ComputesFrom implements route.FieldComputer. It knows only the templates of the step, not those of its service.
func (c *LookupConfig) ComputesFrom() (fields []string) {
	var tokens []route.Token
	for _, entry := range c.entries {
		if entry.get != nil {
			tokens = append(tokens, entry.get.Tokens()...)
		}

		if entry.payload != nil {
			tokens = append(tokens, entry.payload.Tokens()...)
		}

		for _, metadata := range entry.metadata {
			tokens = append(tokens, metadata.value.Tokens()...)
		}
	}

	for _, part := range route.KeyPartsOf(tokens) {
		if part.Namespace == "payload" {
			fields = append(fields, part.Name)
		}
	}

	for _, token := range tokens {
		fields = append(fields, token.Members()...) // such as a column named a.b
	}

	return fields
}

// noteUnchangedReads marks the updates whose request lacks a large value, so that no output stores the answer.
func (m *lookup) noteUnchangedReads(b *message.Batch) {
	for i := 0; m.reads != nil && i < b.Len(); i++ {
		row := b.Row(i)
		for at := 0; row.HasNotes() && at < len(row.Table.Columns); at++ {
			if row.IsUnchanged(at) && (slices.Contains(m.reads, row.Table.Columns[at].Name) || slices.Contains(m.reads, "")) {
				b.NoteComputedWithout(i, at)
			}
		}
	}
}
