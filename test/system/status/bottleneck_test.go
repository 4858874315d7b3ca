//go:build servers

package status

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/message"
)

const endless = 1 << 40

func quietCPU() cluster.CPUUsage { return cluster.CPUUsage{Capacity: 2} }

// startBacklog starts the node n1 with a route whose input has no end, and waits until that is measured.
func (w *world) startBacklog(spec string) {
	if w.measureCPU == nil {
		w.measureCPU = quietCPU
	}

	w.produce(endless)
	w.start("n1")
	w.applyRoute("r", spec)
	w.pass(30 * time.Second)
}

// countWrites returns how many records the route writes in half a minute.
func (w *world) countWrites() int64 {
	before := w.route("n1").Written
	w.pass(30 * time.Second)

	return w.route("n1").Written - before
}

// bottleneck returns that of the route, which the doctor must name in the same words.
func (w *world) bottleneck() api.Bottleneck {
	w.t.Helper()
	r := w.route("n1")
	if r.Bottleneck == nil {
		w.t.Fatalf("no bottleneck: %+v, %+v", r, r.Trouble)
	}

	checks := get[api.Report](w, "n1", "doctor").Checks
	isNamed := slices.Contains(checks, api.Check{Verdict: api.VerdictOK, Check: "scale", Subject: "r", Detail: r.Bottleneck.Cause, Advice: r.Bottleneck.Next})
	saysYes := slices.ContainsFunc(checks, func(check api.Check) bool { return strings.Contains(check.Detail, "would another node help? yes") })
	if !isNamed || saysYes != r.Bottleneck.NodeHelps {
		w.t.Errorf("the route has %+v, but the doctor says %+v", r.Bottleneck, checks)
	}

	return *r.Bottleneck
}

// In most cases, other parts of the route are busy for much of the time too.
func TestEachBottleneckIsNamedAndItsAdviceHelps(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		kind, spec, next string
		partitions       int
		memory           int64
		// old and advised are the text of the spec that the advice changes.
		old, advised string
		nodeHelps    bool
	}{
		"input": {
			spec: "batch_size: 10, input: {pages: {takes: 300ms}, steps: [slow: {takes: 120ms}]}, output: {pool: {takes: 120ms}}",
			next: "Make the system of the input faster", old: "takes: 300ms", advised: "takes: 100ms",
		},
		"input of an unknown size": {
			kind: "input", spec: "batch_size: 10, input: {pages: {takes: 100ms, has_lag: false}}, output: {pool: {}}",
			next: "Make the system of the input faster", old: "takes: 100ms", advised: "takes: 25ms",
		},
		"steps": {
			spec: "concurrency: 1, batch_size: 10, input: {pages: {takes: 60ms}, steps: [slow: {takes: 200ms}]}, output: {pool: {takes: 60ms}}",
			next: "Raise concurrency of the route from 1 to 4, and run `mqbctl apply FILE`.", old: "concurrency: 1", advised: "concurrency: 4",
		},
		"steps with workers": {
			kind: "steps", spec: "concurrency: 2, batch_size: 10, input: {pages: {}, steps: [slow: {takes: 400ms}]}, output: {pool: {takes: 60ms}}",
			next: "from 2 to 8", old: "concurrency: 2", advised: "concurrency: 8",
		},
		"output": {
			spec: "batch_size: 10, input: {pages: {takes: 70ms}, steps: [slow: {takes: 70ms}]}, output: {pool: {takes: 100ms}}",
			next: "Raise batch_size of the route from 10 to 40, and run `mqbctl apply FILE`.", old: "size: 10", advised: "size: 40",
		},
		"output that fills the memory": {
			kind: "output", memory: 1 << 10, spec: "batch_size: 10, input: {pages: {}}, output: {pool: {takes: 100ms}}",
			next: "Raise batch_size", old: "size: 10", advised: "size: 40",
		},
		"connection": {
			partitions: 12, spec: "batch_size: 10, input: {pages: {}}, output: {pool: {takes: 200ms, max_connections: 4}}", nodeHelps: true,
			next: "raise max_connections of the output from 4 to 16, and run `mqbctl apply FILE --position keep`.", old: "connections: 4", advised: "connections: 16",
		},
		"connection that fills the memory": {
			kind: "connection", partitions: 40, memory: 16 << 10, nodeHelps: true,
			spec: "batch_size: 10, input: {pages: {}}, output: {pool: {takes: 50ms, max_connections: 2}}",
			next: "raise max_connections", old: "connections: 2", advised: "connections: 8",
		},
		"memory": {
			partitions: 20, memory: 4 << 10, spec: "batch_size: 10, input: {pages: {}}, output: {pool: {takes: 200ms}}", nodeHelps: true,
			next: "start n1 with a higher --memory.",
		},
		"limiter": {
			spec: "batch_size: 10, input: {pages: {}, steps: [limiter: {messages_per_second: 20}]}, output: {pool: {takes: 10ms}}",
			next: "raise messages_per_second of the limiter, and run `mqbctl apply FILE`.", old: "second: 20", advised: "second: 80",
		},
		"limiter of one output": {
			kind: "limiter", spec: "batch_size: 10, input: {pages: {}}, output: {fanout: [{pool: {}, steps: [limiter: {messages_per_second: 20}]}, {database: {}}]}",
			next: "raise messages_per_second", old: "second: 20", advised: "second: 80",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, cmp.Or(test.partitions, 1), func(w *world) {
				w.budget = message.NewBudget(cmp.Or(test.memory, 1<<20))
				w.startBacklog(test.spec)

				found := w.bottleneck()
				if found.Kind != cmp.Or(test.kind, name) || !strings.Contains(found.Next, test.next) || found.NodeHelps != test.nodeHelps {
					w.t.Fatalf("got %+v", found)
				}

				before := w.countWrites()
				if test.old == "" {
					w.kill("n1")
					w.budget = message.NewBudget(4 * test.memory)
					w.start("n1")
				} else {
					w.applyAsAdvised(strings.Replace(test.spec, test.old, test.advised, 1), found.Next)
				}

				w.pass(30 * time.Second)
				if after := w.countWrites(); after < 2*before {
					w.t.Errorf("%d records before the change, and %d after it", before, after)
				}
			})
		})
	}
}

