//go:build servers

package release

import (
	"fmt"
	"os"
	"regexp"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/etcd"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// pagedPartitions is enough for a node to report them in pages. One route can't have that many.
const pagedPartitions = 258

// During an upgrade, a new node must show the partitions that a node of the release reports in pages.
func pageScenarios() []scenario {
	const route = `{input: {object_store: {url: "file://$DIR/empty/", partitions: %d}}, output: {"null": {}}}`
	routes := fmt.Sprintf("routes:\n  first: %s\n  second: %[1]s\n", fmt.Sprintf(route, pagedPartitions/2))
	return []scenario{{
		name: "status-pages", route: routes, coordinator: "$ETCD", hasNoRecords: true,
		stores: []string{`"pages":64`}, begin: beginPages, resume: resumePages,
	}}
}

func beginPages(s *site) {
	must(s.t, os.Mkdir(s.path("empty"), 0o700))
	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	fleettest.Apply(s.t, f, s.expand(s.route))
	s.awaitPaged(f)

	// A status ends with the lease of its node, which would expire before a test can read it.
	f.Freeze(nodeName)
	s.detachFromLeases()
	f.Kill(nodeName)
}

func resumePages(s *site, _ fixture) {
	f := fleettest.New(s.t, fleettest.Hooks)
	f.Coordinator = s.expand(s.coordinator)
	must(s.t, f.Start("n2"))
	s.awaitPaged(f)
	f.KillAll()
}

// awaitPaged waits until all partitions are shown in the state that only their node knows.
func (s *site) awaitPaged(f *fleet.Fleet) {
	must(s.t, f.Until(s.t.Context(), deadline, "all partitions are shown", func(leases fleet.Leases) bool {
		return leases.Count("done", nodeName) == pagedPartitions
	}))
}

// detachFromLeases makes the keys of the node permanent. Their address becomes one that no other test uses.
func (s *site) detachFromLeases() {
	parsed, err := etcd.ParseURL(s.expand(s.coordinator))
	must(s.t, err)
	coordinator, err := etcd.Open(s.t.Context(), parsed)
	must(s.t, err)
	defer coordinator.Close()

	keys, _, err := coordinator.List(s.t.Context(), "/mqb/")
	must(s.t, err)

	address := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	for _, key := range keys {
		if key.Lease != 0 {
			_, err := coordinator.Txn(s.t.Context(), nil, []lease.Op{lease.Put(key.Key, address.ReplaceAll(key.Value, []byte(vacantAddress)))})
			must(s.t, err)
		}
	}
}

// vacantAddress is among those of the forwarder, and nothing listens there.
const vacantAddress = "127.0.77.1:17000"
