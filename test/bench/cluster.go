package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/system/mirror/company"
)

const clusterTopics = 100

// mirrorVariant is a way to run mqb.
type mirrorVariant struct {
	title     string
	hasGroups bool
}

var mirrorVariants = []mirrorVariant{{"mqb", false}, {"mqb with groups", true}}

// clusterBench mirrors the topics of the package company into a second broker. Each program runs for all rounds, so that Java is
// warm, and is frozen while it isn't its turn. All copy the same backlog, each into its own topics.
type clusterBench struct {
	work           *work
	company        *company.Company
	servers        *program
	source, target *harness.KafkaBroker
	// codec compresses the topics of the source, and what the programs write. It may be "".
	codec string
	// records counts the committed records of the source.
	records int
}

// clusterMirror is a running program.
type clusterMirror struct {
	title string
	pid   int
	log   func() string
	// copy says where its topics are.
	copy company.Cluster
	// groups begins the names of the groups that it moves. handOver is nil if it moves none.
	groups   string
	handOver func(ctx context.Context, groups []string) error

	topics                *topicTarget
	memory                *memoryWatch
	start                 time.Duration
	rates, cpu, brokerCPU []float64
}

func (m *clusterMirror) signal(signal syscall.Signal) { _ = syscall.Kill(m.pid, signal) }

func (m *clusterMirror) withLog(err error) error {
	log := m.log()
	return fmt.Errorf("%s: %w\n%s", m.title, err, log[max(0, len(log)-3000):])
}

func (w *work) measureCluster(ctx context.Context, peers []peer, topics int, codec string) error {
	b := &clusterBench{work: w, servers: &program{ctx: ctx}, codec: codec}
	defer b.servers.runCleanups()
	if err := b.fillSource(ctx, topics); err != nil {
		return err
	}

	var starters []func(context.Context) (*clusterMirror, error)
	for number, variant := range mirrorVariants {
		starters = append(starters, func(ctx context.Context) (*clusterMirror, error) { return b.startNode(ctx, number, variant) })
	}

	for _, installed := range peers {
		if connect, ok := installed.(*kafkaConnect); ok {
			starters = append(starters, func(ctx context.Context) (*clusterMirror, error) { return b.startMirrorMaker(ctx, connect) })
		}
	}

	var mirrors []*clusterMirror
	for _, start := range starters {
		began := time.Now()
		mirror, err := start(ctx)
		if err != nil {
			return err
		}

		if err := b.awaitStart(ctx, mirror, began); err != nil {
			return mirror.withLog(err)
		}

		mirrors = append(mirrors, mirror)
	}

	if err := b.runRounds(ctx, mirrors); err != nil {
		return err
	}

	missed := b.compareRates(mirrors)
	if codec != "" {
		return nil // the codec takes much of the time, so this ratio has no target
	}

	return errors.Join(b.compareMoves(ctx, mirrors), missed)
}

func (b *clusterBench) fillSource(ctx context.Context, topics int) (err error) {
	jvm, properties := []string{"-Xms768m", "-Xmx768m"}, company.BrokerProperties()
	if b.codec != "" {
		properties["compression.type"] = b.codec
	}

	// The target doesn't compact, so that its records can be counted.
	b.source = harness.StartKafka(b.servers, harness.KafkaOptions{JVM: jvm, Properties: properties})
	b.target = harness.StartKafka(b.servers, harness.KafkaOptions{JVM: jvm, Properties: map[string]string{"log.cleaner.backoff.ms": "86400000", "log.retention.ms": "-1"}})
	if b.company, err = company.Open(ctx, b.source.Addr, topics, 300*topics); err != nil {
		return err
	}

	// Later records go into the same segments as the last ones, which Kafka doesn't compact.
	b.servers.Cleanup(b.company.Close)
	source := b.newCounter(b.source, "")
	b.records, err = source.count(ctx)

	// The first run must not pay for the target's coordinators.
	return errors.Join(err, harness.DeleteGroup(ctx, b.target.Addr, group))
}

func (b *clusterBench) newCounter(broker *harness.KafkaBroker, prefix string) *topicTarget {
	counter := &topicTarget{admin: broker.Admin(b.servers), broker: broker.Addr, next: map[topicPartition]int64{}}
	for _, topic := range b.company.Topics {
		counter.topics = append(counter.topics, prefix+topic)
	}

	return counter
}

