package route

import (
	"fmt"
	"slices"
)

// HasOnlyTypedOutputs reports whether all outputs convert fields to columns. Then no other program reads
// the payloads, and an input may spell values more exactly than it has promised.
func (s *Spec) HasOnlyTypedOutputs() bool {
	return s.typedOutputs > 0 && s.typedOutputs == len(s.Outputs())
}

func (d *decoder) countTypedOutputs(spec *Spec) {
	for _, leg := range spec.Outputs() {
		if t, ok := d.types.Endpoint(leg.Endpoint.Type); ok && t.Sink != nil && t.Sink(leg.Endpoint.Config).Typed {
			spec.typedOutputs++
		}
	}
}

// warnUnusedNotation warns about keys that say how an input writes numbers and dates, if no output
// converts them.
func (d *decoder) warnUnusedNotation(spec *Spec, output *entry) {
	// A collection takes the types of its input, but has none to convert a text to.
	hasColumns := func(leg OutputLeg) bool { return leg.Endpoint.sink.Typed && leg.Endpoint.Type != "mongodb" }
	if input, ok := spec.Input.Config.(interface{ NotationKeys() []string }); ok && !slices.ContainsFunc(spec.Outputs(), hasColumns) {
		for _, key := range input.NotationKeys() {
			d.warnAt(output, fmt.Sprintf("%s has no effect, because no output has typed columns: cells keep their text (write to a table, for example with columns: auto)", key))
		}
	}
}
