//go:build servers

package library

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// fault stops the node that reaches a point between two steps of Once.
type fault struct {
	point, action string
}

func (f fault) leavesDoubt() bool {
	return f.point == "once.started" || f.point == "once.before-effect" || f.point == "once.after-effect"
}

// stormSize returns the charges and the faults. MQB_ONCE_CHARGES turns on all faults.
func stormSize() (charges int, faults []fault) {
	charges, _ = strconv.Atoi(os.Getenv("MQB_ONCE_CHARGES"))
	if charges == 0 {
		return 300, []fault{{"once.after-effect", "kill"}, {"once.started", "stop"}}
	}

	for _, point := range []string{"once.before-start", "once.started", "once.before-effect", "once.after-effect", "once.stored", "commit.before-write"} {
		faults = append(faults, fault{point, "kill"}, fault{point, "stop"})
	}

	return charges, faults
}

// onceStorm plays the operator of a cluster whose nodes are killed and frozen.
type onceStorm struct {
	t     *testing.T
	fleet *fleet.Fleet
	shop  *shop
	hooks string // directory for orders
	fired string // file with a line for each fault

	reported int
	skipped  map[string]bool
}

var nodeNames = []string{"a", "b", "c"}

func TestOnceChargesNoOrderTwiceInAStorm(t *testing.T) {
	t.Parallel()
	s := &onceStorm{t: t, fleet: newShopFleet(t), shop: newShop(t), hooks: t.TempDir(), skipped: map[string]bool{}}
	s.fired = filepath.Join(t.TempDir(), "fired")
	s.fleet.Env = append(s.fleet.Env, "MQB_HOOK_DIR="+s.hooks, "MQB_HOOK_FILE="+s.fired)
	fleettest.Start(t, s.fleet, nodeNames...)
	fleettest.Apply(t, s.fleet, exampleRoute(t, s.shop)+
		fmt.Sprintf("      middlewares: [{dlq: {endpoint: {shop_receipts: {url: %q}}}}]\n", s.shop.URL+"/letters"))

	charges, faults := stormSize()
	for round, next := range faults {
		before, after := charges*round/len(faults), charges*(round+1)/len(faults)
		s.shop.addOrders(after-before, func(total int) {
			if total == (before+after)/2 {
				_ = os.WriteFile(filepath.Join(s.hooks, next.point+"="+next.action), nil, 0o600)
			}
		})
		s.survive(next, s.awaitVictim(round))
	}

	s.shop.checkBooks(t, s.skipped)
	t.Logf("%d orders, %d faults, %d doubts reported, %d skipped", charges, len(faults), s.reported, len(s.skipped))
}

// awaitVictim returns the node at which the fault of a round has fired.
func (s *onceStorm) awaitVictim(round int) (victim string) {
	harness.Eventually(s.t, 3*time.Minute, func() error {
		text, _ := os.ReadFile(s.fired)
		fields := strings.Fields(string(text))
		if len(fields) < 2*(round+1) {
			s.resolveDoubts("skip", "") // a starved node may lose its lease during an effect
			return errors.New("the fault has not fired")
		}

		victim = nodeNames[slices.IndexFunc(nodeNames, func(name string) bool { return strconv.Itoa(s.fleet.Pid(name)) == fields[2*round+1] })]
		return nil
	})

	return victim
}

// survive lets the other nodes finish the round, and only then brings the victim back.
func (s *onceStorm) survive(f fault, victim string) {
	decision := "repeat"
	if f.action == "kill" {
		<-s.fleet.Exited(victim)
	} else if s.fleet.MarkFrozen(victim); f.point == "once.before-effect" {
		decision = "skip" // it will send its request when it wakes up
	}

	before := s.reported
	harness.Eventually(s.t, 3*time.Minute, func() error {
		s.resolveDoubts(decision, victim)
		return s.shop.checkComplete()
	})
	if f.leavesDoubt() && s.reported == before {
		s.t.Errorf("%v: no doubt was reported", f)
	}

	if f.action == "kill" {
		fleettest.Must(s.t, s.fleet.Start(victim))
	} else {
		s.fleet.Thaw(victim)
	}

	fleettest.Members(s.t, s.fleet, len(nodeNames))
}

// resolveDoubts looks up the key at which the route has stopped, and stores the answer. ifUnpaid is the
// decision for an order of the victim that the shop has not charged.
func (s *onceStorm) resolveDoubts(ifUnpaid, victim string) {
	leases, err := s.fleet.Leases(s.t.Context())
	if err != nil || leases.Count("quarantined", "") == 0 {
		return
	}

	var listed struct{ Doubts []struct{ Key, Node string } }
	out, err := s.fleet.Ctl(s.t.Context(), "once", "list", "orders", "-o", "json")
	if err != nil {
		return
	}

	fleettest.Must(s.t, json.Unmarshal(out, &listed))
	for _, doubt := range listed.Doubts {
		if !strings.Contains(leases[0].Reason, strconv.Quote(doubt.Key)) {
			continue // the status is older than the list
		}

		id := strings.TrimPrefix(doubt.Key, "charge/")
		decision := []string{"--as", "skip"}
		if receipt := s.shop.lookUp(id); receipt != "" {
			decision = []string{"--as", "done", "--result", receipt}
		} else if doubt.Node == victim {
			decision = []string{"--as", ifUnpaid}
		}

		if _, err := s.fleet.Ctl(s.t.Context(), append([]string{"once", "resolve", "orders", doubt.Key}, decision...)...); err != nil {
			s.t.Logf("resolve %s: %v", doubt.Key, err)
			return
		}

		s.reported++
		if decision[1] == "skip" {
			s.skipped[id] = true
		}
	}
}
