package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/cluster/api"
)

// maxChips is how many partitions the card of a node shows.
const maxChips = 120

type clusterPage struct {
	Headline   headline
	Partitions int
	Nodes      []nodeCard
	// Unowned has the partitions that should run, but have no owner.
	Unowned chipList
	// IsLastActive is true if draining one more node would stop all routes.
	IsLastActive bool
}

type nodeCard struct {
	api.Node
	Label, Tone string
	Tint        int
	Chips       chipList
}

type chipList struct {
	Chips []chip
	More  int
}

// chip is a partition. The browser follows its ID from card to card.
type chip struct {
	api.Lease
	ID, Label, Tone string
}

func (c chip) Share() float64 { return *cmp.Or(c.Load, new(0.0)) }
func (c chip) IsBusy() bool   { return c.Share() >= 0.01 }

func (c nodeCard) Share() float64  { return *cmp.Or(c.Load, new(0.0)) }
func (c nodeCard) Percent() int    { return int(100 * c.Share()) }
func (c nodeCard) IsDrained() bool { return c.State == api.NodeDrained || c.State == api.NodeDraining }
func (c nodeCard) IsGone() bool    { return c.State == api.NodeGone }

func isMissing(node api.Node) bool { return node.State == api.NodeGone || node.Stale }

func showCluster(v *visit) error {
	nodes, leases, err := v.listNodesAndLeases("")
	if err != nil {
		return err
	}

	byOwner := map[string][]api.Lease{}
	for _, l := range leases.Leases {
		if l.Owner != "" || l.Broken {
			byOwner[l.Owner] = append(byOwner[l.Owner], l)
		}
	}

	content := clusterPage{
		Headline: summarizeNodes(nodes.Nodes), Partitions: leases.Summary.Owned, Unowned: newChipList(byOwner[""]),
		IsLastActive: countIf(nodes.Nodes, func(node api.Node) bool { return node.State == api.NodeActive }) == 1,
	}
	for i, node := range nodes.Nodes {
		card := nodeCard{Node: node, Tint: i % tints, Chips: newChipList(byOwner[node.Name])}
		card.Label, card.Tone = describeNode(node)
		content.Nodes = append(content.Nodes, card)
	}

	v.render(page{Template: "cluster", Title: "Cluster", Section: "cluster", Refresh: live, Content: content})
	return nil
}

// listNodesAndLeases lists the leases of one route, or of all.
func (v *visit) listNodesAndLeases(route string) (nodes api.Nodes, leases api.Leases, err error) {
	var calls errgroup.Group
	calls.Go(func() (err error) { nodes, err = v.api.Nodes(v.ctx); return err })
	calls.Go(func() (err error) { leases, err = v.api.Leases(v.ctx, route); return err })
	err = calls.Wait()

	return nodes, leases, err
}

// newChipList puts broken partitions first, and then busy ones, so that none of them is left out.
func newChipList(leases []api.Lease) (list chipList) {
	rank := map[bool]int{false: 1}
	slices.SortStableFunc(leases, func(a, b api.Lease) int {
		return cmp.Or(rank[a.Broken]-rank[b.Broken], rank[chip{Lease: a}.IsBusy()]-rank[chip{Lease: b}.IsBusy()])
	})

	list.More = max(0, len(leases)-maxChips)
	for _, l := range leases[:len(leases)-list.More] {
		c := chip{Lease: l, ID: elementID("partition", l.Route, l.Partition)}
		c.Label, c.Tone = describeLease(l)
		list.Chips = append(list.Chips, c)
	}

	return list
}

func describeNode(node api.Node) (label, tone string) {
	switch label = capitalize(node.ShownState(time.Now())); {
	case node.State == api.NodeGone:
		return label, toneFailed
	case node.Stale:
		return label, toneWarning
	case node.State != api.NodeActive, node.Excluded:
		return label, toneIdle
	}

	return label, toneOK
}

func summarizeNodes(nodes []api.Node) headline {
	total := formatCount(len(nodes), "node")
	missing := countIf(nodes, isMissing)
	active := countIf(nodes, func(node api.Node) bool { return node.State == api.NodeActive })

	switch {
	case missing == 1:
		return headline{Tone: toneFailed, Text: "1 of " + total + " doesn't answer"}
	case missing > 1:
		return headline{Tone: toneFailed, Text: fmt.Sprintf("%d of %s don't answer", missing, total)}
	case active == 0:
		return headline{Tone: toneFailed, Text: "No node is active, so no route runs"}
	case active == 1 && len(nodes) == 1:
		return headline{Tone: toneOK, Text: "The node is active"}
	case active == len(nodes):
		return headline{Tone: toneOK, Text: "All " + total + " are active"}
	case active == len(nodes)-1:
		return headline{Tone: toneIdle, Text: "1 of " + total + " is drained"}
	}

	return headline{Tone: toneIdle, Text: fmt.Sprintf("%d of %s are drained", len(nodes)-active, total)}
}

func drainNode(v *visit) error {
	return v.changeNode(v.api.Drain, "Node %s hands its partitions over, and gets no new ones.")
}

func undrainNode(v *visit) error {
	return v.changeNode(v.api.Undrain, "Node %s gets partitions again.")
}

func (v *visit) changeNode(call func(context.Context, string) error, result string) error {
	name := v.r.PathValue("node")
	if err := call(v.ctx, name); err != nil {
		return err
	}

	v.redirect("/cluster", notice{toneOK, fmt.Sprintf(result, name)})
	return nil
}
