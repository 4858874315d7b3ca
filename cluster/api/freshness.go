package api

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// Freshness says how old the status of a node is. The node that answers measures it with its own clock.
type Freshness struct {
	// StatusAge is the number of seconds since the status was last known to be up to date. It is nil if
	// there is no status, and for nodes of older releases.
	StatusAge *float64 `json:"status_age_seconds,omitempty"`
	// Stale means that the node still has its lease, but has been silent for lease.StaleAfter.
	Stale bool `json:"stale,omitempty"`
}

// nodePulse is the last pulse of a node.
type nodePulse struct {
	lease.Pulse
	kv  lease.KV
	age time.Duration
}

func listPulses(ctx context.Context, c lease.Coordinator, k lease.Keys) (map[string]nodePulse, error) {
	kvs, _, err := c.List(ctx, k.Pulses())
	pulses := make(map[string]nodePulse, len(kvs))
	for _, kv := range kvs {
		node, ok := k.SplitName(kv.Key)
		if pulse, err := lease.Decode[lease.Pulse](kv.Value); ok && err == nil {
			pulses[node] = nodePulse{Pulse: pulse, kv: kv}
		}
	}

	return pulses, err
}

// readCluster reads a Snapshot with the ages of its statuses. It is redacted unless the client may see records.
func (s *Server) readCluster(ctx context.Context) (*Snapshot, error) {
	snap, err := Read(ctx, s.cfg.Coordinator, s.cfg.Keys)
	if err == nil && !hasFullText(ctx) {
		snap.redact()
	}

	if err != nil || s.cfg.Pulses == nil {
		return snap, err
	}

	for node, pulse := range snap.pulses {
		pulse.age = s.cfg.Pulses.Age(pulse.kv)
		snap.pulses[node] = pulse
	}

	return snap, nil
}

func (s *Snapshot) freshness(node string) Freshness {
	pulse, ok := s.pulses[node]
	if !ok {
		return Freshness{}
	}

	return Freshness{StatusAge: new((pulse.age + pulse.Behind).Round(time.Millisecond).Seconds()), Stale: pulse.age >= lease.StaleAfter}
}

// markStale replaces the reason of a partition whose node has stopped reporting.
func (l *Lease) markStale(node string) {
	l.Broken, l.NextTry = true, time.Time{}
	l.Reason = "node " + node + " has stopped reporting (check whether it is frozen or cut off; its partitions move when its lease ends)"
}
