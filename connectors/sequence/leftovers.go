package sequence

import "github.com/mqbridge/mqb/connectors"

var _ connectors.LeftoverLister = (*source)(nil)

// Leftovers implements connectors.LeftoverLister.
func (s *source) Leftovers() (leftovers []connectors.Leftover) {
	for _, input := range s.inputs {
		if lister, ok := connectors.As[connectors.LeftoverLister](input); ok {
			leftovers = append(leftovers, lister.Leftovers()...)
		}
	}

	return leftovers
}
