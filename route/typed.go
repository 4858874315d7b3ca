package route

import "fmt"

// warnUnusedNotation warns about keys that say how an input writes numbers and dates, if no output
// converts them.
func (d *decoder) warnUnusedNotation(spec *Spec, output *entry) {
	for _, leg := range spec.Outputs() {
		if t, ok := d.types.Endpoint(leg.Endpoint.Type); ok && t.Sink != nil && t.Sink(leg.Endpoint.Config).Typed {
			return
		}
	}

	if input, ok := spec.Input.Config.(interface{ NotationKeys() []string }); ok {
		for _, key := range input.NotationKeys() {
			d.warnAt(output, fmt.Sprintf("%s has no effect, because no output has typed columns: cells keep their text (write to a table, for example with columns: auto)", key))
		}
	}
}
