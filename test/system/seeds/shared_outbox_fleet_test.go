//go:build servers

package seeds

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// bridge is a fleet with the route bridge from one MQTT broker to another, through an outbox in PostgreSQL.
type bridge struct {
	*fleet.Fleet
	t              *testing.T
	database       string
	source, target *harness.MosquittoServer
	producer       *harness.MQTTClient
	published      int
}

const outboxPatience = 2 * time.Minute

// newBridge starts no node yet. The source sends at most 20 messages that aren't acknowledged.
func newBridge(t *testing.T) *bridge {
	t.Helper()
	t.Parallel()
	b := &bridge{Fleet: fleettest.New(t, fleettest.Hooks), t: t, database: harness.Postgres(t).NewDatabase(t)}
	b.source, b.target = harness.StartMosquitto(t, "allow_anonymous true", "max_inflight_messages 20"), harness.StartMosquitto(t)
	b.producer = b.source.Client(t, "", "in")
	return b
}

func (b *bridge) spec(outbox, topic string) string {
	return fmt.Sprintf(`routes:
  bridge:
    delivery_mode: shared_outbox
    outbox: {url: %q, %s}
    batch_size: %d
    reconnect_interval_ms: 200
    input: {mqtt: {url: %q, topic: in, max_inflight: 20}}
    output: {mqtt: {url: %q, topic: %s}}
`, b.database, outbox, bridgeBatch, b.source.URL(), b.target.URL(), topic)
}

// bridgeWindow is how many messages a drainer may have sent without completing them.
const bridgeBatch, bridgeWindow = 25, 2 * 25

func (b *bridge) drainerEpoch() int {
	return harness.PostgresValue[int](b.t, b.database, "SELECT epoch FROM __mqb_outbox_partitions")
}

// publish sends the next n numbers. Each is the id of its message too.
func (b *bridge) publish(n int) {
	b.t.Helper()
	for range n {
		b.producer.Send(b.t, numbered(b.published))
		b.published++
	}
}

func numbered(n int) *paho.Publish {
	id := strconv.Itoa(n)
	return &paho.Publish{Payload: []byte(id), Properties: &paho.PublishProperties{User: paho.UserProperties{{Key: "mq_bridge.message_id", Value: id}}}}
}

func (b *bridge) count(condition string) int {
	return harness.PostgresValue[int](b.t, b.database, "SELECT count(*) FROM __mqb_outbox WHERE "+condition)
}

func (b *bridge) awaitCount(condition string, want int) {
	b.t.Helper()
	fleettest.Must(b.t, fleet.Eventually(b.t.Context(), outboxPatience, func() error {
		if got := b.count(condition); got != want {
			return fmt.Errorf("%d rows with %s, want %d", got, condition, want)
		}

		return nil
	}))
}

// awaitLease waits until the partition of a route is as wanted.
func (b *bridge) awaitLease(route, what string, ok func(fleet.Lease) bool) (found fleet.Lease) {
	b.t.Helper()
	fleettest.Must(b.t, b.Until(b.t.Context(), outboxPatience, route+" "+what, func(leases fleet.Leases) bool {
		at := slices.IndexFunc(leases, func(l fleet.Lease) bool { return l.Route == route && ok(l) })
		if at >= 0 {
			found = leases[at]
		}

		return at >= 0
	}))

	return found
}

func isRunning(l fleet.Lease) bool { return l.State == "running" }

func (b *bridge) ctl(args ...string) string {
	b.t.Helper()
	out, err := b.Ctl(b.t.Context(), args...)
	fleettest.Must(b.t, err)
	return string(out)
}

func (b *bridge) expectRefusal(words string, args ...string) {
	b.t.Helper()
	if out, err := b.Ctl(b.t.Context(), args...); err == nil || !strings.Contains(err.Error(), words) {
		b.t.Fatalf("%s: want a refusal with %q, got %v\n%s", args, words, err, out)
	}
}

