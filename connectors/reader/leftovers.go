package reader

import "github.com/mqbridge/mqb/connectors"

var _ connectors.LeftoverLister = (*sink)(nil)

// Leftovers implements connectors.LeftoverLister. None is removed, since the position of the route doesn't
// prove that it has read this input.
func (s *sink) Leftovers() []connectors.Leftover {
	lister, ok := connectors.As[connectors.LeftoverLister](s.source)
	if !ok {
		return nil
	}

	leftovers := lister.Leftovers()
	for i := range leftovers {
		leftovers[i].Remove = nil
	}

	return leftovers
}
