//go:build servers

package release

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// clusterServer is a Kafka cluster that serves one scenario. Its dump is its data directory, since nothing else keeps
// the ids of topics, the offsets between transaction markers, and open transactions.
type clusterServer struct{ kafkaServer }

func clusterOpener(port int) func(*testing.T, string, *forwarder) server {
	return func(t *testing.T, _ string, addresses *forwarder) server {
		forever := map[string]string{"log.retention.ms": "-1", "offsets.retention.minutes": "52560000"}
		own := harness.StartKafka(t, harness.KafkaOptions{Properties: forever})
		return clusterServer{kafkaServer{forwardURL(t, addresses, port, own.Addr), own}}
	}
}

func (s clusterServer) dump(t *testing.T) []byte {
	s.broker.Process().Stop()
	files := readTree(t, s.broker.DataDir)
	maps.DeleteFunc(files, func(name string, _ []byte) bool { // the broker builds them again
		return strings.HasSuffix(name, ".index") || strings.HasSuffix(name, ".timeindex")
	})

	return files.archive(t)
}

func (s clusterServer) restore(t *testing.T, dump []byte, _ func([]byte) []byte) {
	s.broker.Process().Kill()
	replaceTree(t, s.broker.DataDir, readArchive(t, bytes.NewReader(dump)))
	s.broker.Restart(t)
}

func (clusterServer) results(*testing.T) fixture { return nil }

const (
	// shopPartitions is more than a node has producers, so some partitions share one.
	shopPartitions                      = 8
	shopTopic, restoredTopic, shopGroup = "shop.orders", "restored.shop.orders", "billing"
)

// kafkaRoutes are faithful copies. Only the mirror runs on a node.
var kafkaRoutes = map[string]string{
	"mirror": `input: {kafka: {url: "$ORIGIN", topic: '^shop\..*', group_id: mirror}},
    output: {kafka: {url: "$MIRROR", topic: "${metadata:mqb.src.topic}", transactions: true, groups: [billing]}}`,
	"opposite": `input: {kafka: {url: "$MIRROR", topic: '^shop\..*', group_id: opposite}},
    output: {kafka: {url: "$ORIGIN", topic: "${metadata:mqb.src.topic}", transactions: true}}, exit_on_empty: true`,
	"backup": `input: {kafka: {url: "$ORIGIN", topic: '^shop\..*', group_id: backup}},
    output: {object_store: {url: "file://$DIR/out/", name_by: source_position}}, batch_size: 2, roll: {records: 2, age: 24h}, exit_on_empty: true`,
	"restore": `input: {object_store: {url: "file://$DIR/out/"}},
    output: {kafka: {url: "$MIRROR", topic: "restored.${metadata:mqb.src.topic}", transactions: true}}, exit_on_empty: true`,
}

// The release is killed in a mirror with groups, a backup and a restore. They share a scenario, because brokers start slowly.
func kafkaScenarios() []scenario {
	return []scenario{{
		name: "mirror-kafka", uses: "$ORIGIN $MIRROR", copies: 3,
		begin:  func(s *site) { newMigration(s).begin() },
		resume: func(s *site, results fixture) { newMigration(s).resume(results) },
		stores: []string{aPromise, `"session":"`, `"prefix":"`, `mqb\.follows:`, `__mqb_mirrors`, `"mqb\.src\.faithful":"1"`, `"mqb\.src\.pair\.\d`},
	}}
}

// migration is a site with two Kafka clusters.
type migration struct {
	*site
	origin, mirror clusterServer
}

func newMigration(s *site) migration {
	return migration{s, s.servers["ORIGIN"].(clusterServer), s.servers["MIRROR"].(clusterServer)}
}

func (m migration) begin() {
	t := m.t
	for name, keys := range kafkaRoutes {
		fleettest.Write(t, m.dir, name+".yaml", m.expand("routes:\n  "+name+": {faithful_copy: true,\n    "+keys+"}\n"))
	}

	m.origin.broker.CreateTopic(t, shopTopic, shopPartitions)
	m.produce(0, 23)
	m.commitGroup(1)

	f, orders := m.newFleet(), t.TempDir()
	must(t, f.Start(nodeName, "MQB_HOOK_DIR="+orders))
	fleettest.Apply(t, f, readFile(t, m.path("mirror.yaml")))
	m.awaitGroup(1)

	// The node dies with records in an open transaction.
	fleettest.Write(t, orders, "tx.before-fence=kill", "")
	m.produce(24, firstRecords)
	<-f.Exited(nodeName)

	m.ctl(-1, killAt("part.intent-committed@12"), ownRun("backup")...)
	m.ctl(-1, killAt("tx.committed"), ownRun("restore")...)
	m.produce(firstRecords+1, allRecords)

	// The unfinished uploads of a killed process stay for an hour, and would count as parts.
	uploads, err := filepath.Glob(m.path("out/.spool-upload-*"))
	must(t, err)
	for _, path := range uploads {
		must(t, os.Remove(path))
	}
}

