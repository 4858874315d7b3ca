//go:build servers

package console

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

//tier:soak
func TestABrokenRouteNamesItsCauseAndTheNextStep(t *testing.T) {
	t.Parallel()
	checkBreakages(t, fiveBreakages(t))
}

// checkBreakages breaks and repairs routes side by side, on one node.
func checkBreakages(t *testing.T, breakages map[string]breakage) {
	t.Helper()
	node := startNode(t)
	for name, start := range breakages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkBreakage(t, node, name, start(t, node, name))
		})
	}
}

func checkBreakage(t *testing.T, node *testNode, name string, broken brokenRoute) {
	t.Helper()
	cause, next := regexp.MustCompile(broken.cause), regexp.MustCompile(broken.next)
	isNamed := func(r api.Route) bool {
		return r.Trouble != nil && r.Trouble.Stopped && cause.MatchString(r.Trouble.Cause) && next.MatchString(r.Trouble.Next)
	}

	began := time.Now()
	broken.breakIt()
	trouble := node.awaitRoute(t, name, "it says "+broken.cause, isNamed).Trouble
	t.Logf("named after %.1f s: %+v", time.Since(began).Seconds(), *trouble)

	if trouble.Since.Before(began.Add(-time.Second)) || trouble.Since.After(time.Now()) {
		t.Errorf("it broke at %v, but the trouble is since %v", began, trouble.Since)
	}

	if strings.Contains(trouble.Cause+trouble.Next, secretValue) || strings.Contains(trouble.Detail, "first-password") {
		t.Errorf("the trouble shows a value or a password: %+v", trouble)
	}

	detailed, err := node.api.Route(t.Context(), name)
	fleettest.Must(t, err)
	for _, check := range detailed.Health.Checks {
		if (check.State == api.HealthFailed) != (check.Name == broken.check) {
			t.Errorf("only the check %s should fail: %+v", broken.check, detailed.Health.Checks)
		}
	}

	printed, err := node.Ctl(t.Context(), "routes", name)
	fleettest.Must(t, err)
	if !strings.Contains(string(printed), "  cause: "+trouble.Cause+"\n  next:  ") {
		t.Errorf("mqbctl routes lacks the cause:\n%s", printed)
	}

	began = time.Now()
	broken.repair()
	node.awaitHealthy(t, name, 2)
	t.Logf("cleared after %.1f s", time.Since(began).Seconds())
}
