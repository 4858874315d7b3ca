package console

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
)

const (
	lanesPerPage = 60
	// maxListed limits the lists of refusals and of hand-offs.
	maxListed = 8
	// tints is the number of colours for nodes in the style sheet.
	tints = 6
)

type leasesPage struct {
	Route string
	// Spans are the links that change the window.
	Spans    []spanLink
	Window   window
	Legend   []nodeTint
	Groups   []laneGroup
	Pager    pager
	Refusals []refusedWrite
	// RefusalCount includes the refusals that aren't listed.
	RefusalCount int
	HandOffs     []handOff
}

type spanLink struct {
	Label, URL string
	IsCurrent  bool
}

type nodeTint struct {
	Name string
	Tint int
}

// laneGroup has the lanes of a route.
type laneGroup struct {
	Route string
	Lanes []lane
}

// partitionRuns is a partition with its runs, oldest first.
type partitionRuns struct {
	api.Lease
	runs []api.Run
}

type refusedWrite struct {
	api.Run
	// Owner had the epoch that the record held, if the history still has that run.
	Owner string
	// URL shows the minute around it.
	URL string
}

// handOff is a run that has ended, with the next one.
type handOff struct {
	From, To api.Run
}

func showLeases(v *visit) error {
	content := leasesPage{Route: v.routeName()}
	nodes, partitions, err := v.listRuns(content.Route)
	if err != nil {
		return err
	}

	content.listEvents(partitions)
	sortForLanes(partitions)
	partitions, content.Pager = paginate(v.r.URL, partitions, lanesPerPage)

	span, _ := time.ParseDuration(v.query("span"))
	var until time.Time
	if seconds, err := strconv.ParseInt(v.query("until"), 10, 64); err == nil {
		until = time.Unix(seconds, 0)
	}

	content.Window = chooseWindow(partitions, span, until, time.Now())
	content.Spans = spanLinks(content.Route, v.query("span"), until.IsZero())
	content.drawLanes(nodes, partitions)

	v.render(page{Template: "leases", Title: "Leases", Section: "leases", Refresh: live, Content: content})
	return nil
}

// listRuns returns the partitions of one route, or of all.
func (v *visit) listRuns(route string) ([]api.Node, []partitionRuns, error) {
	nodes, leases, err := v.listNodesAndLeases(route)
	if err != nil {
		return nil, nil, err
	}

	var history api.History
	if route == "" {
		history, err = v.api.Histories(v.ctx)
	} else {
		history, err = v.api.History(v.ctx, route, "")
	}

	runs := map[[2]string][]api.Run{}
	for _, run := range slices.Backward(history.Runs) {
		key := [2]string{run.Route, run.Partition}
		runs[key] = append(runs[key], run)
	}

	partitions := make([]partitionRuns, len(leases.Leases))
	for i, l := range leases.Leases {
		partitions[i] = partitionRuns{l, runs[[2]string{l.Route, l.Partition}]}
	}

	return nodes.Nodes, partitions, err
}

// sortForLanes puts routes with refused writes first, then broken ones. Each route keeps the order of its partitions.
func sortForLanes(partitions []partitionRuns) {
	interest := map[string]int{}
	for _, p := range partitions {
		if slices.ContainsFunc(p.runs, func(run api.Run) bool { return run.Refusal != nil }) {
			interest[p.Route] = 2
		} else if p.Broken {
			interest[p.Route] = max(interest[p.Route], 1)
		}
	}

	slices.SortStableFunc(partitions, func(a, b partitionRuns) int { return cmp.Compare(interest[b.Route], interest[a.Route]) })
}

// listEvents finds the latest refusals and hand-offs.
func (p *leasesPage) listEvents(partitions []partitionRuns) {
	for _, partition := range partitions {
		for i, run := range partition.runs {
			if run.Refusal != nil {
				p.Refusals = append(p.Refusals, newRefusedWrite(run, partition.runs))
			}

			if i+1 < len(partition.runs) && partition.runs[i+1].Node != run.Node {
				p.HandOffs = append(p.HandOffs, handOff{run, partition.runs[i+1]})
			}
		}
	}

	slices.SortStableFunc(p.Refusals, func(a, b refusedWrite) int { return b.Refusal.Time.Compare(a.Refusal.Time) })
	slices.SortStableFunc(p.HandOffs, func(a, b handOff) int { return b.To.From.Compare(a.To.From) })

	p.RefusalCount = len(p.Refusals)
	p.Refusals, p.HandOffs = p.Refusals[:min(len(p.Refusals), maxListed)], p.HandOffs[:min(len(p.HandOffs), maxListed)]
}

func newRefusedWrite(run api.Run, runs []api.Run) refusedWrite {
	until := strconv.FormatInt(run.Refusal.Time.Add(20*time.Second).Unix(), 10)
	refused := refusedWrite{Run: run, URL: link("/leases", "route", run.Route, "span", "1m", "until", until)}
	if at := slices.IndexFunc(runs, func(other api.Run) bool { return other.Epoch == run.Refusal.Epoch }); at >= 0 {
		refused.Owner = runs[at].Node
	}

	return refused
}

// drawLanes gives live nodes the tints that they have on the page of the cluster.
func (p *leasesPage) drawLanes(nodes []api.Node, partitions []partitionRuns) {
	tintOf, isShown := map[string]int{}, map[string]bool{}
	for i, node := range nodes {
		tintOf[node.Name] = i % tints
	}

	tint := func(node string) int {
		if _, ok := tintOf[node]; !ok {
			tintOf[node] = len(tintOf) % tints
		}

		isShown[node] = true
		return tintOf[node]
	}

	for _, partition := range partitions {
		if len(p.Groups) == 0 || p.Groups[len(p.Groups)-1].Route != partition.Route {
			p.Groups = append(p.Groups, laneGroup{Route: partition.Route})
		}

		group := &p.Groups[len(p.Groups)-1]
		group.Lanes = append(group.Lanes, p.Window.drawLane(partition, tint))
	}

	for _, name := range slices.Sorted(maps.Keys(isShown)) {
		p.Legend = append(p.Legend, nodeTint{name, tintOf[name]})
	}
}

func spanLinks(route, current string, endsNow bool) (links []spanLink) {
	for _, span := range [][2]string{{"Fit", ""}, {"1 min", "1m"}, {"15 min", "15m"}, {"1 h", "1h"}, {"24 h", "24h"}, {"7 days", "168h"}} {
		links = append(links, spanLink{span[0], link("/leases", "route", route, "span", span[1]), endsNow && span[1] == current})
	}

	return links
}
