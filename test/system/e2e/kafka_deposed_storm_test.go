//go:build servers && soak

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	// Each route has its own clients, which each ask a random broker for the leader.
	deposedRoutes = 4
	// On each of three nodes, all producers have several partitions.
	deposedPartitions = 42
	deposedPatience   = 4 * time.Minute
)

// deposedStorm copies one topic to several. Each partition gets the numbers from 0.
type deposedStorm struct {
	t     *testing.T
	nodes *fleet.Fleet
	pair  *harness.KafkaPair
	judge *kgo.Client

	sent   [deposedPartitions]int
	copied map[string]*[deposedPartitions]int // by topic
}

// Hazard: a broker that has lost its controller answers with old positions, while partitions change their owners.
// MQB_STORM_RELEASE is a commit whose programs run instead.
func TestHandOffsBesideADeposedKafkaLeaderLoseAndDoubleNothing(t *testing.T) {
	nodes := fleettest.New(t, fleettest.Hooks)
	if commit := os.Getenv("MQB_STORM_RELEASE"); commit != "" {
		nodes.Bin = harness.BuildRelease(t, commit)
	}

	nodes.TTL = 15 * time.Second
	storm := &deposedStorm{t: t, nodes: nodes, pair: harness.StartKafkaPair(t), copied: map[string]*[deposedPartitions]int{}}
	fleettest.Start(t, nodes, "n1")
	storm.start()

	for _, name := range []string{"n2", "n3"} {
		storm.round("join "+name, func() {
			fleettest.Must(t, nodes.Start(name))
			storm.awaitShare(name)
		})
	}

	for _, name := range []string{"n1", "n3"} {
		storm.round("drain "+name, func() {
			storm.ctl("drain", name)
			storm.await(name+" is empty", func(leases fleet.Leases) bool { return leases.Count("running", name) == 0 })
		})
		storm.round("undrain "+name, func() {
			storm.ctl("undrain", name)
			storm.awaitShare(name)
		})
	}

	storm.round("kill n2", func() {
		nodes.Kill("n2")
		storm.send()
		fleettest.Must(t, nodes.Start("n2"))
		storm.awaitShare("n2")
	})

	storm.send()
	for _, name := range stormNodes {
		for line := range strings.Lines(nodes.Log(name)) {
			if strings.Contains(line, "checkpoint reset") || strings.Contains(line, "find-hanging") {
				t.Fatalf("%s advises to repair what is intact: %s", name, line)
			}
		}
	}
}

func (s *deposedStorm) start() {
	s.pair.CreateOnSecond(s.t, ckpt.Topic, 16, "cleanup.policy", "compact")
	s.pair.CreateOnFirst(s.t, "orders", deposedPartitions)

	routes := "routes:\n"
	s.judge = s.pair.First.Client(s.t, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for i := range deposedRoutes {
		topic := fmt.Sprint("copy", i)
		s.pair.CreateOnFirst(s.t, topic, deposedPartitions)
		s.judge.AddConsumeTopics(topic)
		s.copied[topic] = new([deposedPartitions]int)
		routes += fmt.Sprintf(`  %[1]s:
    input: {kafka: {url: %[2]q, topic: orders, group_id: %[1]s}}
    output: {kafka: {url: %[3]q, topic: %[1]s, transactions: true}}
    faithful_copy: true
`, topic, s.pair.First.Addr, s.pair.URL)
	}

	fleettest.Apply(s.t, s.nodes, routes)
}

// round changes the owners while the deposed leader lacks the last commits. The routes must also work before it rejoins.
func (s *deposedStorm) round(what string, change func()) {
	began := time.Now()
	s.send()
	s.pair.Isolate(s.t)
	s.send()
	s.pair.AdmitClients(s.t)

	change()
	s.send()
	s.pair.Rejoin(s.t)
	s.t.Logf("%s: %v", what, time.Since(began).Round(time.Second))
}

// send writes to each partition, and waits for the copies. Some partitions commit once, and others several times.
func (s *deposedStorm) send() {
	s.t.Helper()
	for _, share := range []float64{1, 0.3, 0.3} {
		var records []*kgo.Record
		for partition := range int32(deposedPartitions) {
			if rand.Float64() < share {
				records = append(records, &kgo.Record{Topic: "orders", Partition: partition, Value: fmt.Append(nil, s.sent[partition])})
				s.sent[partition]++
			}
		}

		s.pair.First.Produce(s.t, records...)
		s.await("all records are copied", func(fleet.Leases) bool {
			for _, counts := range s.copied {
				if *counts != s.sent {
					return false
				}
			}

			return true
		})
	}
}

// await judges the copies until a condition holds.
func (s *deposedStorm) await(what string, holds func(fleet.Leases) bool) {
	s.t.Helper()
	err := s.nodes.Until(s.t.Context(), deposedPatience, what, func(leases fleet.Leases) bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), 200*time.Millisecond)
		defer cancel()

		for record := range s.judge.PollFetches(ctx).RecordsAll() {
			next := &s.copied[record.Topic][record.Partition]
			switch number, _ := strconv.Atoi(string(record.Value)); {
			case number < *next:
				s.t.Fatalf("%s-%d has record %d twice", record.Topic, record.Partition, number)
			case number > *next:
				s.t.Fatalf("%s-%d lacks record %d", record.Topic, record.Partition, *next)
			}

			*next++
		}

		return holds(leases)
	})
	fleettest.Must(s.t, err)
}

func (s *deposedStorm) awaitShare(name string) {
	s.t.Helper()
	s.await(name+" has its share", func(leases fleet.Leases) bool { return leases.Count("running", name) > len(leases)/4 })
}

func (s *deposedStorm) ctl(args ...string) {
	s.t.Helper()
	_, err := s.nodes.Ctl(s.t.Context(), args...)
	fleettest.Must(s.t, err)
}
