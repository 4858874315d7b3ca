package middleware

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

// In JSON, neither the order of fields nor the spelling of a number matters, so a transform keeps
// both as they are written. In csv they are the columns and the cells. A route that writes csv
// therefore gets the order and the spelling of mq-bridge.

// compileForRows returns a copy of the configuration for a route that writes csv.
func (c TransformConfig) compileForRows(hasSchema bool) (_ *TransformConfig, err error) {
	if c.mapping != nil {
		sorted := slices.SortedFunc(slices.Values(c.Mapping), func(a, b route.OrderedEntry) int {
			return slices.Compare(strings.Split(a.Key, "."), strings.Split(b.Key, "."))
		})
		if c.mapping, err = compileMapping(sorted); err != nil {
			return nil, err
		}

		if c.mapping.compact || hasSchema {
			c.appendNumber = jsontext.AppendNumber
		}
	}

	if c.expression != nil {
		c.expression, err = route.CompileRowExpression(c.Expression)
		c.appendNumber = jsonfield.AppendCalculated
	}

	return &c, err
}
