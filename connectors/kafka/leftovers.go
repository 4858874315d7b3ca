package kafka

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

var _ connectors.LeftoverLister = (*source)(nil)

// Leftovers implements connectors.LeftoverLister. A group is never removed: nothing tells who created it, and
// its offsets are how another consumer continues after the route.
func (s *source) Leftovers() []connectors.Leftover {
	if s.config.GroupID == "" {
		return nil
	}

	return []connectors.Leftover{{
		Kind: "consumer group", Name: s.config.GroupID, Place: route.MaskURL(s.config.URL),
		Advice: "a new route with this group_id resumes at its offsets; they expire after offsets.retention.minutes, or use kafka-consumer-groups.sh --delete",
	}}
}
