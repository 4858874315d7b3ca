package api

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	checkState = "raft-state"
	statePage  = " (docs/operation/operations.md#repair-a-node-whose-state-differs)"
)

// checkRaftState checks that the members of the embedded raft have the same state.
func (s *Server) checkRaftState(ctx context.Context) []Check {
	if s.cfg.Digests == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, vitalsTimeout)
	defer cancel()

	digests, err := s.cfg.Digests(ctx)
	if err != nil {
		return []Check{{VerdictWarn, checkState, "", "unknown: " + err.Error(), "run mqbctl doctor again"}}
	}

	return stateChecks(digests)
}

// stateChecks blames a member only if most of the compared members agree on another state.
func stateChecks(digests map[string]string) []Check {
	if len(digests) < 2 {
		return nil
	}

	var compared, unknown, largest []string
	byDigest := map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(digests)) {
		digest := digests[node]
		if digest == "" {
			unknown = append(unknown, node)
			continue
		}

		compared, byDigest[digest] = append(compared, node), append(byDigest[digest], node)
		if len(byDigest[digest]) > len(largest) {
			largest = byDigest[digest]
		}
	}

	var skipped string
	if len(unknown) > 0 {
		skipped = "; not compared (behind, unreachable or of another release): " + strings.Join(unknown, ", ")
	}

	switch {
	case len(compared) < 2:
		return []Check{{VerdictOK, checkState, "", "nothing to compare" + skipped, ""}}
	case len(largest) == len(compared):
		return []Check{{VerdictOK, checkState, "", fmt.Sprintf("%d members have the same state%s", len(compared), skipped), ""}}
	case 2*len(largest) <= len(compared):
		return []Check{{VerdictFail, checkState, "", "the states of " + strings.Join(compared, ", ") + " differ, and none has a majority" + skipped,
			"run mqbctl doctor again when all members answer; if there is still no majority, restore a backup" + statePage}}
	}

	var checks []Check
	for _, node := range compared {
		if !slices.Contains(largest, node) {
			checks = append(checks, Check{VerdictFail, checkState, node, "its state differs from that of " + strings.Join(largest, ", ") + skipped,
				"stop " + node + ", move the folder raft out of its data directory, and start it with --join" + statePage})
		}
	}

	return checks
}
