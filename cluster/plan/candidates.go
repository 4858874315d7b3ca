package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// candidateSet has the nodes that a rule allows. Routes with equal rules share one.
type candidateSet struct {
	// violations says why the rule forbids a node; "" if it does not.
	violations []string
	// excluded nodes keep their partitions and get no new ones.
	excluded []bool
	// receivers are the nodes that may get more: the settled ones, or all allowed ones
	// if none has settled.
	receivers  []int
	hasSettled bool // whether the receivers have settled
	isMeasured bool // whether all receivers report their load

	unplacedReason string // result of explainNoReceiver

	// The best receiver for the next move, and the planner's search that found it.
	best, bestSearch int
}

// candidateSets returns the candidateSet of each route.
type candidateSets struct {
	nodes  []Node
	rules  map[string]Rule
	byRule map[string]*candidateSet
}

func newCandidateSets(nodes []Node, rules map[string]Rule) candidateSets {
	return candidateSets{nodes: nodes, rules: rules, byRule: map[string]*candidateSet{}}
}

func (s candidateSets) forRoute(route string) *candidateSet {
	rule := s.rules[route]
	key := rule.cacheKey()
	if known, ok := s.byRule[key]; ok {
		return known
	}

	made := newCandidateSet(s.nodes, rule)
	s.byRule[key] = made
	return made
}

// cacheKey is the same for equal rules.
func (r Rule) cacheKey() string {
	if len(r.Labels)+len(r.Forbidden)+len(r.Unable)+len(r.Excluded) == 0 {
		return ""
	}

	return fmt.Sprintf("%q %q %q %q", r.labelPairs(), slices.Sorted(slices.Values(r.Forbidden)),
		slices.Sorted(slices.Values(r.Unable)), slices.Sorted(slices.Values(r.Excluded)))
}

// labelPairs returns the labels as sorted key=value pairs.
func (r Rule) labelPairs() []string {
	return lists.Map(slices.Sorted(maps.Keys(r.Labels)), func(key string) string { return key + "=" + r.Labels[key] })
}

// Violation says why the rule forbids a node, for example "has no label zone=a". It
// returns "" if the node is allowed.
func (r Rule) Violation(node Node) string {
	if slices.Contains(r.Forbidden, node.Name) {
		return "is excluded by the route's placement"
	}

	if slices.Contains(r.Unable, node.Name) {
		return "lacks a type of the route"
	}

	for _, want := range r.labelPairs() {
		key, value, _ := strings.Cut(want, "=")
		if has, ok := node.Labels[key]; !ok || has != r.Labels[key] {
			if ok {
				return fmt.Sprintf("has the label %s=%s, not %s", key, has, value)
			}

			return "has no label " + want
		}
	}

	return ""
}

func newCandidateSet(nodes []Node, rule Rule) *candidateSet {
	set := &candidateSet{violations: make([]string, len(nodes)), excluded: make([]bool, len(nodes))}
	var open []int
	for i, node := range nodes {
		set.violations[i] = rule.Violation(node)
		set.excluded[i] = node.Excluded || slices.Contains(rule.Excluded, node.Name)
		if set.refusalReason(nodes, i) != "" {
			continue
		}

		open = append(open, i)
		if node.Settled {
			set.receivers = append(set.receivers, i)
		}
	}

	if set.hasSettled = len(set.receivers) > 0; !set.hasSettled {
		set.receivers = open
	}

	set.isMeasured = !slices.ContainsFunc(set.receivers, func(node int) bool { return nodes[node].Capacity == 0 })
	return set
}

// bestReceiver returns the least of the receivers that mayTake accepts, or noNode. It looks once per search,
// which counts from 1.
func (s *candidateSet) bestReceiver(search int, mayTake func(node int) bool, compare func(a, b int) int) int {
	if s.bestSearch == search {
		return s.best
	}

	s.best, s.bestSearch = noNode, search
	for _, node := range s.receivers {
		if mayTake(node) && (s.best == noNode || compare(node, s.best) < 0) {
			s.best = node
		}
	}

	return s.best
}

// refusalReason says why a node gets no more partitions, for example "is draining". It
// returns "" if it may get more.
func (s *candidateSet) refusalReason(nodes []Node, node int) string {
	switch {
	case nodes[node].Draining:
		return "is draining"
	case s.violations[node] != "":
		return s.violations[node]
	case s.excluded[node]:
		return "is excluded"
	}

	return ""
}

// maxNamedNodes limits the nodes that explainNoReceiver lists.
const maxNamedNodes = 5

// explainNoReceiver says why no node can take a partition.
func (s *candidateSet) explainNoReceiver(nodes []Node) string {
	if s.unplacedReason != "" {
		return s.unplacedReason
	}

	all := len(nodes) > 0
	var each []string
	for i, node := range nodes {
		why := s.refusalReason(nodes, i)
		all = all && node.Draining
		each = append(each, node.Name+" "+why)
	}

	switch {
	case len(nodes) == 0:
		s.unplacedReason = "the cluster has no node"
	case all:
		s.unplacedReason = "every node is draining"
	default:
		more := ""
		if node := len(each) - maxNamedNodes; node > 0 {
			each, more = each[:maxNamedNodes], fmt.Sprintf(", and %d more", node)
		}

		s.unplacedReason = "no node may take it: " + strings.Join(each, ", ") + more
	}

	return s.unplacedReason
}
