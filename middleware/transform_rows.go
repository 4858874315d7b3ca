package middleware

import (
	"bytes"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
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
		c.appendNumber = appendCalculated
	}

	return &c, err
}

// appendCalculated appends a number in the result of an expression.
func appendCalculated(dst, number []byte) []byte {
	return bytes.TrimSuffix(jsontext.AppendNumber(dst, number), []byte(".0"))
}

// compileForRows returns a copy of the validated configuration for a route that writes csv.
func (c AggregateConfig) compileForRows() *AggregateConfig {
	c.entries = slices.Clone(c.entries)
	for i := range c.entries {
		entry := *c.entries[i]
		if entry.expression != nil {
			entry.expression, _ = route.CompileRowExpression(entry.Expression)
		}

		if entry.output != nil {
			entry.output, _ = route.CompileRowExpression(entry.Output)
		}

		entry.inRows, c.entries[i] = true, &entry
	}

	return &c
}
