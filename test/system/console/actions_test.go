//go:build servers

package console

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestTheOverviewNamesFiveCausesAndABadRecordIsFixedOnThePage(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	routes := map[string]brokenRoute{}
	for name, start := range fiveBreakages(t) {
		routes[name] = start(t, node, name)
	}

	b := openConsole(t, node.Fleet)
	b.await("h1", `^All 5 routes are running\.$`)

	began := time.Now()
	for _, route := range routes {
		route.breakIt()
	}

	// The page is not loaded again: it updates itself.
	for name, route := range routes {
		row := fmt.Sprintf(`tbody.failed:has(a[href="/routes/%s"]) `, name)
		b.await(row+".cause", route.cause)
		b.await(row+".since", `^Since \d\d:\d\d:\d\d \(\d+ (s|min)\)$|^Since \w+ \d+, `)
		b.await(row+".next", "^Next: .*"+strings.NewReplacer("`", "", "^", "").Replace(route.next))
	}

	t.Logf("the overview named all five after %.1f s", time.Since(began).Seconds())
	b.await("h1", `^(All 5 routes are \w+|4 of 5 routes are \w+ and 1 \w+|3 of 5 routes are \w+ and 2 \w+), the first since .*\d\d:\d\d\.$`)

	b.open("/routes/password_changed")
	b.activate("#retry button")
	b.await("main", "The route resumes at its position")
	b.open("/")

	// The next step of the bad record is a dlq.
	routes["bad_record"].repair()
	b.await("tbody.warning", `set aside 1 bad record\..*Since .*quantity.*Next: Open the dead letters`)
	b.activate("tbody.warning .next a")
	b.activate("#letters a")
	b.fill("#payload", `{"id": 3, "quantity": 30}`)
	b.activate("#send")
	b.await("main", `Sent 1 dead letter again\..*0 dead letters of bad_record`)

	if got := routes["bad_record"].quantityOf(3); got != 30 {
		t.Errorf("the fixed record has the quantity %d, want 30", got)
	}

	b.open("/")
	b.await(`tbody:not(.warning, .failed):has(a[href="/routes/bad_record"])`, `Running.*\s0$`)
}

//tier:soak
func TestDeadLettersAreSearchedEditedReplayedAndDeleted(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	payments := startPayments(t, node, "payments")
	payments.add(`{"id": 1, "quantity": "one"}`, `{"id": 2, "quantity": -2}`, `{"id": 3, "quantity": -3}`, `{"id": 4, "quantity": -4}`, `{"id": 5, "quantity": "x"}`)

	b := openConsole(t, node.Fleet)
	b.activate(`nav a[href="/dead-letters"]`)
	b.await("h1", "5 dead letters are waiting")
	b.activate("tbody a")
	b.await("#groups", `3\s.*check constraint.*2\s`)

	// A bad search keeps its form.
	b.fill(`[name="filter"]`, "id = 2")
	b.submit()
	b.await(".banner.failed", "use == to compare")

	// An edit that is still wrong stays a letter.
	b.fill(`[name="filter"]`, "id == 1")
	b.submit()
	b.await("h1", "1 dead letter of payments matches")
	b.activate("#letters a")
	b.fill("#payload", "{\"id\": 1,\n\"quantity\": \"uno\"}")
	b.activate("#send")
	b.await("main", `1 failed again.*uno`)
	b.activate("#letters a")
	if draft := evaluate[string](b, `document.getElementById("payload").defaultValue`); draft != "{\"id\": 1,\n\"quantity\": \"uno\"}" {
		t.Errorf("the edit was stored as %q", draft)
	}

	b.activate("#purge")
	b.await("h1", `^Delete 1 dead letter\?$`)
	b.activate("#confirm")
	b.await("main", `Deleted 1 dead letter\.`)

	// An action on a query shows its count first, and leaves a letter alone that arrives after that.
	b.activate("#clear")
	b.activate("#groups a")
	b.fill(`[name="filter"]`, "id > 2")
	b.submit()
	b.activate("#replay-all")
	b.await("main", `Send 2 dead letters again\?.*id > 2.*check constraint`)
	payments.add(`{"id": 6, "quantity": -6}`)
	node.awaitRoute(t, "payments", "it has made six letters", func(r api.Route) bool { return r.DeadLettered == 6 })
	harness.PostgresExec(t, payments.url, "ALTER TABLE payments DROP CONSTRAINT payments_quantity_check")
	b.activate("#confirm")
	b.await("main", `Sent 2 dead letters again\.`)

	b.activate("#clear")
	b.activate("#purge-all")
	b.await("h1", `^Delete 3 dead letters\?$`)
	b.activate("#confirm")
	b.await("main", `Deleted 3 dead letters\..*Nothing is waiting`)

	if rows := payments.rows(); rows != "3:-3 4:-4" {
		t.Errorf("the table has %q, want only the replayed letters", rows)
	}
}

