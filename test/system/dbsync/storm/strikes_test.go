//go:build servers

package storm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

var nodes = []string{"a", "b", "c"}

// A strike is a place and an action, as MQB_HOOK_DIR spells them.
const (
	beforeCommit = "sync.before-commit"
	afterRange   = "sync.after-range"
	afterReveal  = "sync.after-reveal"
	anywhere     = "anywhere"

	kill   = "=kill"
	freeze = "=stop"
)

// strikePlan has the strikes of each phase, in their order.
type strikePlan struct{ firstCopy, following, newTable []string }

// planStrikes plans that many strikes, and at least one for each phase.
func planStrikes(count int, firstCopy ...string) strikePlan {
	following := []string{beforeCommit + freeze, anywhere + kill, beforeCommit + kill, anywhere + freeze}
	plan := strikePlan{firstCopy: firstCopy[:1], following: []string{following[0]}, newTable: []string{afterReveal + kill}}
	if count > len(firstCopy)+2 {
		plan.firstCopy, plan.newTable = firstCopy, []string{afterRange + freeze, afterReveal + kill}
	}

	for len(plan.firstCopy)+len(plan.following)+len(plan.newTable) < count {
		plan.following = append(plan.following, following[len(plan.following)%len(following)])
	}

	return plan
}

// strikeDuring begins a copy, and handles the strikes at its hooks. They are all ordered first, since the copy
// doesn't wait for the test.
func (s *storm) strikeDuring(begin func(), strikes []string) {
	term := max(s.term(), 1)
	for _, strike := range strikes {
		fleettest.Write(s.t, s.orders, strike, "")
	}

	begin()
	for _, strike := range strikes {
		victim := s.awaitHook(strike)
		term++
		s.revive(victim, strike, func() { s.awaitTerm(term) })
	}

	s.awaitNodes()
}

// strikeFollower strikes the owner while it applies changes, and calls a function before another one takes over.
func (s *storm) strikeFollower(strike string, meanwhile func()) {
	term := s.term()
	var victim string
	switch strike {
	case anywhere + kill:
		victim = s.owner()
		s.fleet.Kill(victim)
	case anywhere + freeze:
		victim = s.owner()
		s.fleet.Freeze(victim)
	default:
		fleettest.Write(s.t, s.orders, strike, "")
		victim = s.awaitHook(strike)
	}

	meanwhile()
	s.revive(victim, strike, func() {
		// A frozen owner wakes up with changes that are older than the target's rows.
		s.awaitTerm(term + 1)
		s.awaitProgress(strike + " of " + victim)
	})
	s.awaitNodes()
	s.awaitProgress("the return of " + victim)
}

// revive brings a victim back. A frozen one stays so until the takeover. A killed one starts at once, because the
// next strike may hit a second node, and one alone has no quorum.
func (s *storm) revive(victim, strike string, awaitTakeover func()) {
	s.struck++
	if strings.HasSuffix(strike, freeze) {
		s.fleet.MarkFrozen(victim)
		awaitTakeover()
		s.fleet.Thaw(victim)
		return
	}

	<-s.fleet.Exited(victim)
	fleettest.Must(s.t, s.fleet.Start(victim))
	awaitTakeover()
}

// hookLog is the file in which each victim writes the hook and its process id.
func (s *storm) hookLog() string { return filepath.Join(s.orders, "fired") }

// awaitHook returns the node that the next strike at a hook has hit.
func (s *storm) awaitHook(strike string) (victim string) {
	point, _, _ := strings.Cut(strike, "=")
	s.await(strike, func() error {
		text, err := os.ReadFile(s.hookLog())
		lines := slices.Collect(strings.Lines(string(text)))
		for _, victim = range nodes {
			if len(lines) > s.hooksFired && lines[s.hooksFired] == point+" "+strconv.Itoa(s.fleet.Pid(victim))+"\n" {
				return nil
			}
		}

		return errors.Join(err, fmt.Errorf("the hooks so far are %q", lines))
	})

	s.hooksFired++
	return victim
}

func (s *storm) owner() (node string) {
	s.await("an owner", func() error {
		leases, err := s.fleet.Leases(s.t.Context())
		if node = leases.Busiest(""); err == nil && leases.Count("running", node) != 1 {
			err = fmt.Errorf("the leases are %v", leases)
		}

		return err
	})
	return node
}

// term returns how often the sync was claimed in the target.
func (s *storm) term() int {
	if !harness.PostgresValue[bool](s.t, s.to, "SELECT to_regclass('__mqb_sync') IS NOT NULL") {
		return 0
	}

	return harness.PostgresValue[int](s.t, s.to, "SELECT value::int FROM __mqb_sync WHERE item = ''")
}

func (s *storm) awaitTerm(want int) {
	s.await("the next owner", func() error {
		if term := s.term(); term < want {
			return fmt.Errorf("the term is %d, want %d", term, want)
		}

		return nil
	})
}
