package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// sleeperRow describes a partition that sleeps. ok is false if it is awake or queued, or if nothing could wake it.
func (s *Snapshot) sleeperRow(p partitionKey, about About) (row Lease, ok bool) {
	partition, route := s.Partitions[p], s.Routes[p.route]
	_, isOwned := s.Owners[p]
	_, isAlive := s.Nodes[partition.Node]
	sleep := partition.Asleep
	if partition.NeedsOwner(isAlive) || partition.IsQueued() || isOwned || route.Paused || !about.Enabled {
		return row, false
	}

	row = Lease{
		Route: p.route, Partition: p.partition, Pinned: s.Pins[p].Node, Epoch: sleep.Epoch, State: lease.StateDone, Asleep: true,
		Position: sleep.Position, Lag: sleep.Lag, LagInBytes: about.LagInBytes, Guarantee: about.Guarantee, Since: sleep.Since,
		Written: s.totals[partitionKey{route.UID, p.partition}].Written, Waits: sleep.Waits,
	}
	if row.Lag != 0 {
		row.LagSeconds = -1
	}

	return row, true
}

// readRetired returns the retired partitions, by the uid of their route.
func (s *Server) readRetired(ctx context.Context) (map[string]lease.Retired, error) {
	retired, err := listByName[lease.Retired](ctx, s.cfg.Coordinator, s.cfg.Keys, s.cfg.Keys.AllRetired())
	if err != nil {
		return nil, fmt.Errorf("read retired partitions: %w", err)
	}

	return retired, nil
}

// withRetired adds the partitions that retired last, unless their names have returned.
func (s *Snapshot) withRetired(rows []Lease, retired map[string]lease.Retired, about map[string]About) []Lease {
	for name, route := range s.Routes {
		for _, last := range retired[route.UID].Last {
			if _, hasReturned := s.Partitions[partitionKey{name, last.ID}]; !hasReturned {
				rows = append(rows, Lease{
					Route: name, Partition: last.ID, Epoch: last.Epoch, State: lease.StateDone, Retired: true, Position: last.Position,
					LagInBytes: about[name].LagInBytes, Guarantee: about[name].Guarantee, Since: last.Since, Written: last.Written,
				})
			}
		}
	}

	slices.SortFunc(rows, compareLeases)
	return rows
}

// namesBound is the number of retired names in a cluster at which the doctor warns. Each takes about 1 kB.
const namesBound = 50_000

// checkRetired warns of the routes that have most of the retired names, once there are many.
func (s *Server) checkRetired(ctx context.Context, routes map[string]lease.Route) (checks []Check) {
	retired, err := s.readRetired(ctx)
	if err != nil {
		return []Check{{VerdictWarn, checkNames, "", "unknown: " + err.Error(), "run mqbctl doctor again"}}
	}

	var all, having int64
	for _, route := range routes {
		if names := retired[route.UID].Names; names > 0 {
			all, having = all+names, having+1
		}
	}

	for name, route := range routes {
		if names := retired[route.UID].Names; all >= namesBound && names >= all/having {
			checks = append(checks, Check{VerdictWarn, checkNames, name,
				fmt.Sprintf("it remembers %d files that are gone; those of all routes take about %s, and that keeps growing", names, wording.Size(all<<10)),
				"read the folder as object_store with a file:// URL, whose cost is flat; or start afresh (docs/operation/age.md)"})
		}
	}

	if len(checks) == 0 && all > 0 {
		checks = []Check{{VerdictOK, checkNames, "", "the routes remember " + wording.Count(all, "deleted file"), ""}}
	}

	return checks
}

// waitChecks returns a warning if some partitions of a route have data that waits.
func waitChecks(route string, rows []Lease) []Check {
	waiting := slices.DeleteFunc(slices.Clone(rows), func(row Lease) bool { return row.Waits == "" })
	if len(waiting) == 0 {
		return nil
	}

	return []Check{{VerdictWarn, checkRoute, route, "data waits in " + partitionNames(waiting), waiting[0].Waits}}
}
