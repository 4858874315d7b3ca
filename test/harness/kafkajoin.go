package harness

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/internal/testkit"
)

// Join starts another broker in the cluster of b, for one test. If the test kills it, its
// partitions get new leaders. Only b is a controller.
func (b *KafkaBroker) Join(t testing.TB, node int, properties map[string]string) *KafkaBroker {
	t.Helper()
	meta, err := os.ReadFile(filepath.Join(b.DataDir, "meta.properties"))
	if err != nil {
		t.Fatalf("harness: kafka: %v", err)
	}

	cluster := ""
	for _, line := range idLine.FindAllString(string(meta), -1) {
		_, _ = fmt.Sscanf(line, "cluster.id=%s", &cluster)
	}

	port, err := testkit.ReservePort()
	if err != nil {
		t.Fatalf("harness: kafka: %v", err)
	}

	dir := t.TempDir()
	data, config := filepath.Join(dir, "data"), filepath.Join(dir, "server.properties")
	listener := fmt.Sprintf("PLAINTEXT://127.0.0.1:%d", port)
	own := map[string]string{"node.id": fmt.Sprint(node), "process.roles": "broker", "listeners": listener, "advertised.listeners": listener}
	maps.Copy(own, properties)
	joined := &KafkaBroker{Addr: fmt.Sprintf("127.0.0.1:%d", port), DataDir: data, controller: b.controller}
	for path, text := range map[string][]byte{
		config:                                 kafkaProperties(data, port, b.controller, own),
		filepath.Join(data, "meta.properties"): fmt.Appendf(nil, "version=1\nnode.id=%d\ncluster.id=%s\ndirectory.id=%s\n", node, cluster, clusterID()),
	} {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatalf("harness: kafka: %v", err)
		}

		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatalf("harness: kafka: %v", err)
		}
	}

	joined.spec = b.spec
	joined.spec.Name, joined.spec.Dir = "kafka of node "+fmt.Sprint(node), dir
	joined.spec.Args = append(b.spec.Args[:len(b.spec.Args)-1:len(b.spec.Args)-1], config)
	joined.spec.Ready = joined.checkReady
	if joined.proc, err = startProcess(t.Context(), joined.spec); err != nil {
		t.Fatalf("harness: kafka: %v", err)
	}

	t.Cleanup(func() {
		joined.Process().Kill()
		if t.Failed() {
			t.Logf("last output of node %d of kafka:\n%s", node, joined.Process().Log())
		}
	})
	return joined
}

// ReplicatedTopic creates a topic with one partition and several replicas. It waits until so many brokers have
// joined, and until each knows the topic.
func (b *KafkaBroker) ReplicatedTopic(t testing.TB, name string, replicas int16, settings map[string]*string) {
	t.Helper()
	admin := b.Admin(t)
	Eventually(t, time.Minute, func() error {
		if found, err := admin.BrokerMetadata(t.Context()); err != nil || len(found.Brokers) < int(replicas) {
			return fmt.Errorf("%d brokers: %w", len(found.Brokers), err)
		}

		_, err := admin.CreateTopic(t.Context(), 1, replicas, settings, name)
		return err
	})
	b.awaitLeaders(t, admin, name, 1)

	client, request := b.Client(t), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	Eventually(t, time.Minute, func() error {
		cluster, err := request.RequestWith(t.Context(), client)
		for i := 0; err == nil && i < len(cluster.Brokers); i++ {
			var answer *kmsg.MetadataResponse
			if answer, err = request.RequestWith(t.Context(), client.Broker(int(cluster.Brokers[i].NodeID))); err == nil {
				err = kerr.ErrorForCode(answer.Topics[0].ErrorCode)
			}
		}

		return err
	})
}
