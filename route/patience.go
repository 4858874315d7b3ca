package route

import "time"

// BusyLimit returns how long the route waits for a busy service that takes no record. It is GiveUpAfter if the
// route sets that key, and otherwise 0, which means no limit.
func (s *Spec) BusyLimit() time.Duration {
	if s.source == nil || s.source.findEntry("give_up_after") == nil && s.source.findEntry("give_up_after_ms") == nil {
		return 0
	}

	return s.GiveUpAfter
}
