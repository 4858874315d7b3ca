//go:build servers

package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

const groupsPatience = 2 * time.Minute

// groupsNode is a node with its API, and two clusters. Only the second one compacts soon.
type groupsNode struct {
	*host.Node
	api           *client.Client
	token         string
	first, second *harness.KafkaBroker
}

func TestGroups(t *testing.T) {
	t.Parallel()
	n := &groupsNode{token: strings.Repeat("t", 40), first: harness.Kafka(t)}
	n.second = harness.StartKafka(t, harness.KafkaOptions{Properties: map[string]string{"log.cleaner.backoff.ms": "100"}})

	// This is the first request for a group in that cluster.
	succeed(t, newTestSource(t, n.second, n.second.Topic(t, 1), func(c *Config, _ *route.Spec) { c.GroupID = "first" }).Check(t.Context()))

	access := client.Access{TokenFile: filepath.Join(t.TempDir(), "token")}
	succeed(t, os.WriteFile(access.TokenFile, []byte(n.token), 0o600))

	var err error
	n.Node, err = host.Start(t.Context(), host.Config{
		Registry: connectors.NewRegistry([]connectors.Type{Type()}, middleware.Types()), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		Listen: fmt.Sprint("127.0.0.1:", harness.FreePort(t)), Access: access, LeaseTTL: time.Minute,
	})
	succeed(t, err)
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	n.api, err = client.New(n.Address(), access)
	succeed(t, err)
	t.Cleanup(n.api.Close)

	for name, test := range map[string]func(*testing.T, *groupsNode){
		"every offset":      everyOffsetIsTranslatedLikeAPlainScan,
		"compaction":        compactionOnEitherSideKeepsOffsetsExact,
		"missed tombstone":  aMissedTombstoneIsNamed,
		"move":              aGroupFollowsUntilItIsHandedOver,
		"frozen follower":   aFrozenFollowerCannotMoveAGroupAfterItsHandOver,
		"broken order":      aBrokenOrderBlocksAGroup,
		"replay":            aReplayedLetterBlocksAGroup,
		"moved producer":    aGroupCanMoveAfterItsProducer,
		"fail-back":         aFailBackReturnsOnlyNewRecords,
		"refused fail-back": aFailBackThatWouldSkipARecordStops,
		"other topics":      aTargetThatLacksRecordsBlocksAGroup,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, n)
		})
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testMirror copies a topic to one of the same name. The route has that name too, and each group begins with it.
type testMirror struct {
	*groupsNode
	t        *testing.T
	from, to *harness.KafkaBroker
	topic    string
	// outputSteps is a list in YAML, without its brackets.
	outputSteps string
}

func (n *groupsNode) newMirror(t *testing.T, from, to *harness.KafkaBroker, partitions int, config ...string) *testMirror {
	return &testMirror{groupsNode: n, t: t, from: from, to: to, topic: from.Topic(t, partitions, config...)}
}

const fromEarliest = "consumer_options: [[auto.offset.reset, earliest]]"

// start drops the records whose value has keep: false.
func (m *testMirror) start(inputKeys string) {
	m.t.Helper()
	_, err := m.Apply(m.t.Context(), fmt.Appendf(nil, `%[1]s:
  faithful_copy: true
  batch_size: 7
  input: {kafka: {url: %[2]q, topic: %[1]s, %[4]s}, steps: [{filter: keep == true}]}
  output: {kafka: {url: %[3]q, topic: %[1]s, transactions: true, groups: [%[1]s-*]}, steps: [%[5]s]}`,
		m.topic, m.from.Addr, m.to.Addr, inputKeys, m.outputSteps), catalog.ApplyOptions{})
	succeed(m.t, err)
	m.catchUp()
}

func (m *testMirror) records() map[string]checkpoint.Record {
	list, _, _ := m.Catalog().Checkpoints(m.t.Context(), m.topic)
	records := map[string]checkpoint.Record{}
	for _, cp := range list {
		records[cp.Partition] = cp.Record
	}

	return records
}

func (m *testMirror) catchUp() {
	m.t.Helper()
	admin := m.from.Admin(m.t)
	harness.Eventually(m.t, groupsPatience, func() error {
		ends, err := admin.ListEndOffsets(m.t.Context(), m.topic)
		records := m.records()
		for partition, end := range ends[m.topic] {
			if at, ok := records[fmt.Sprint(m.topic, "-", partition)].Position.Number(); !ok || at != end.Offset {
				return fmt.Errorf("partition %d is at %d of %d", partition, at, end.Offset)
			}
		}

		return err
	})
}

