package route

import (
	"fmt"
	"slices"
)

// HasOnlyTypedOutputs reports whether all outputs convert fields to columns. Then no other program reads
// the payloads, and an input may spell values more exactly than it has promised.
func (s *Spec) HasOnlyTypedOutputs() bool {
	outputs := s.Outputs()
	return len(outputs) > 0 && !slices.ContainsFunc(outputs, func(leg OutputLeg) bool { return !leg.Endpoint.sink.Typed })
}

// MayConvertCells reports whether an output or a middleware may turn the text of a cell into a number.
func (s *Spec) MayConvertCells() bool {
	converts := func(leg OutputLeg) bool {
		return leg.Endpoint.sink.Typed && !leg.Endpoint.sink.Schemaless || len(leg.Endpoint.Middlewares) > 0
	}

	return len(s.Input.Middlewares)+len(s.Output.Middlewares) > 0 || slices.ContainsFunc(s.Outputs(), converts)
}

// MayKeepLineBreaks reports whether a row need not be one line, because no other program reads it.
// The config of a middleware that takes rows apart is a RowUnpacker.
func (s *Spec) MayKeepLineBreaks() bool {
	return s.HasOnlyTypedOutputs() || slices.ContainsFunc(s.Input.Middlewares, func(m Middleware) bool {
		_, unpacks := m.Config.(RowUnpacker)
		return unpacks
	})
}

// warnUnusedNotation warns about keys that say how an input writes numbers and dates, if no output
// converts them.
func (d *decoder) warnUnusedNotation(spec *Spec, output *entry) {
	hasColumns := func(leg OutputLeg) bool { return leg.Endpoint.sink.Typed && !leg.Endpoint.sink.Schemaless }
	if input, ok := spec.Input.Config.(NotationReporter); ok && !slices.ContainsFunc(spec.Outputs(), hasColumns) {
		for _, key := range input.NotationKeys() {
			d.warnAt(output, fmt.Sprintf("%s has no effect, because no output has typed columns: cells keep their text (write to a table, for example with columns: auto)", key))
		}
	}
}