//tier:soak
func TestARouteIsFoundPausedTriedAndRolledBack(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	input, add := growingFile(t)
	add(1)
	node.apply(t, "other", input, `"null": {}`)
	node.apply(t, "orders", input, `"null": {}`)
	node.apply(t, "orders", input+", steps: [{drop: [quantity]}]", `"null": {}`)

	b := openConsole(t, node.Fleet)
	b.fill(`[name="q"]`, "ORD")
	b.submit()
	b.await("tbody th a", "^orders$")
	b.activate("tbody th a")

	b.activate("#pause button")
	b.await("h1", "Paused")
	node.awaitRoute(t, "orders", "it is paused", func(r api.Route) bool { return r.State == lease.StatePaused })
	b.activate("#resume button")
	b.await("h1", "Running|Done")

	b.activate("#try")
	b.activate("#read button")
	b.await(".tried", `Before.*quantity.*drop changes it.*After.*quantity\s+1 removed`)

	b.open("/routes/orders")
	b.activate("#version-1 a")
	b.await(".diff del", "quantity")
	b.activate("form .primary")
	b.await("main", `configuration of generation 1 again.*Generation \d+ current.*rollback to 1`)

	route, err := node.api.Route(t.Context(), "orders")
	if fleettest.Must(t, err); strings.Contains(route.Spec, "drop") {
		t.Errorf("after the rollback, the route is\n%s", route.Spec)
	}

	if log := node.Log("n1"); !regexp.MustCompile(`audit: done" .*client=token-\w+ role=admin address=127\.0\.0\.1:\d+ action="POST /v1/routes/orders/pause" status=200`).MatchString(log) {
		t.Errorf("the audit log lacks the pause:\n%s", log)
	}
}

//tier:soak
func TestARollbackToAnotherInputAsksForThePosition(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	first, _ := growingFile(t)
	second, _ := growingFile(t)
	node.apply(t, "orders", first, `"null": {}`)
	_, err := node.api.Apply(t.Context(), api.File{Text: fmt.Sprintf(`routes: {orders: {input: {%s}, output: {"null": {}}}}`, second)}, "earliest", false)
	fleettest.Must(t, err)

	b := openConsole(t, node.Fleet)
	b.open("/routes/orders/rollback?to=1")
	b.await(".banner.failed", "position")
	b.tabTo("#position")
	b.press("At the s")
	b.activate("form .primary")
	b.await("main", "Position: .*beginning")
	b.activate("form .primary")
	b.await("main", "configuration of generation 1 again")
}

//tier:soak
func TestANodeIsDrainedAndItsPartitionsMoveOnThePage(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	fleettest.Must(t, f.Active(t.Context(), 2))
	feedOrders(t, f.Dir)
	fleettest.Apply(t, f, fmt.Sprintf(ordersRoute, f.Dir, "2s"))
	fleettest.Must(t, f.Until(t.Context(), patience, "n2 has partitions", func(l fleet.Leases) bool { return l.Count("running", "n2") > 0 }))

	b := openConsole(t, f)
	b.activate(`nav a[href="/cluster"]`)
	b.activate(`[data-node="n2"] button`)
	b.await(`[data-node="n2"]`, `Drained.*Undrain.*0 partitions`)
	b.await(`[data-node="n1"]`, `Drain, and stop all routes.*6 partitions`)

	// An update keeps the focus.
	b.tabTo(`[data-node="n2"] button`)
	evaluate[bool](b, `new Promise(done => document.addEventListener("htmx:after:swap", () => done(true)))`)
	b.submit()
	b.await(`[data-node="n2"]`, "Active")

	b.activate(`nav a[href="/leases"]`)
	b.await("#hand-offs", `n2 → n1.*drained`)
	b.activate("#span-3")
	b.await(`.choice [aria-current]`, "^1 h$")
}

func TestABrowserSignsInAndOut(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	address := consoleURL(t, node.Fleet)
	b := newBrowser(t, node.Addr("n1"))
	b.load(address)
	b.await("h1", "No routes yet")
	if cookies := evaluate[string](b, "document.cookie"); cookies != "" {
		t.Errorf("scripts can read %q", cookies)
	}

	// The page shows that the node is away, and continues after its restart.
	node.Kill("n1")
	b.await("#stale", "out of date")
	fleettest.Start(t, node.Fleet, "n1")
	b.await("main:has(#stale[hidden]) h1", "No routes yet")

	address = consoleURL(t, node.Fleet)
	b.load(address)
	b.await("body:has(footer)", "No routes yet")
	b.activate(".who button")
	b.await("h1", "Sign in")
	b.load(address)
	b.await(".banner.failed", "works only once")

	// A token leads to the page that was asked for.
	b.open("/cluster")
	b.fill("#secret", fleettest.UserToken(t))
	b.submit()
	b.await("h1", "The node is active")
}