func (m *testMirror) pause() {
	m.t.Helper()
	succeed(m.t, m.api.Pause(m.t.Context(), m.topic))
	harness.Eventually(m.t, groupsPatience, func() error {
		list, err := m.api.Leases(m.t.Context(), m.topic)
		if slices.ContainsFunc(list.Leases, func(l api.Lease) bool { return l.Owner != "" }) {
			return errors.New("the route still runs")
		}

		return err
	})
}

func (m *testMirror) write(partition int32, count int) {
	var records []*kgo.Record
	for range count {
		records = append(records, &kgo.Record{Topic: m.topic, Partition: partition, Value: []byte(`{"keep":true}`)})
	}

	m.from.Produce(m.t, records...)
}

// commit gives a group offsets for the partitions from 0 on.
func (m *testMirror) commit(b *harness.KafkaBroker, group string, at ...int64) {
	m.t.Helper()
	var offsets kadm.Offsets
	for partition, offset := range at {
		offsets.Add(kadm.Offset{Topic: m.topic, Partition: int32(partition), At: offset, LeaderEpoch: -1, Metadata: "of the consumer"})
	}

	admin := b.Admin(m.t)
	harness.Eventually(m.t, groupsPatience, func() error { return admin.CommitAllOffsets(m.t.Context(), m.topic+"-"+group, offsets) })
}

func (m *testMirror) offsets(b *harness.KafkaBroker, group string) []kadm.OffsetResponse {
	offsets, _ := b.Admin(m.t).FetchOffsets(m.t.Context(), m.topic+"-"+group)
	return offsets.Sorted()
}

// unread counts the records that a group would get from partition 0 of the target, or returns -1.
func (m *testMirror) unread(group string) int {
	offsets := m.offsets(m.to, group)
	if len(offsets) == 0 {
		return -1
	}

	return len(slices.DeleteFunc(m.scan(m.to, 0), func(r *kgo.Record) bool { return r.Offset < offsets[0].At }))
}

// scan reads a partition like a consumer.
func (m *testMirror) scan(b *harness.KafkaBroker, partition int32) (records []*kgo.Record) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), groupsPatience)
	defer cancel()

	consumer := b.Client(m.t, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{m.topic: {partition: kgo.NewOffset().AtStart()}}))
	defer consumer.Close()

	ends, err := kadm.NewClient(consumer).ListEndOffsets(ctx, m.topic)
	succeed(m.t, err)
	for next := int64(0); next < ends[m.topic][partition].Offset; {
		fetches := consumer.PollFetches(ctx)
		succeed(m.t, fetches.Err())
		for _, record := range fetches.Records() {
			if next = record.Offset + 1; !record.Attrs.IsControl() {
				records = append(records, record)
			}
		}
	}

	return records
}

func (m *testMirror) handOver(group string, patience time.Duration) error {
	_, err := m.api.HandOver(m.t.Context(), m.topic, api.HandOverRequest{Group: m.topic + "-" + group, WaitSeconds: patience.Seconds()})
	return err
}

// expectRefusal also checks the state in the list.
func (m *testMirror) expectRefusal(group string, state connectors.GroupState, reason string) {
	m.t.Helper()
	harness.Eventually(m.t, groupsPatience, func() error {
		list, err := m.api.Groups(m.t.Context(), m.topic)
		if !slices.ContainsFunc(list.Groups, func(g connectors.Group) bool { return g.Name == m.topic+"-"+group && g.State == state }) {
			return fmt.Errorf("%s is not %s: %+v, %w", group, state, list, err)
		}

		return nil
	})

	patience := groupsPatience
	if state == connectors.GroupWaiting {
		patience = 0
	}

	if err := api.AsError(m.handOver(group, patience)); err == nil || err.Code != api.CodeRefused || !strings.Contains(err.Message, reason) {
		m.t.Fatalf("hand-over of %s: got %v, want %q", group, err, reason)
	}
}

func (m *testMirror) expectMove(group string, unread int) {
	m.t.Helper()
	succeed(m.t, m.handOver(group, groupsPatience))
	if got := m.unread(group); got != unread {
		m.t.Fatalf("%s has %d records to read, want %d", group, got, unread)
	}
}

func (m *testMirror) survey(why purpose) *survey {
	m.t.Helper()
	_, spec, err := m.Catalog().Spec(m.t.Context(), m.topic)
	succeed(m.t, err)
	output, err := newSink(spec.Output.Config.(*Config), spec)
	succeed(m.t, err)
	m.t.Cleanup(func() { _ = output.Close() })

	found := &survey{sink: output, purpose: why, records: m.records()}
	succeed(m.t, found.run(m.t.Context(), output.config.groupPattern().MatchString))
	return found
}