func (w *world) applyAsAdvised(spec, advice string) {
	w.t.Helper()

	var options catalog.ApplyOptions
	// The speed of a system is a key of its endpoint here.
	if strings.Contains(advice, "--position keep") || strings.HasPrefix(advice, "Make the system") {
		options.Position = catalog.PositionKeep
	}

	applied, err := w.catalog.Apply(w.t.Context(), []byte("routes: {r: {"+spec+"}}"), options)
	w.must(err)
	w.must(applied[0].Err)
}

func TestAnotherNodeHelpsARouteThatWaitsForConnections(t *testing.T) {
	inWorld(t, 12, func(w *world) {
		w.startBacklog("batch_size: 10, input: {pages: {}}, output: {pool: {takes: 200ms, max_connections: 4}}")
		if found := w.bottleneck(); !strings.HasSuffix(found.Next, "Another node would help too.") || found.Shares["connection"] != 0.75 || found.Shares["output"] != 0.25 {
			w.t.Fatalf("got %+v", found)
		}

		before := w.countWrites()
		w.start("n2")
		w.pass(2 * time.Minute)
		if after := w.countWrites(); after < before*3/2 {
			w.t.Errorf("%d records with one node, and %d with two", before, after)
		}
	})
}

// A queue delivers less than a batch at a time, and only its server knows how much waits.
func TestAMeasuredBacklogShowsThatARouteIsBehind(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.measureLag = time.Second
		w.startBacklog("batch_size: 100, input: {pages: {has_lag: false, window: 10}}, output: {pool: {takes: 100ms}}")

		if found := w.bottleneck(); found.Kind != "output" {
			w.t.Errorf("got %+v", found)
		}
	})
}

func TestAFullNodeNeedsCPUsOrAnotherNode(t *testing.T) {
	t.Parallel()
	for partitions, next := range map[int]string{1: "Give n1 more CPUs, since it has none to spare. Another node wouldn't help.", 4: "Add a node, since n1 has no CPU to spare."} {
		t.Run(next, func(t *testing.T) {
			inWorld(t, partitions, func(w *world) {
				w.measureCPU = func() cluster.CPUUsage { return cluster.CPUUsage{Capacity: 2, Used: 2} }
				w.startBacklog("batch_size: 10, input: {pages: {}, steps: [slow: {takes: 200ms}]}, output: {pool: {}}")

				if found := w.bottleneck(); found.Kind != "steps" || found.Next != next {
					w.t.Errorf("got %+v", found)
				}
			})
		})
	}
}

func TestARouteThatKeepsUpGetsNoAdvice(t *testing.T) {
	t.Parallel()
	for name, input := range map[string]string{"known lag": "{}", "unknown lag": "{has_lag: false}"} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				w.measureCPU = quietCPU
				w.start("n1")
				w.applyRoute("r", "batch_size: 100, input: {pages: "+input+"}, output: {pool: {takes: 200ms}}")

				// The output is always busy with these, but each batch takes all that has arrived.
				trickle := func(when string) {
					for range 400 {
						w.produce(1)
						w.pass(50 * time.Millisecond)
					}

					if found := w.route("n1").Bottleneck; found != nil {
						w.t.Errorf("%s: %+v", when, found)
					}
				}

				trickle("with few records")
				w.produce(20_000)
				w.pass(30 * time.Second)
				if found := w.bottleneck(); found.Kind != "output" {
					w.t.Errorf("with a backlog: %+v", found)
				}

				trickle("after the backlog")
				w.pass(2 * time.Minute)
				written, _ := w.measure(func() { w.pass(time.Minute) })
				if found := w.route("n1").Bottleneck; found != nil || written["loads"]+written["status"] > 0 {
					w.t.Errorf("while it is idle: %+v, and the node has written %v", found, written)
				}
			})
		})
	}
}

func TestARouteWhoseInputCannotBeListedIsShownByThatCause(t *testing.T) {
	t.Parallel()
	for kind, shown := range map[cause.Kind]string{cause.Unreachable: "unreachable", cause.Password: "failing"} {
		t.Run(shown, func(t *testing.T) {
			inWorld(t, 1, func(w *world) {
				w.start("n1")
				w.known.Store(&cause.Cause{Kind: kind})
				w.fault.Store(&fault{"list", connectors.ClassConnection, "no answer"})
				w.applyRoute("r", "input: {pages: {}}, output: {pool: {}}")
				w.pass(20 * time.Second)

				if r := w.route("n1"); r.ShownState() != shown || r.State != "unassigned" || !strings.HasPrefix(r.Trouble.Cause, "The input ") {
					w.t.Errorf("it is shown as %s: %+v, %+v", r.ShownState(), r, r.Trouble)
				}

				w.fault.Store(nil)
				w.pass(2 * time.Minute)
				if r := w.route("n1"); r.ShownState() != "running" {
					w.t.Errorf("with its input, it is %s", r.ShownState())
				}
			})
		})
	}
}
