//go:build servers && soak

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// sharedStorm has three nodes and three brokers.
type sharedStorm struct {
	*numberedTopic
	brokers []*harness.KafkaBroker
	orders  string // the directory of strikes to come
}

// unsharedRelease is the last release in which each partition has its own producer.
const unsharedRelease = "62022a7"

var stormNodes = []string{"n1", "n2", "n3"}

// Hazard: partitions that share a producer lose or repeat records when one of them is taken over, when their
// transaction is cut short, or when a node of an older release, which shares nothing, takes them or hands them over.
// MQB_STORM_PARTITIONS is their number.
func TestManyKafkaPartitionsLoseAndDoubleNothingInAStormOfTwoReleases(t *testing.T) {
	partitions, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_STORM_PARTITIONS"), "300"))
	fleettest.Must(t, err)

	nodes := fleettest.New(t, fleettest.Hooks)
	current, previous := nodes.Bin, harness.BuildRelease(t, unsharedRelease)
	storm := &sharedStorm{orders: t.TempDir(), numberedTopic: &numberedTopic{t: t, nodes: nodes, from: "orders", to: "copy", partitions: partitions, patience: 6 * time.Minute}}
	addresses := storm.startBrokers()

	nodes.Bin, nodes.TTL = previous, 15*time.Second
	nodes.Env = []string{"MQB_HOOK_DIR=" + storm.orders, "MQB_HOOK_FILE=" + filepath.Join(storm.orders, "struck")}
	fleettest.Start(t, nodes, stormNodes...)
	storm.start(addresses, 4*time.Second)
	storm.step("start with the older release", func() {})

	nodes.Bin = current
	storm.replace("n1")
	storm.freeze("n1") // the older release takes over from shared producers
	storm.replace("n2")
	storm.freeze("n3") // and the other way round
	storm.replace("n3")

	storm.step("move one partition", func() { storm.moveOne(stormNodes...) })
	storm.strike("tx.before-fence", "stop")
	storm.strike("tx.committed", "kill")
	storm.step("kill a broker", storm.brokers[2].Process().Kill)
	storm.step("start it again", func() { storm.brokers[2].Restart(t) })
	storm.strike("kafka.buffered", "stop")

	nodes.Bin = previous
	for _, name := range stormNodes {
		storm.replace(name)
	}

	storm.check()
}

func (s *sharedStorm) startBrokers() (addresses string) {
	properties := map[string]string{"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
		"transaction.state.log.num.partitions": "3", "default.replication.factor": "2"}
	s.broker = harness.StartKafka(s.t, harness.KafkaOptions{Properties: properties, JVM: []string{"-Xmx1g"}})
	s.brokers = []*harness.KafkaBroker{s.broker, s.broker.Join(s.t, 2, properties), s.broker.Join(s.t, 3, properties)}
	s.broker.ReplicatedTopic(s.t, "all-have-joined", 3, nil)

	_, err := s.broker.Admin(s.t).CreateTopics(s.t.Context(), int32(s.partitions), 2, nil, s.from, s.to)
	fleettest.Must(s.t, err)
	return strings.Join([]string{s.brokers[0].Addr, s.brokers[1].Addr, s.brokers[2].Addr}, ",")
}

// step does something, and waits until all partitions make progress.
func (s *sharedStorm) step(what string, do func()) {
	s.t.Helper()
	began := time.Now()
	do()

	epochs := uint64(0)
	for _, lease := range s.awaitProgress("") {
		epochs += lease.Epoch
	}

	s.t.Logf("%s: %v, %d epochs so far", what, time.Since(began).Round(time.Second), epochs)
}

// awaitShare waits until a node that was away has a fair part of the partitions again.
func (s *sharedStorm) awaitShare(name string) {
	fleettest.Must(s.t, fleet.Eventually(s.t.Context(), s.patience, func() error { return s.nodes.Voters(s.t.Context(), len(stormNodes)) }))
	fleettest.Must(s.t, s.nodes.Until(s.t.Context(), s.patience, name+" works again", func(leases fleet.Leases) bool {
		return leases.Count("running", name) > s.partitions/4
	}))
}

// replace restarts a node with the fleet's program.
func (s *sharedStorm) replace(name string) {
	s.step("replace "+name, func() {
		s.nodes.Terminate(name)
		<-s.nodes.Exited(name)
		fleettest.Must(s.t, s.nodes.Start(name))
		s.awaitShare(name)
	})
}

func (s *sharedStorm) freeze(name string) {
	s.step("freeze "+name, func() {
		s.nodes.Freeze(name)
		s.awaitProgress(name)
		s.nodes.Thaw(name)
		s.awaitShare(name)
	})
}

// strike freezes or kills the first node that passes a point, until the others have taken over.
func (s *sharedStorm) strike(point, action string) {
	s.step(action+" at "+point, func() {
		struck, victim := filepath.Join(s.orders, "struck"), ""
		fleettest.Write(s.t, s.orders, point+"="+action, "")
		fleettest.Must(s.t, fleet.Eventually(s.t.Context(), s.patience, func() error {
			text, _ := os.ReadFile(struck)
			for _, victim = range stormNodes {
				if string(text) == fmt.Sprintln(point, s.nodes.Pid(victim)) {
					return os.Remove(struck)
				}
			}

			return fmt.Errorf("no node has passed %s", point)
		}))

		if action == "kill" {
			<-s.nodes.Exited(victim)
			s.awaitProgress(victim)
			fleettest.Must(s.t, s.nodes.Start(victim))
		} else {
			s.nodes.MarkFrozen(victim)
			s.awaitProgress(victim)
			s.nodes.Thaw(victim)
		}

		s.awaitShare(victim)
	})
}
