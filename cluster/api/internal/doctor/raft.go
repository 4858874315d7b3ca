package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
)

const (
	checkState = "raft-state"
	statePage  = " (docs/operation/operations.md#repair-a-node-whose-state-differs)"
)

// checkRaftState checks that the members of the embedded raft have the same state.
func (d *Doctor) checkRaftState(ctx context.Context) []wire.Check {
	if d.Digests == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, vitalsTimeout)
	defer cancel()

	digests, err := d.Digests(ctx)
	if err != nil {
		return []wire.Check{warned(checkState, "", "unknown: "+err.Error(), "run mqbctl doctor again")}
	}

	return stateChecks(digests)
}

// stateChecks blames a member only if most of the compared members agree on another state.
func stateChecks(digests map[string]string) []wire.Check {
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
		return []wire.Check{passed(checkState, "", "nothing to compare"+skipped)}
	case len(largest) == len(compared):
		return []wire.Check{passed(checkState, "", fmt.Sprintf("%d members have the same state%s", len(compared), skipped))}
	case 2*len(largest) <= len(compared):
		return []wire.Check{failed(checkState, "", "the states of "+strings.Join(compared, ", ")+" differ, and none has a majority"+skipped,
			"run mqbctl doctor again when all members answer; if there is still no majority, restore a backup"+statePage)}
	}

	var checks []wire.Check
	for _, node := range compared {
		if !slices.Contains(largest, node) {
			checks = append(checks, failed(checkState, node, "its state differs from that of "+strings.Join(largest, ", ")+skipped,
				"stop "+node+", move the folder raft out of its data directory, and start it with --join"+statePage))
		}
	}

	return checks
}

// Member is one node of the embedded raft.
type Member struct {
	Node, Address            string
	Voter, Leader, Reachable bool
}

// checkMembers checks the quorum of the embedded raft.
func (d *Doctor) checkMembers(ctx context.Context) []wire.Check {
	if d.Members == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, wire.PeerTimeout)
	defer cancel()
	var leader string
	var voters, live int
	var unreachable []string
	for _, m := range d.Members(ctx) {
		if m.Leader {
			leader = m.Node
		}

		if m.Voter {
			voters++
			if m.Reachable {
				live++
			}
		}

		if !m.Reachable {
			unreachable = append(unreachable, m.Node+" at "+m.Address)
		}
	}

	c := wire.Check{Verdict: wire.VerdictOK, Check: checkQuorum,
		Detail: fmt.Sprintf("%d of %d voters reachable, leader %s", live, voters, cmp.Or(leader, "none"))}
	if len(unreachable) > 0 {
		c.Verdict = wire.VerdictWarn
		c.Detail += "; not reachable: " + strings.Join(unreachable, ", ")
		c.Advice = "start each of them again; if a node is lost for good, run mqbctl nodes remove"
	}

	switch {
	case live <= voters/2:
		c.Verdict = wire.VerdictFail
		c.Advice = "more than half of the voters must run: start them again, or restore a backup with mqbd restore"
	case leader == "":
		c.Verdict = wire.VerdictFail
		c.Advice = "wait for an election; if none succeeds, check the network between the voters"
	case voters == 2 && c.Verdict == wire.VerdictOK:
		c.Verdict = wire.VerdictWarn
		c.Advice = "with two voters, losing one stops the cluster: join a third node"
	}

	return []wire.Check{c}
}
