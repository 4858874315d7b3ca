package connectors

import "github.com/mqbridge/mqb/route"

// KeyObstacle says why a key may differ when this output gets a record again, or returns "". It is for an
// output that learns its key from the real system, see route.RecordKey.Needs.
func (s Site) KeyObstacle(parts []route.KeyPart) string {
	for _, leg := range s.Spec.Outputs() {
		if leg.Name == s.Leg && s.registry != nil {
			return leg.KeyObstacle(s.Spec, s.registry, parts)
		}
	}

	return "it is not an output of the route"
}
