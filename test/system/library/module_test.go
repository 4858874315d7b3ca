//go:build servers

package library

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheStockMqbctlAppliesARouteToAProgramOfAnotherModule(t *testing.T) {
	t.Parallel()
	f, s := newShopFleet(t), newShop(t)
	fleettest.Start(t, f, "a")
	s.addOrders(120, nil)

	file := fleettest.Write(t, t.TempDir(), "routes.yaml", exampleRoute(t, s))
	if out := ctl(t, f, "apply", file); !strings.Contains(out, "at-least-once") {
		t.Errorf("apply printed:\n%s", out)
	}

	harness.Eventually(t, time.Minute, s.checkComplete)
	s.checkBooks(t, nil)

	explained := ctl(t, f, "explain", file)
	for _, want := range []string{"shop_orders → charge → shop_receipts", "charge may give another result", "use Once"} {
		if !strings.Contains(explained, want) {
			t.Errorf("explain lacks %q:\n%s", want, explained)
		}
	}

	shown := ctl(t, f, "routes", "orders", "-o", "yaml")
	if !strings.Contains(shown, "handler") || strings.Contains(shown+explained+f.Log("a"), shopToken) {
		t.Errorf("the route must be shown with its handler, and without its token:\n%s", shown)
	}

	typo := fleettest.Write(t, t.TempDir(), "typo.yaml", strings.Replace(exampleRoute(t, s), "charge:", "chrage:", 1))
	if _, err := f.Ctl(t.Context(), "apply", typo); err == nil || !strings.Contains(err.Error(), `did you mean "charge"?`) {
		t.Errorf("a misspelled handler: %v", err)
	}
}

func TestANodeForgetsTheKeysOfADeletedRoute(t *testing.T) {
	t.Parallel()
	f, s := newShopFleet(t), newShop(t)
	fleettest.Start(t, f, "a")
	s.addOrders(3, nil)
	fleettest.Apply(t, f, exampleRoute(t, s))
	harness.Eventually(t, time.Minute, s.checkComplete)

	ctl(t, f, "delete", "orders")
	ctl(t, f, "once", "forget", "orders")
	if _, err := f.Ctl(t.Context(), "once", "forget", "orders"); err == nil || !strings.Contains(err.Error(), "no keys") {
		t.Errorf("the second forget: %v", err)
	}
}

func TestAnOutputTakesLessThanFortyLines(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile(filepath.Join(shopSource, "output.go"))
	fleettest.Must(t, err)
	if lines := strings.Count(string(source), "\n"); lines >= 40 {
		t.Errorf("the output of the example has %d lines", lines)
	}
}