// compareEveryOffset doesn't use the header. written has the source's offset for each value.
func (m *testMirror) compareEveryOffset(partitions int, written map[string]int64) {
	m.t.Helper()
	m.commit(m.from, "all", make([]int64, partitions)...)
	found := m.survey(listing)
	for _, place := range found.groups[0].places {
		log, err := found.openLog(place)
		succeed(m.t, err)

		tail, err := log.findTail(m.t.Context())
		succeed(m.t, err)

		copies := m.scan(m.to, place.inSource.Partition)
		for offset := range log.source.end + 1 {
			want := log.target.end
			if at := slices.IndexFunc(copies, func(r *kgo.Record) bool { return written[string(r.Value)] >= offset }); at >= 0 {
				want = copies[at].Offset
			}

			log.target.chunks = nil
			if got, err := log.translate(m.t.Context(), offset, tail); got != want || err != nil {
				m.t.Fatalf("%s: offset %d gives %d, want %d: %v", place.Partition, offset, got, want, err)
			}
		}

		m.t.Logf("%s: %d offsets in the source, %d in the target, %d records", place.Partition, log.source.end, log.target.end, len(copies))
	}
}

// logDrawer writes random records. A value is unique, and its padding makes a search need many fetches.
type logDrawer struct {
	*testMirror
	random  *rand.Rand
	written map[string]int64
}

func (m *testMirror) newDrawer() *logDrawer {
	seed := rand.Uint64()
	m.t.Log("seed", seed)
	return &logDrawer{m, rand.New(rand.NewPCG(seed, 0)), map[string]int64{}}
}

func (d *logDrawer) produce(producer *kgo.Client, partitions int) {
	var records []*kgo.Record
	dropsAll := d.random.IntN(4) == 0 || len(d.written) == 0
	for range 1 + d.random.IntN(25) {
		padding := make([]byte, 300)
		for i := range padding {
			padding[i] = byte(d.random.Uint32())
		}

		value := fmt.Appendf(nil, `{"keep":%v,"padding":"%x"}`, !dropsAll && d.random.IntN(5) > 0, padding)
		records = append(records, &kgo.Record{Topic: d.topic, Partition: d.random.Int32N(int32(partitions)), Key: fmt.Append(nil, d.random.IntN(20)), Value: value})
	}

	succeed(d.t, producer.ProduceSync(d.t.Context(), records...).FirstErr())
	for _, record := range records {
		d.written[string(record.Value)] = record.Offset
	}
}

func everyOffsetIsTranslatedLikeAPlainScan(t *testing.T, n *groupsNode) {
	const partitions = 3
	d := n.newMirror(t, n.first, n.second, partitions).newDrawer()
	plain, aborter := d.from.Client(t), d.to.Client(t, kgo.TransactionalID(d.topic))
	producers := []*kgo.Client{d.from.Client(t, kgo.TransactionalID(d.topic+"a")), d.from.Client(t, kgo.TransactionalID(d.topic+"b"))}

	d.produce(plain, partitions)
	d.start(fromEarliest)
	for range 10 {
		d.produce(plain, partitions)
		for _, producer := range append(producers, aborter) {
			succeed(t, producer.BeginTransaction())
		}

		for _, k := range []int{0, 1, 0} {
			d.produce(producers[k], partitions)
		}

		d.produce(aborter, partitions)
		for _, producer := range producers {
			succeed(t, producer.EndTransaction(t.Context(), d.random.IntN(3) > 0))
		}

		d.produce(aborter, partitions)
		succeed(t, aborter.EndTransaction(t.Context(), kgo.TryAbort))
	}

	// A new run continues the stretch. The logs end with markers.
	d.catchUp()
	d.pause()
	succeed(t, d.api.Resume(t.Context(), d.topic))
	succeed(t, producers[0].BeginTransaction())
	d.produce(producers[0], partitions)
	succeed(t, producers[0].EndTransaction(t.Context(), kgo.TryCommit))
	succeed(t, producers[0].BeginTransaction()) // this waits for the markers
	d.produce(producers[0], 1)
	succeed(t, producers[0].EndTransaction(t.Context(), kgo.TryAbort))
	d.catchUp()
	d.compareEveryOffset(partitions, d.written)
}

