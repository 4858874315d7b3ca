//go:build servers

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// ordersRoute reads the six files of feedOrders, as fast as they grow.
const ordersRoute = `routes:
  orders:
    input:
      file: {path: "%[1]s/orders/*.csv", format: csv}
      steps:
        - limiter: {messages_per_second: 60}
        - filter: 'country != "US"'
        - hash: {fields: [email], key: not-a-secret}
        - drop: [card]
    output:
      file: {path: "%[1]s/lake", format: raw, name_by: source_position}
    shared_storage: true
    batch_size: 20
    roll: {age: %[2]s}
`

func feedOrders(t *testing.T, dir string) {
	t.Helper()
	orders := growing.New(t, filepath.Join(dir, "orders"), 60, "id,email,card,amount,country", func(_, i int) string {
		return fmt.Sprintf("%d,customer%d@example.com,4111-%04d,%d.50,%s", i, i%97, i%1000, 7*i%200, []string{"DE", "FR", "US", "PT"}[i%4])
	})
	orders.Add("berlin", "lisbon", "madrid", "oslo", "paris", "vienna")
}

// One cluster is empty, then healthy after a freeze, and then broken.
//
//tier:soak
func TestEachPageInEachStateOfACluster(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	hook, fired := fleettest.Hooked(t, "commit.before-write@16=stop")
	fleettest.Must(t, f.Start("n3", append(hook, "MQB_HOOK_OFF=gate")...))
	fleettest.Members(t, f, 3)

	node, b := connectNode(t, f), newBrowser(t, f.Addr("n1"))
	b.open("/")
	b.await("h1", "Sign in")
	b.inspect("login")

	b.load(consoleURL(t, f))
	b.await("footer", "signed in as")
	b.visit("empty", map[string]string{
		"/": "No routes yet.*mqbctl apply", "/leases": "No partitions yet", "/cluster": "All 3 nodes are active",
		"/dead-letters": "No route has a dlq", "/try": "No route to try", "/routes/orders": "Not found",
	})

	freezeAWriter(t, node, fired)
	startSync(t, node)
	fleettest.Apply(t, f, fmt.Sprintf(ordersRoute, f.Dir, "2s"))
	payments := startPayments(t, node, "payments")
	payments.add(`{"id": 1, "quantity": 1}`)
	node.awaitHealthy(t, "payments", 1)
	if *screenshots != "" {
		node.awaitRoute(t, "orders", "its graph has some points", func(r api.Route) bool { return len(r.Rates()) > 8 })
	}

	b.visit("healthy", map[string]string{
		"/":                            `All 3 routes are running.*\..*orders.*Running.*\d+/s.*exactly-once`,
		"/routes/orders":               `Pipeline.*file.*limiter.*filter.*hash.*drop.*file.*Health.*Versions.*roll.age: "2s"`,
		"/routes/shop":                 `Tables.*The source keeps .* of log.*customers\s+following.*products\s+following`,
		"/routes/orders/rollback?to=1": `Roll orders back to generation 1\?.*roll.age: "1s"`,
		"/leases":                      `The fence has refused \d+ writes?\..*Node n3 tried to write orders/\w+\.csv with epoch \d+, but node n[12] had taken over.*n3, epoch \d+: write refused`,
		"/cluster":                     `All 3 nodes are active.*orders/berlin\.csv`,
		"/dead-letters":                "No dead letter is waiting.*payments",
	})
	b.open("/try?route=orders")
	b.activate("#read button")
	b.await(".tried", `customer0@example\.com.*hash changes it.*[0-9a-f]{64}" changed.*removed.*filter filters it out`)
	b.inspect("healthy-try")

	breakCluster(t, node, payments)
	b.visit("broken", map[string]string{
		"/":                     `2 of 5 routes are quarantined.*, the first since .*\d\d:\d\d\..*1 not answering.*set aside 3 bad records`,
		"/routes/table_dropped": `Quarantined.*The table orders of the output does not exist.*Next: Create the table`,
		"/leases":               "The fence has refused.*table_dropped",
		"/cluster":              "1 of 3 nodes doesn't answer.*Gone",
		"/dead-letters":         "3 dead letters are waiting",
		"/dead-letters/confirm?action=replay&route=payments": `Send 3 dead letters again\?`,
	})
	b.open("/dead-letters?route=payments")
	b.activate("#letters a")
	b.await("#letter", "Save and send again")
	b.inspect("broken-letter")

	b.open("/")
	f.Kill("n1")
	b.await("#stale", `out of date.*state of \d+ s ago.*doesn't answer`)
	b.await("h1", "2 of 5 routes")
	b.inspect("stale")
}

