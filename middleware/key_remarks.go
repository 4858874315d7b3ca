package middleware

import (
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/route"
)

// Remarks warns about a key that takes the changes of one transaction for the same.
func (c *DeduplicationConfig) Remarks(route.Side) []string {
	if c.key == nil {
		return nil
	}

	return changes.KeyRemarks("key", route.KeyPartsOf(c.key.Tokens()))
}