func (b *clusterBench) startNode(ctx context.Context, number int, variant mirrorVariant) (*clusterMirror, error) {
	prefix := fmt.Sprintf("copy%d.", number)
	node, err := b.work.startWatchedNode(ctx)
	if err != nil {
		return nil, err
	}

	b.servers.Cleanup(node.KillAll)
	mirror := &clusterMirror{title: variant.title, pid: node.pid, log: func() string { return node.Log("n1") }, copy: company.Cluster{Broker: b.target.Addr, Prefix: prefix}}
	more := ""
	if variant.hasGroups {
		groups := "billing-" + prefix
		more, mirror.groups, mirror.copy.Header = fmt.Sprintf(`, groups: ["%s*"]`, groups), groups, company.GroupsHeader
		mirror.handOver = func(ctx context.Context, groups []string) (failed error) {
			for _, name := range groups {
				_, err := node.Ctl(ctx, "groups", "mirror", "--hand-over", name)
				failed = errors.Join(failed, err)
			}

			return failed
		}
	}

	if b.codec != "" {
		more += fmt.Sprintf(", producer_options: [[compression.type, %s]]", b.codec)
	}

	route, err := b.work.writeSpec("mirror", fmt.Sprintf(`mirror:
  faithful_copy: true
  input: {kafka: {url: %q, topic: '^shop\..*', group_id: %smirror}}
  output: {kafka: {url: %q, topic: "%[2]s${metadata:mqb.src.topic}", transactions: true%[4]s}}
`, b.source.Addr, prefix, b.target.Addr, more))
	if err == nil {
		_, err = node.Ctl(ctx, "apply", route)
	}

	return mirror, node.withLog(err)
}

// awaitStart waits until a new program has created the topics and copied their few records. It then freezes the program.
func (b *clusterBench) awaitStart(ctx context.Context, m *clusterMirror, began time.Time) error {
	m.topics, m.memory = b.newCounter(b.target, m.copy.Prefix), &memoryWatch{pid: m.pid}
	b.servers.Cleanup(repeatEvery(50*time.Millisecond, m.memory.look))
	defer m.signal(syscall.SIGSTOP)

	err := fleet.Eventually(ctx, company.Patience, func() error {
		_, _, err := m.topics.listOffsets(ctx, m.topics.admin.ListEndOffsets)
		return err
	})
	if err == nil {
		err = awaitRecords(ctx, m.topics, b.records, func() { m.start = time.Since(began) }, func() {})
	}

	fmt.Fprintf(os.Stderr, "  %s started in %.1f s\n", m.title, m.start.Seconds())
	return err
}

// runRounds begins with a round that doesn't count. Another program is the first in each round.
func (b *clusterBench) runRounds(ctx context.Context, mirrors []*clusterMirror) error {
	for round := range *runs + 1 {
		backlog, err := b.company.Write(ctx, *rows)
		if err != nil {
			return err
		}

		b.records += backlog
		for i := range mirrors {
			mirror := mirrors[(round+i)%len(mirrors)]
			if err := b.copyBacklog(ctx, mirror, backlog, round); err != nil {
				return mirror.withLog(err)
			}
		}
	}

	return nil
}

// copyBacklog measures from the moment that a program wakes until its last record can be read.
func (b *clusterBench) copyBacklog(ctx context.Context, m *clusterMirror, backlog, round int) error {
	brokersCPU := func() time.Duration { return treeCPU(b.source.Process().Pid()) + treeCPU(b.target.Process().Pid()) }
	syscall.Sync()
	m.topics.hasBegun = false
	began, before, brokersBefore := time.Now(), treeCPU(m.pid), brokersCPU()
	m.signal(syscall.SIGCONT)
	defer m.signal(syscall.SIGSTOP)

	var cost sample
	var first time.Duration
	err := awaitRecords(ctx, m.topics, b.records, func() {
		cost = sample{wall: time.Since(began), cpu: treeCPU(m.pid) - before, serverCPU: brokersCPU() - brokersBefore}
		if first == 0 {
			first = cost.wall
		}
	}, func() {})

	rate := float64(backlog) / cost.wall.Seconds()
	fmt.Fprintf(os.Stderr, "  round %d, %s: %.0f records/s, the first after %.1f of %.1f s\n", round, m.title, rate, first.Seconds(), cost.wall.Seconds())
	if round > 0 {
		m.rates, m.cpu, m.brokerCPU = append(m.rates, rate), append(m.cpu, cost.cpu.Seconds()), append(m.brokerCPU, cost.serverCPU.Seconds())
	}

	return err
}