// strike stops the drainer after the broker has confirmed messages, and before the outbox knows. It
// returns the node. Messages keep arriving.
func (b *bridge) strike(hooks, signal string, names []string) string {
	b.t.Helper()
	fired := hooks + ".fired"
	_ = os.Remove(fired)
	fleettest.Write(b.t, hooks, "outbox.sent="+signal, "")

	at := -1
	fleettest.Must(b.t, fleet.Eventually(b.t.Context(), outboxPatience, func() error {
		b.publish(30)
		line, _ := os.ReadFile(fired)
		if at = slices.IndexFunc(names, func(name string) bool { return string(line) == fmt.Sprintln("outbox.sent", b.Pid(name)) }); at < 0 {
			return fmt.Errorf("no drainer has sent anything: %q", line)
		}

		return nil
	}))

	return names[at]
}

// MQB_OUTBOX_OUTAGE is how long the target is away at least, such as 1m. It also adds rounds of failures.
func TestASharedOutboxBridgesAnOutageAndFailuresOfItsDrainer(t *testing.T) {
	outage, _ := time.ParseDuration(os.Getenv("MQB_OUTBOX_OUTAGE"))
	b, names, hooks := newBridge(t), []string{"a", "b", "c"}, t.TempDir()+"/hooks"
	fleettest.Must(t, os.Mkdir(hooks, 0o755))
	start := func(name string) {
		fleettest.Must(t, b.Start(name, "MQB_HOOK_DIR="+hooks, "MQB_HOOK_FILE="+hooks+".fired"))
	}
	for _, name := range names {
		start(name)
	}

	fleettest.Members(t, b.Fleet, len(names))
	fleettest.Must(t, b.target.Client(t, "reader", "out").Disconnect(&paho.Disconnect{}))
	b.target.Process().Stop()
	fleettest.Apply(t, b.Fleet, b.spec("max_depth: 1000000", "out"))
	b.awaitLease("bridge", "runs", isRunning)

	// More messages arrive than the source sends without acknowledgements.
	for began := time.Now(); b.published == 0 || time.Since(began) < outage; {
		b.publish(200)
		b.awaitCount("completed_at = 0", b.published)
	}

	during := b.published
	b.awaitLease("bridge.outbox", "says why it waits", func(l fleet.Lease) bool { return strings.Contains(l.Reason, "mqtt") })
	b.target.Restart(t)
	reader := b.target.Client(t, "reader", "out")
	var got []*paho.Publish
	firstEpoch := 0
	fleettest.Must(t, fleet.Eventually(t.Context(), outboxPatience, func() error {
		firstEpoch = cmp.Or(firstEpoch, b.drainerEpoch())
		if got = append(got, reader.Take(t)...); b.count("completed_at = 0") > 0 {
			return fmt.Errorf("%d of %d messages have arrived", len(got), during)
		}

		return nil
	}))

	got = append(got, reader.Take(t)...)
	firstEpoch = cmp.Or(firstEpoch, b.drainerEpoch())
	caughtUp := len(got)
	if ended := b.drainerEpoch() - firstEpoch; caughtUp < during || caughtUp > during+ended*bridgeWindow {
		t.Errorf("%d of %d messages arrived after the outage, and %d drainers ended", caughtUp, during, ended)
	}

	strikes := 0
	for range 1 + int(outage/(15*time.Second)) {
		killed := b.strike(hooks, "kill", names)
		<-b.Exited(killed)
		start(killed)
		fleettest.Members(t, b.Fleet, len(names))

		frozen := b.strike(hooks, "stop", names)
		b.MarkFrozen(frozen)
		b.publish(100)
		b.awaitCount("completed_at > 0", b.published)
		b.Thaw(frozen)
		fleettest.Members(t, b.Fleet, len(names))
		strikes += 2
	}

	// The outbox drops what the producer sends again.
	b.producer.Send(t, numbered(0), numbered(b.published-1))
	b.publish(1)
	b.awaitCount("completed_at > 0", b.published)
	got = append(got, reader.Take(t)...)

	next := 0
	for i, m := range got {
		n, err := strconv.Atoi(string(m.Payload))
		switch {
		case err != nil || n > next || m.Properties.User.Get("mq_bridge.message_id") != string(m.Payload):
			t.Fatalf("message %q with %v arrived, want %d", m.Payload, m.Properties.User, next)
		case n == next:
			next++
		case n < during && i >= caughtUp:
			t.Errorf("message %d was repeated, although it was completed before any failure", n)
		}
	}

	// A busy machine may end more drainers than the test does.
	repeats, ended := len(got)-next, b.drainerEpoch()-firstEpoch
	t.Logf("%d messages, %d of them during the outage; %d repeats after %d kills and freezes, in %d epochs", b.published, during, repeats, strikes, ended+1)
	if next != b.published || repeats < strikes || repeats > ended*bridgeWindow {
		t.Errorf("%d of %d messages arrived, with %d repeats; each of %d failures repeats 1 to %d", next, b.published, repeats, ended, bridgeWindow)
	}
}

