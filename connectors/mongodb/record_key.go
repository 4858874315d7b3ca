package mongodb

import (
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/route"
)

var _ route.KeyedOutput = (*Config)(nil)

// RecordKey implements route.KeyedOutput. Without key and id_field, only the id of a message is certain.
func (c *Config) RecordKey() *route.RecordKey {
	key := &route.RecordKey{Replaces: c.hasChangeSettings(), Version: c.Version, Why: "there is one document for each key"}
	switch {
	case c.answers() || c.IDField == "" && c.Key == nil:
		return nil
	case c.hasIDTemplate():
		template, err := route.CompileTemplate(c.IDField)
		if err != nil {
			return nil
		}

		if key.Parts = route.KeyPartsOf(template.Tokens()); len(key.Parts) == 0 {
			key.Obstacle = "id_field is the same for all records"
		}
	case c.Key != nil:
		key.Parts = tables.KeyParts(c.Collection, *c.Key)
	default:
		key.Parts = tables.KeyParts(c.Collection, []string{c.IDField})
	}

	return key
}

// Remarks warns about an id_field that takes the changes of one transaction for the same.
func (c *Config) Remarks(side route.Side) []string {
	if key := c.RecordKey(); key != nil && side == route.Output {
		return append(changes.KeyRemarks("id_field", key.Parts), tables.Remarks("collection", c.Collection)...)
	}

	return nil
}