// visit waits until each page matches its pattern, and inspects it.
func (b *browser) visit(state string, patterns map[string]string) {
	b.t.Helper()
	for path, pattern := range patterns {
		b.open(path)
		b.await("main", pattern)

		name, _, _ := strings.Cut(strings.ReplaceAll(path, "/", "-"), "?")
		b.inspect(state + strings.TrimSuffix(name, "-"))
	}
}

// freezeAWriter lets n3 freeze just before a write, and wakes it when others have its partitions.
func freezeAWriter(t *testing.T, node *testNode, fired string) {
	t.Helper()
	feedOrders(t, node.Dir)
	fleettest.Apply(t, node.Fleet, fmt.Sprintf(ordersRoute, node.Dir, "1s"))
	fleettest.AwaitFile(t, fired, patience)
	node.MarkFrozen("n3")

	fleettest.Must(t, node.MovedFrom(t.Context(), "n3", 6))
	node.Thaw("n3")
	fleettest.AwaitLog(t, node.Fleet, "n3", "by=fence", patience)
	fleettest.Members(t, node.Fleet, 3)
}

func startSync(t *testing.T, node *testNode) {
	t.Helper()
	server := harness.Postgres(t)
	source, target := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, source, `CREATE TABLE customers (id int PRIMARY KEY); CREATE TABLE products (id int PRIMARY KEY);
		INSERT INTO customers SELECT generate_series(1, 1200); INSERT INTO products SELECT generate_series(1, 80)`)
	node.apply(t, "shop", fmt.Sprintf("sync: {url: %q}", source), fmt.Sprintf("sync: {url: %q}", target))
}

func breakCluster(t *testing.T, node *testNode, payments *paymentRoute) {
	t.Helper()
	node.Kill("n2")
	breakages := fiveBreakages(t)
	for _, name := range []string{"password_changed", "table_dropped"} {
		breakages[name](t, node, name).breakIt()
	}

	payments.add(`{"id": 2, "quantity": "two"}`, `{"id": 3, "quantity": "a dozen"}`, `{"id": 4, "quantity": -1}`)
	node.awaitRoute(t, "payments", "it has three letters", func(r api.Route) bool { return r.DeadLettered == 3 })
	fleettest.Must(t, node.Until(t.Context(), patience, "n2 has no partition", func(l fleet.Leases) bool { return l.Count("", "n2") == 0 }))
}

// paymentRoute moves the lines of a growing file to a table. Its dlq is a file.
type paymentRoute struct {
	t          *testing.T
	input, url string
}

func startPayments(t *testing.T, node *testNode, name string) *paymentRoute {
	t.Helper()
	dir := t.TempDir()
	r := &paymentRoute{t: t, input: fleettest.Write(t, dir, "payments.jsonl", ""), url: harness.Postgres(t).NewDatabase(t)}
	harness.PostgresExec(t, r.url, "CREATE TABLE payments (id int PRIMARY KEY, quantity int CHECK (quantity > 0))")
	fleettest.Apply(t, node.Fleet, fmt.Sprintf(`routes:
  %q:
    input:
      file: {path: %q, format: raw}
    output:
      sqlx: {url: %q, table: payments, columns: auto}
      steps: [{dlq: {endpoint: {file: {path: %q}}}}]
    shared_storage: true
`, name, r.input, r.url, filepath.Join(dir, "rejected.jsonl")))

	return r
}

func (r *paymentRoute) add(lines ...string) {
	r.t.Helper()
	file, err := os.OpenFile(r.input, os.O_APPEND|os.O_WRONLY, 0)
	fleettest.Must(r.t, err)
	defer file.Close()

	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	fleettest.Must(r.t, err)
}

// rows returns the table as id:quantity.
func (r *paymentRoute) rows() string {
	return harness.PostgresValue[string](r.t, r.url, "SELECT coalesce(string_agg(id || ':' || quantity, ' ' ORDER BY id), '') FROM payments")
}
