package changes

import (
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// TargetWithKey returns what an output with these key fields declares as a route.ChangeApplier.
func (s ApplySettings) TargetWithKey(key []string) *route.ChangeTarget {
	if len(key) == 0 || s.IgnoresDeletes() {
		return nil
	}

	return &route.ChangeTarget{Key: lists.Map(key, fieldPart), Operation: s.Operation}
}

func fieldPart(name string) route.KeyPart { return route.KeyPart{Namespace: "payload", Name: name} }
