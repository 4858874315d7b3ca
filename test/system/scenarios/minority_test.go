//go:build servers

package scenarios

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// freezeCount returns how often a test freezes a member. make soak-freezes raises it.
func freezeCount() int {
	count, _ := strconv.Atoi(os.Getenv("MQB_FREEZES"))
	return max(count, 1)
}

// The followers freeze in turn. A node that starts meanwhile joins.
//
//tier:soak
func TestFrozenEtcdFollowerCostsNoEpoch(t *testing.T) {
	t.Parallel()
	etcd := harness.Etcd(t, 3, "--heartbeat-interval=100", "--election-timeout=1000") // etcd's defaults
	cluster := newPinnedCluster(t, etcd.URL())

	cluster.freezeInTurn(func(round int) (string, func()) {
		leader := etcd.Leader(t)
		follower := slices.DeleteFunc(slices.Clone(etcd.Members), func(m *harness.EtcdMember) bool { return m == leader })[round%2]
		follower.Process().Freeze()
		if round == 0 {
			fleettest.Must(t, cluster.Start("newcomer"))
			fleettest.Members(t, cluster.Fleet, len(pinnedNodes)+1)
		}

		cluster.awaitExpiry("")
		return "", func() {
			follower.Process().Thaw()
			follower.AwaitHealthy(t)
		}
	})
}

// The frozen node loses its own lease. It wakes up without a leader, and must not start an election.
func TestFrozenRaftFollowerCostsOtherNodesNoEpoch(t *testing.T) {
	t.Parallel()
	cluster := newPinnedCluster(t, "")

	cluster.freezeInTurn(func(round int) (string, func()) {
		leader := cluster.raftLeader()
		follower := slices.DeleteFunc(slices.Clone(pinnedNodes), func(name string) bool { return name == leader })[round%2]
		cluster.Freeze(follower)
		cluster.awaitExpiry(follower)
		return follower, func() { cluster.Thaw(follower) }
	})
}