func compactionOnEitherSideKeepsOffsetsExact(t *testing.T, n *groupsNode) {
	compacted := []string{"cleanup.policy", "compact", "segment.ms", "50", "min.cleanable.dirty.ratio", "0.001"}
	compact := func(d *logDrawer, afterWrite func()) {
		producer := d.from.Client(t)
		harness.Eventually(t, groupsPatience, func() error {
			d.produce(producer, 1)
			afterWrite()
			if kept := len(d.scan(n.second, 0)); len(d.written) < 150 || kept > len(d.written)/4 {
				return fmt.Errorf("%d of %d records are left", kept, len(d.written))
			}

			return nil
		})

		// The cleaner must not change the log between the scan and the search.
		_, err := n.second.Admin(t).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}}, d.topic)
		succeed(t, err)
	}

	d := n.newMirror(t, n.second, n.first, 1, compacted...).newDrawer()
	compact(d, func() {})
	d.start(fromEarliest)
	d.compareEveryOffset(1, d.written)

	d = n.newMirror(t, n.first, n.second, 1).newDrawer()
	d.to.CreateTopic(t, d.topic, 1, compacted...)
	d.start(fromEarliest)
	compact(d, d.catchUp)
	d.compareEveryOffset(1, d.written)
}

// join returns a consumer that is a member of the group, by the new protocol.
func (m *testMirror) join(b *harness.KafkaBroker, group string) *kgo.Client {
	m.t.Helper()
	member := b.Client(m.t, kgo.ConsumerGroup(m.topic+"-"+group), kgo.ConsumeTopics(m.topic), kgo.DisableAutoCommit(), kgo.ServerSideBalancer())
	succeed(m.t, member.PollFetches(m.t.Context()).Err())
	return member
}

func aGroupFollowsUntilItIsHandedOver(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 2)
	m.write(0, 50)
	m.write(1, 5)
	m.commit(m.from, "a", 20)
	member := m.join(m.from, "a")
	m.start(fromEarliest)
	harness.Eventually(t, groupsPatience, func() error {
		if unread := m.unread("a"); unread != 30 {
			return fmt.Errorf("the group has %d records to read", unread)
		}

		return nil
	})
	m.expectRefusal("a", connectors.GroupActive, "consumers in the source")
	member.Close()

	m.pause()
	m.write(0, 10)
	m.commit(m.from, "a", 59)
	m.expectRefusal("a", connectors.GroupWaiting, "at offset 50 of 59")
	succeed(t, m.api.Resume(t.Context(), m.topic))
	m.expectMove("a", 1)

	inSource, inTarget := m.offsets(m.from, "a"), m.offsets(m.to, "a")
	if len(inSource) != 1 || inSource[0].At != 59 || len(inTarget) != 1 || inTarget[0].Metadata != "of the consumer" {
		t.Errorf("source %+v, target %+v", inSource, inTarget)
	}

	m.commit(m.from, "a", 10)
	if found := m.survey(following); found.groups[0].State != connectors.GroupMoved || found.groups[0].places[0].translated >= 0 {
		t.Errorf("the group still follows: %+v", found.groups[0].Group)
	}

	m.expectRefusal("a", connectors.GroupMoved, "further on")
	m.join(m.to, "a")
	m.expectRefusal("a", connectors.GroupMoved, "consumers in the target")

	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+m.Address()+"/routes/"+m.topic+"/groups", nil)
	request.Header.Set("Authorization", "Bearer "+m.token)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	succeed(t, err)
	defer response.Body.Close()

	if page, _ := io.ReadAll(response.Body); !strings.Contains(string(page), ">moved<") || !strings.Contains(string(page), "lag 50 in the source") {
		t.Errorf("the console shows %s", page)
	}
}

func aFrozenFollowerCannotMoveAGroupAfterItsHandOver(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 1)
	m.write(0, 10)
	m.start(fromEarliest)
	m.pause()
	m.commit(m.from, "a", 2)

	// One freezes after its survey, and one after it has taken the id and looked at the offsets.
	stale := m.survey(following)
	group := stale.groups[0]
	group.places[0].translated, group.places[0].metadata = 2, followMark
	commits, err := stale.sink.newCommitClient()
	succeed(t, err)
	defer commits.Close()

	request := stale.newCommit(group)
	succeed(t, takeGroupID(t.Context(), commits, request))
	m.commit(m.from, "a", 7)
	m.expectMove("a", 3)

	if err := sendOffsets(t.Context(), commits, request); !ckpt.IsFenced(err) {
		t.Errorf("with the old id: %v", err)
	}

	if err := stale.commit(t.Context(), commits, group); !errors.Is(err, errGroupChanged) {
		t.Errorf("with the old survey: %v", err)
	}

	if unread := m.unread("a"); unread != 3 {
		t.Errorf("the group has %d records to read", unread)
	}
}

