package console

import (
	"cmp"
	"slices"

	"github.com/mqbridge/mqb/cluster/api"
)

type outagePage struct {
	*api.Outage
	Failure *api.Error
	Groups  []*partitionGroup
	Pager   pager
}

// partitionGroup has the partitions of a route with the same owner, state and reason. Lease is the first of them.
type partitionGroup struct {
	api.Lease
	Count       int
	Label, Tone string
}

// showOutage shows what the nodes themselves know, if a page has failed because this one lacks the coordinator.
func (v *visit) showOutage(err error) (isShown bool) {
	outage, failure := v.api.ExplainFailure(v.ctx, err)
	if outage == nil {
		return false
	}

	content := outagePage{Outage: outage, Failure: failure}
	content.Groups, content.Pager = paginate(v.r.URL, groupPartitions(outage.Partitions.Leases), routesPerPage)

	shown := page{Template: "outage", Title: "Outage", Refresh: live, Content: content}
	if !v.isPoll() { // a live page takes only an answer with the status 200
		shown.Status = failure.HTTPStatus()
	}

	v.render(shown)
	return true
}

// groupPartitions puts broken partitions first.
func groupPartitions(leases []api.Lease) (groups []*partitionGroup) {
	byKey := map[[4]string]*partitionGroup{}
	for _, l := range leases {
		key := [4]string{l.Route, l.Owner, string(l.State), l.Reason}
		if byKey[key] == nil {
			byKey[key] = &partitionGroup{Lease: l}
			byKey[key].Label, byKey[key].Tone = describeLease(l)
			groups = append(groups, byKey[key])
		}

		byKey[key].Count++
	}

	rank := map[bool]int{false: 1}
	slices.SortStableFunc(groups, func(a, b *partitionGroup) int { return cmp.Compare(rank[a.Broken], rank[b.Broken]) })
	return groups
}