// The election may take longer than the gates stay open. A leader that wakes finds all leases expired by its old
// timers. If its raft ticks first, etcd skips the check that it still leads (ensureLeadership in server.go), and
// revokes them through its successor. A lost lease always ends its runs. No other end of a lease is excused.
//
//tier:soak
func TestFrozenEtcdLeaderCostsNoEpochUnlessItRevokesTheLease(t *testing.T) {
	t.Parallel()
	etcd := harness.Etcd(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")
	cluster := newPinnedCluster(t, etcd.URL())

	var leader *harness.EtcdMember
	var expiredBefore int
	cluster.revokedAtThaw = func() int { return expiredLeases(t, leader) - expiredBefore }

	cluster.freezeInTurn(func(int) (string, func()) {
		leader = etcd.Leader(t)
		expiredBefore = expiredLeases(t, leader)
		leader.Process().Freeze()
		cluster.awaitExpiry("")
		return "", func() {
			leader.Process().Thaw()
			leader.AwaitHealthy(t)
		}
	})
}

//tier:soak
func TestFrozenRaftLeaderCostsOtherNodesNoEpoch(t *testing.T) {
	t.Parallel()
	cluster := newPinnedCluster(t, "")

	cluster.freezeInTurn(func(int) (string, func()) {
		leader := cluster.raftLeader()
		cluster.Freeze(leader)
		cluster.awaitExpiry(leader)
		return leader, func() { cluster.Thaw(leader) }
	})
}

// shortOutage is longer than a lease lives.
const shortOutage = 4 * time.Second

// A restart gives each lease its full time again.
//
//tier:soak
func TestShortOutageOfEtcdCostsNoEpoch(t *testing.T) {
	t.Parallel()
	etcd := harness.Etcd(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")
	cluster := newPinnedCluster(t, etcd.URL())

	cluster.freezeInTurn(func(int) (string, func()) {
		etcd.Kill()
		await(t, shortOutage)
		return "", func() { etcd.Start(t) }
	})
}

// In turn, the leader and a follower, both followers, and all three nodes stop.
//
//tier:soak
func TestShortOutageOfRaftCostsNoEpoch(t *testing.T) {
	t.Parallel()
	cluster := newPinnedCluster(t, "")

	cluster.freezeInTurn(func(round int) (string, func()) {
		leader := cluster.raftLeader()
		followers := slices.DeleteFunc(slices.Clone(pinnedNodes), func(name string) bool { return name == leader })
		frozen := [][]string{{leader, followers[0]}, followers, pinnedNodes}[round%3]
		for _, name := range frozen {
			cluster.Freeze(name)
		}

		await(t, shortOutage)
		return "", func() {
			for _, name := range frozen {
				cluster.Thaw(name)
			}
		}
	})
}

var pinnedNodes = []string{"n1", "n2", "n3"}

// pinnedCluster runs one route on each node, named after it. No route may move, so each new epoch is a
// loss. The routes commit each part to the coordinator.
type pinnedCluster struct {
	*fleet.Fleet
	t *testing.T
	// revokedAtThaw returns how many leases the frozen member has revoked since its freeze. It is nil if it may revoke none.
	revokedAtThaw func() int
}

func counterIn(t *testing.T, metrics []byte, name string) int {
	sample := regexp.MustCompile(`(?m)^` + name + ` (\d+)$`).FindSubmatch(metrics)
	if sample == nil {
		t.Fatalf("no %s in %.300s", name, metrics)
	}

	count, _ := strconv.Atoi(string(sample[1]))
	return count
}

// expiredLeases returns how many leases a member has revoked because of its own timers.
func expiredLeases(t *testing.T, member *harness.EtcdMember) int {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+member.Addr+"/metrics", nil)
	fleettest.Must(t, err)
	request.Close = true

	response, err := http.DefaultClient.Do(request)
	fleettest.Must(t, err)
	defer response.Body.Close()

	metrics, err := io.ReadAll(response.Body)
	fleettest.Must(t, err)
	return counterIn(t, metrics, "etcd_debugging_server_lease_expired_total")
}

// grants returns how many leases each node has had, or nil if no revocation is excused. It doesn't count lines of the
// log, which suppresses a warning that repeats within ten seconds.
func (c pinnedCluster) grants() map[string]int {
	if c.revokedAtThaw == nil {
		return nil
	}

	grants := map[string]int{}
	for _, name := range pinnedNodes {
		metrics, err := c.GetFrom(c.t.Context(), name, "/metrics")
		fleettest.Must(c.t, err)
		grants[name] = counterIn(c.t, metrics, "mqb_lease_grants_total")
	}

	return grants
}

// revokedNodes returns the nodes whose lease has ended, but only if the frozen member has revoked as many leases.
func (c pinnedCluster) revokedNodes(grantsBefore, grantsAfter map[string]int) (nodes []string) {
	ended := 0
	for name, before := range grantsBefore {
		if grantsAfter[name] > before {
			nodes, ended = append(nodes, name), ended+grantsAfter[name]-before
		}
	}

	if ended > 0 && ended > c.revokedAtThaw() {
		c.t.Logf("%d leases have ended, but the frozen member has revoked %d", ended, c.revokedAtThaw())
		return nil
	}

	return nodes
}

func newPinnedCluster(t *testing.T, coordinator string) pinnedCluster {
	cluster := pinnedCluster{Fleet: fleettest.New(t, fleettest.Hooks), t: t}
	cluster.Coordinator = coordinator
	for _, name := range pinnedNodes {
		fleettest.Must(t, cluster.Start(name, "MQBD_LABEL=home="+name))
	}

	fleettest.Members(t, cluster.Fleet, len(pinnedNodes))
	in := growing.CSV(t, cluster.Dir, 1, 20)
	for _, name := range pinnedNodes {
		spec := in.Parts(name, cluster.output(name), "batch_size: 2", "roll: {age: 100ms}", "placement: {labels: {home: "+name+"}}")
		fleettest.Apply(t, cluster.Fleet, spec)
	}

	return cluster
}

func (c pinnedCluster) output(node string) string { return filepath.Join(c.Dir, "out-"+node) }

var leaderLine = regexp.MustCompile(`msg="coordinator leader".* leader=(\w+)`)

func (c pinnedCluster) raftLeader() string {
	lines := leaderLine.FindAllStringSubmatch(c.Log(pinnedNodes[0]), -1)
	return lines[len(lines)-1][1]
}

// awaitParts waits until the routes of all nodes but one have committed another part.
func (c pinnedCluster) awaitParts(except string) {
	c.t.Helper()
	for _, name := range pinnedNodes {
		if name != except {
			// The second part proves that the first one was committed.
			fleettest.AwaitParts(c.t, c.output(name), partsIn(c.t, c.output(name))+1)
		}
	}
}

// epochs returns the epoch of each route, once all of them write.
func (c pinnedCluster) epochs() map[string]uint64 {
	c.t.Helper()
	c.awaitParts("")

	epochs := map[string]uint64{}
	for _, name := range pinnedNodes {
		epochs[name] = fleettest.RecordOf(c.t, c.Fleet, name).Epoch
	}

	return epochs
}

// awaitExpiry waits for longer than a lease lives. All routes must still write then, except that of a frozen node.
func (c pinnedCluster) awaitExpiry(frozen string) {
	await(c.t, 2*fleettest.TTL)
	c.awaitParts(frozen)
}

// freezeInTurn freezes and thaws members, again and again. All routes must keep their epochs, except that of the
// node that freeze returns.
func (c pinnedCluster) freezeInTurn(freeze func(round int) (node string, thaw func())) {
	t := c.t
	stalls := watchStalls(t)
	before, grantsBefore := c.epochs(), c.grants()
	for round, repeats := 0, 0; round < freezeCount(); {
		stalls.takeLongest()
		began := time.Now()
		frozen, thaw := freeze(round)
		thaw()
		await(t, time.Second) // for the harm that a member does when it wakes

		after, grantsAfter, stall := c.epochs(), c.grants(), stalls.takeLongest()
		revoked := c.revokedNodes(grantsBefore, grantsAfter)
		var losers []string
		var pause time.Duration
		for _, name := range pinnedNodes {
			if name == frozen {
				continue
			}

			pause = max(pause, longestPause(t, c.output(name), began))
			if slices.Contains(revoked, name) {
				t.Logf("freeze %d: the thaw ended the lease of %s, which cost %d epochs", round+1, name, after[name]-before[name])
			} else if after[name] != before[name] {
				losers = append(losers, fmt.Sprintf("%s (%d, then %d)", name, before[name], after[name]))
			}
		}

		before, grantsBefore = after, grantsAfter
		t.Logf("freeze %d: %d routes lost their epoch; writes paused for %v; the machine stalled for %v",
			round+1, len(losers), pause.Round(time.Millisecond), stall.Round(time.Millisecond))
		switch {
		case len(losers) == 0:
			round++
		case stall > fleettest.TTL/3 && repeats < freezeCount():
			repeats++ // such a stall can end a lease without any fault
		default:
			t.Errorf("freeze %d cost the epochs of %s", round+1, strings.Join(losers, ", "))
			round++
		}
	}
}

// longestPause returns the longest time between two parts, of which the second was written after since.
func longestPause(t *testing.T, dir string, since time.Time) (longest time.Duration) {
	parts, err := filepath.Glob(filepath.Join(dir, "part-*"))
	fleettest.Must(t, err)

	var previous time.Time
	for _, part := range parts {
		info, err := os.Stat(part)
		fleettest.Must(t, err)
		if !previous.IsZero() && info.ModTime().After(since) {
			longest = max(longest, info.ModTime().Sub(previous))
		}

		previous = info.ModTime()
	}

	return longest
}

// stallWatch measures how long this machine keeps a process from its CPU or its disk.
type stallWatch struct {
	mu      sync.Mutex
	longest time.Duration
}

func watchStalls(t *testing.T) *stallWatch {
	file, err := os.Create(filepath.Join(t.TempDir(), "stalls"))
	fleettest.Must(t, err)

	watch, done := &stallWatch{}, make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		defer file.Close()

		last := time.Now()
		for range wait.Ticks(t.Context(), 50*time.Millisecond) {
			_, _ = file.WriteAt([]byte{0}, 0)
			_ = file.Sync()

			watch.mu.Lock()
			watch.longest, last = max(watch.longest, time.Since(last)), time.Now()
			watch.mu.Unlock()
		}
	}()

	return watch
}

func (w *stallWatch) takeLongest() (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()

	longest, w.longest = w.longest, 0
	return longest
}