// compareRates compares each program with the last one. It fails if that is MirrorMaker, and mqb misses its targets.
func (b *clusterBench) compareRates(mirrors []*clusterMirror) (failed error) {
	fmt.Printf("\n| %d topics, %d partitions, compression %s | start s | records/s | times as fast as the last | CPU s | brokers' CPU s | RssAnon MiB |\n|---|---|---|---|---|---|---|\n",
		len(b.company.Topics), b.company.Partitions(), cmp.Or(b.codec, "none"))
	last := mirrors[len(mirrors)-1]
	for _, m := range mirrors {
		var factors []float64
		for round, rate := range m.rates {
			factors = append(factors, rate/last.rates[round])
		}

		speed, memory := spreadOf(factors), m.memory.peak()/last.memory.peak()
		fmt.Printf("| %s | %.1f | %s | %.2f [%.2f..%.2f] | %.1f | %.1f | %.0f |\n", m.title, m.start.Seconds(), spreadOf(m.rates),
			speed.median, speed.min, speed.max, spreadOf(m.cpu).median, spreadOf(m.brokerCPU).median, m.memory.peak())
		if last.groups == mirrorMakerGroups && m != last && (speed.median < minMirrorSpeed || memory > maxMirrorMemory) {
			failed = errors.Join(failed, fmt.Errorf("%s is %.2f times as fast (at least %g) with %.2f of the memory (at most %g)",
				m.title, speed.median, minMirrorSpeed, memory, maxMirrorMemory))
		}
	}

	return failed
}

// lags are those of the groups. Each program has its own groups, at the same places.
func (b *clusterBench) lags() []int { return []int{0, 1, 1000 * len(b.company.Topics)} }

func (b *clusterBench) groupNames(prefix string) (names []string) {
	for _, lag := range b.lags() {
		names = append(names, fmt.Sprint(prefix, lag))
	}

	return names
}

func (b *clusterBench) commit(ctx context.Context, group string, places map[company.Place]int64) error {
	var offsets kadm.Offsets
	for place, offset := range places {
		offsets.AddOffset(place.Topic, place.Partition, offset, -1)
	}

	admin := b.source.Admin(b.servers)
	return fleet.Eventually(ctx, stallTimeout, func() error { return admin.CommitAllOffsets(ctx, group, offsets) })
}

// compareMoves stops groups in the source, and lets Java's consumers continue in the target.
func (b *clusterBench) compareMoves(ctx context.Context, mirrors []*clusterMirror) error {
	var stops []company.Stops
	for _, lag := range b.lags() {
		next, err := b.company.StopsWithLag(lag)
		if err != nil {
			return err
		}

		stops = append(stops, next)
	}

	java := company.Java(b.servers)
	fmt.Printf("\n| move | lag | records read twice | records missed |\n|---|---|---|---|\n")
	for _, m := range slices.DeleteFunc(slices.Clone(mirrors), func(m *clusterMirror) bool { return m.handOver == nil }) {
		names := b.groupNames(m.groups)
		for i, name := range names {
			if err := b.commit(ctx, name, b.company.Offsets(stops[i])); err != nil {
				return err
			}
		}

		m.signal(syscall.SIGCONT)
		err := m.handOver(ctx, names)
		m.signal(syscall.SIGSTOP)
		if err != nil {
			return m.withLog(err)
		}

		for i, name := range names {
			read, err := java.Consume(ctx, m.copy, name, nil)
			if err != nil {
				return err
			}

			twice, missed := b.company.Mistakes(stops[i], read)
			fmt.Printf("| %s | %d | %d | %d |\n", m.title, b.lags()[i], twice, missed)
		}
	}

	return nil
}