func aBrokenOrderBlocksAGroup(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 1)
	m.write(0, 40)
	m.start(fromEarliest)

	// The list doesn't read far enough to find this record.
	m.to.Produce(t, &kgo.Record{Topic: m.topic, Value: []byte("foreign")})
	m.write(0, 60)
	m.catchUp()
	m.commit(m.from, "before", 1)
	if err := m.handOver("before", groupsPatience); err == nil || !strings.Contains(err.Error(), "another producer") {
		t.Fatalf("before a foreign record: %v", err)
	}

	m.commit(m.from, "at", 40)
	m.expectRefusal("at", connectors.GroupBlocked, "another producer")
	m.commit(m.from, "after", 41)
	m.expectMove("after", 59)

	_, _, err := m.Catalog().SetPosition(t.Context(), m.topic, m.topic+"-0", "70", false)
	succeed(t, err)
	m.catchUp()
	m.commit(m.from, "repeated", 69)
	m.expectRefusal("repeated", connectors.GroupBlocked, "before a reset")
	m.commit(m.from, "rewound", 70)
	m.expectMove("rewound", 30)

	m.commit(m.from, "beyond", 101)
	m.expectRefusal("beyond", connectors.GroupBlocked, "after the end")

	m.writeOwn(200)
	m.commit(m.from, "last", 100)
	m.expectMove("last", 200)
}

// writeOwn writes to partition 0 of the target, like a producer that has moved. Its records have the times of old events.
func (m *testMirror) writeOwn(count int) {
	var records []*kgo.Record
	for n := range count {
		records = append(records, &kgo.Record{Topic: m.topic, Value: fmt.Append(nil, "own ", n), Timestamp: time.Now().Add(-time.Hour)})
	}

	m.to.Produce(m.t, records...)
}

func aGroupCanMoveAfterItsProducer(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 1)
	m.write(0, 30)
	m.start(fromEarliest)
	m.writeOwn(100)
	m.commit(m.from, "done", 30)
	m.expectMove("done", 100)
	m.commit(m.from, "lagging", 5)
	m.expectMove("lagging", 125)

	// No copy shows where the new records begin.
	m = n.newMirror(t, n.first, n.second, 1)
	m.write(0, 3)
	m.to.CreateTopic(t, m.topic, 1)
	m.writeOwn(2)
	m.start("") // at the end
	m.writeOwn(40)
	m.commit(m.from, "idle", 3)
	m.expectMove("idle", 40)

	// Earlier releases store no base.
	found := m.survey(listing)
	log, err := found.openLog(found.groups[0].places[0])
	succeed(t, err)
	log.target.stretch.BaseTopic = ""
	if tail, err := log.findTail(t.Context()); !errors.As(err, &blockedError{}) {
		t.Errorf("without a base: %d, %v", tail, err)
	}
}

func aTargetThatLacksRecordsBlocksAGroup(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 1)
	m.write(0, 10)
	m.start("") // at the end
	m.write(0, 10)
	m.catchUp()
	m.commit(m.from, "skipped", 9)
	m.expectRefusal("skipped", connectors.GroupBlocked, "lacks the record at offset 9")
	m.commit(m.from, "first", 10)
	m.expectMove("first", 10)

	m.to.DeleteRecords(t, m.topic, 0, 1)
	m.commit(m.from, "deleted", 10)
	m.expectRefusal("deleted", connectors.GroupBlocked, "lacks the record at offset 10")

	m.to.AddPartitions(t, m.topic, 2)
	m.expectRefusal("deleted", connectors.GroupBlocked, "but 2 in the target")

	m.to.DeleteTopic(t, m.topic)
	m.to.CreateTopic(t, m.topic, 1)
	m.expectRefusal("deleted", connectors.GroupBlocked, "created again")
}

func aReplayedLetterBlocksAGroup(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 1)
	m.outputSteps = fmt.Sprintf("{dlq: {endpoint: {kafka: {url: %q, topic: %s}}}}", m.from.Addr, m.from.Topic(t, 1))
	m.write(0, 5)
	m.from.Produce(t, &kgo.Record{Topic: m.topic, Value: []byte("not JSON")})
	m.write(0, 5)
	m.start(fromEarliest)
	m.commit(m.from, "early", 2)
	m.expectMove("early", 8)

	letters := m.api.DLQ(m.topic)
	list, err := letters.List(t.Context(), dlq.ListRequest{WithIDs: true})
	succeed(t, err)
	_, err = letters.Replay(t.Context(), dlq.ReplayRequest{IDs: list.IDs, At: "output"})
	succeed(t, err)

	// This group has read the record in the source.
	m.commit(m.from, "late", 7)
	m.expectRefusal("late", connectors.GroupBlocked, "replay of dead letters")
}