//tier:soak
func TestOperatorsCannotLoseTheMessagesOfASharedOutboxByAccident(t *testing.T) {
	b := newBridge(t)
	fleettest.Start(t, b.Fleet, "a")
	file := func(text string) string { return fleettest.Write(t, b.Dir, "next.yaml", text) }
	const settings = "max_depth: 10, retention: 1s"
	reader := b.target.Client(t, "reader", "out")
	fleettest.Apply(t, b.Fleet, b.spec(settings, "wrong"))
	b.awaitLease("bridge", "runs", isRunning)
	b.awaitLease("bridge.outbox", "runs", isRunning)
	b.ctl("pause", "bridge.outbox")
	b.awaitLease("bridge.outbox", "has stopped", func(l fleet.Lease) bool { return l.Owner == "" })

	// A full outbox stops the reader.
	b.publish(100)
	b.awaitLease("bridge", "is full", func(l fleet.Lease) bool { return strings.Contains(l.Reason, "the outbox is full") })
	waiting := b.count("true")
	if waiting < 10 || waiting > 10+bridgeBatch {
		t.Errorf("%d messages wait, with max_depth: 10", waiting)
	}

	fleettest.Must(t, fleet.Eventually(t.Context(), outboxPatience, func() error {
		if leases := b.ctl("leases", "-o", "json"); !regexp.MustCompile(fmt.Sprintf(`"lag": ?%d,`, waiting)).MatchString(leases) {
			return fmt.Errorf("no lag of %d in %s", waiting, leases)
		}

		return nil
	}))

	refusal := fmt.Sprintf("its outbox still has %d messages", waiting)
	direct := strings.Replace(strings.Replace(b.spec(settings, "out"), "shared_outbox", "direct_hold", 1), "outbox: {", "# {", 1)
	b.expectRefusal(refusal, "delete", "bridge")
	b.expectRefusal("mqbctl delete bridge deletes both", "delete", "bridge.outbox")
	b.expectRefusal(refusal, "apply", file(b.spec(settings, "out")))
	b.expectRefusal(refusal, "apply", file(b.spec("table: other", "wrong")), "--position", "keep")
	b.expectRefusal(refusal, "apply", file(direct), "--position", "keep")
	b.expectRefusal("the drainer of route bridge", "apply", file("bridge.outbox: {input: {static: x}}"))

	// The operator decides that they go to the new output. Their rows are purged after the retention.
	b.ctl("apply", file(b.spec(settings, "out")), "--position", "keep")
	b.ctl("resume", "bridge.outbox")
	var got []string
	fleettest.Must(t, fleet.Eventually(t.Context(), outboxPatience, func() error {
		if got = append(got, payloadsOf(reader.Take(t))...); len(got) < b.published {
			return fmt.Errorf("%d messages have arrived", len(got))
		}

		return nil
	}))

	b.awaitCount("true", 0)
	expect(t, "messages", fmt.Sprint(len(got)+len(reader.Take(t))), fmt.Sprint(b.published))

	// An empty outbox can be given up, and the route continues.
	b.ctl("apply", file(direct), "--position", "keep")
	fleettest.Must(t, b.Until(t.Context(), outboxPatience, "only the route is left", func(leases fleet.Leases) bool {
		return len(leases) == 1 && leases[0].Route == "bridge" && isRunning(leases[0])
	}))

	b.ctl("apply", file(b.spec("", "out")), "--position", "keep")
	b.awaitLease("bridge.outbox", "runs", isRunning)
	b.target.Process().Stop()
	b.publish(1)
	b.awaitCount("completed_at = 0", 1)
	b.ctl("delete", "bridge", "--discard-outbox")
	b.awaitCount("true", 0)

	fleettest.Apply(t, b.Fleet, b.spec("", "out"))
	b.awaitLease("bridge", "runs", isRunning)
	b.ctl("delete", "bridge")
	if routes := b.ctl("routes"); strings.Contains(routes, "bridge") {
		t.Errorf("after the delete:\n%s", routes)
	}
}