func (m migration) resume(results fixture) {
	t := m.t
	if got := runProgram(t, m.dir, nil, "mqbctl", ownRun("opposite")...); !strings.Contains(got.stderr, "another mirror has filled the source") {
		t.Fatalf("the opposite mirror was not refused: %+v", got)
	}

	// The group follows, and is handed over, among the records that the release has copied.
	m.commitGroup(2)
	f := m.newFleet()
	must(t, f.Start(nodeName))
	m.ctl(0, nil, ownRun("backup")...)
	m.ctl(0, nil, ownRun("restore")...)
	m.awaitGroup(2)

	_, err := f.Ctl(t.Context(), "groups", "mirror", "--hand-over", shopGroup)
	must(t, err)
	m.awaitGroup(2)

	results[shopTopic], results[restoredTopic] = m.awaitCopy(shopTopic), m.awaitCopy(restoredTopic)
	f.StopAll()
}

// produce sends records with binary keys and repeated headers. Record 0 is a tombstone.
func (m migration) produce(first, last int) {
	var records []*kgo.Record
	for id := first; id <= last; id++ {
		record := &kgo.Record{
			Topic: shopTopic, Partition: int32(id % shopPartitions), Key: shopKey(id), Timestamp: time.UnixMicro(marchMicros).Add(time.Duration(id) * time.Second),
			Headers: []kgo.RecordHeader{{Key: "via", Value: []byte("north")}, {Key: "via", Value: []byte{0xfe}}},
		}
		if id > 0 {
			record.Value = fmt.Appendf(nil, `{"id":%d,"note":"note-%[1]d. é"}`, id)
		}

		records = append(records, record)
	}

	m.origin.broker.Produce(m.t, records...)
}

func shopKey(id int) []byte { return fmt.Appendf(nil, "\xff%d", id) }

// commitGroup sets the offset of the group in each partition of the origin.
func (m migration) commitGroup(offset int) {
	offsets, admin := kadm.Offsets{}, m.origin.broker.Admin(m.t)
	for partition := range int32(shopPartitions) {
		offsets.AddOffset(shopTopic, partition, int64(offset), -1)
	}

	harness.Eventually(m.t, deadline, func() error { return admin.CommitAllOffsets(m.t.Context(), shopGroup, offsets) })
}

// awaitGroup waits until the group would continue in the mirror with the records that have this offset in the origin.
func (m migration) awaitGroup(offset int) {
	admin := m.mirror.broker.Admin(m.t)
	harness.Eventually(m.t, deadline, func() error {
		committed, err := admin.FetchOffsets(m.t.Context(), shopGroup)
		if err != nil || len(committed[shopTopic]) < shopPartitions {
			return fmt.Errorf("the mirror has the offsets %v (%w)", committed, err)
		}

		records := m.mirror.committedRecords(m.t, shopTopic)
		for partition, at := range committed[shopTopic] {
			next := slices.IndexFunc(records, func(r kafkaRecord) bool { return r.Partition == partition && r.offset >= at.At })
			if want := offset*shopPartitions + int(partition); next < 0 || !bytes.Equal(records[next].Key, shopKey(want)) {
				return fmt.Errorf("the offset %d of partition %d is not that of record %d", at.At, partition, want)
			}
		}

		return nil
	})
}

// awaitCopy returns a topic of the mirror, once it has all records.
func (m migration) awaitCopy(topic string) (text []byte) {
	var records []kafkaRecord
	harness.Eventually(m.t, deadline, func() error {
		if records = m.mirror.committedRecords(m.t, topic); len(records) <= allRecords {
			return fmt.Errorf("%s has %d records", topic, len(records))
		}

		return nil
	})

	slices.SortStableFunc(records, func(a, b kafkaRecord) int { return cmp.Compare(a.Partition, b.Partition) })
	for _, r := range records {
		text = fmt.Appendf(text, "%d %d %q %s %t %q\n", r.Partition, r.time.UnixMilli(), r.Key, r.Value, r.Value == nil, r.Headers)
	}

	return escapeLaterLetters(text)
}
