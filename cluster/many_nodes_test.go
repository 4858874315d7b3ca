package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// traffic counts what passes between all nodes and the coordinator.
type traffic struct{ requests, events, eventBytes atomic.Int64 }

// meteredClient counts its requests and the events of its watches.
type meteredClient struct {
	*memory.Client
	traffic *traffic
}

func (c meteredClient) Get(ctx context.Context, key string) (*lease.KV, int64, error) {
	c.traffic.requests.Add(1)
	return c.Client.Get(ctx, key)
}

func (c meteredClient) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	c.traffic.requests.Add(1)
	return c.Client.List(ctx, prefix)
}

func (c meteredClient) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	c.traffic.requests.Add(1)
	return c.Client.Txn(ctx, compares, ops)
}

func (c meteredClient) KeepAlive(ctx context.Context, id lease.LeaseID) (time.Duration, error) {
	c.traffic.requests.Add(1)
	return c.Client.KeepAlive(ctx, id)
}

func (c meteredClient) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	c.traffic.requests.Add(1)
	counted := make(chan lease.WatchResponse)
	go func() {
		defer close(counted)
		for response := range c.Client.Watch(ctx, prefix, from) {
			for _, event := range response.Events {
				c.traffic.events.Add(1)
				c.traffic.eventBytes.Add(int64(len(event.KV.Key) + len(event.KV.Value)))
			}

			_ = wait.Send(ctx, counted, response)
		}
	}()

	return counted
}

// countIdleMinute counts the traffic of an idle cluster while an operator looks at one node.
func countIdleMinute(t *testing.T, size int) (counts map[string]int64) {
	synctest.Test(t, func(t *testing.T) {
		runCluster(t, func(cluster *testCluster) {
			var all traffic
			var names []string
			for i := range size {
				names = append(names, fmt.Sprintf("n%02d", i))
				cluster.startNode(names[i], func(config *Config) {
					config.Coordinator = meteredClient{config.Coordinator.(*freezableClient).Client, &all}
				})
			}

			cluster.inventory.setPartitions("idle", partitionIDs(2*size)...)
			cluster.putRoute("idle")
			cluster.waitFor(time.Minute, spreadEvenly(2*size, names...))
			cluster.waitQuiet(40 * time.Second)

			requests, events, eventBytes := all.requests.Load(), all.events.Load(), all.eventBytes.Load()
			for range 30 {
				pulse, _ := cluster.mirror.Snapshot().Get(cluster.keys.Pulse(names[1]))
				if age := cluster.members[names[0]].Pulses().Age(pulse); age > lease.PulseInterval {
					t.Errorf("a pulse is %v old", age)
				}

				<-time.After(2 * time.Second)
			}

			counts = map[string]int64{
				"requests": all.requests.Load() - requests, "watch events": all.events.Load() - events, "bytes of events": all.eventBytes.Load() - eventBytes,
			}
		})
	})

	return counts
}

// Regression: each node watched the pulses of all nodes.
func TestIdleTrafficGrowsNoFasterThanTheNodes(t *testing.T) {
	t.Parallel()
	small, large := countIdleMinute(t, 8), countIdleMinute(t, 24)
	for what, count := range large {
		if count == 0 || float64(count) > 3.5*float64(small[what]) {
			t.Errorf("%s in a minute: %d with 8 nodes, and %d with 24", what, small[what], count)
		}
	}
}

// Hazard: a canceled question closes its connection, and refusals are common at the start of an outage.
func TestARefusalCancelsNoOtherQuestionAboutAnOutage(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		asker := cluster.startNode("a", func(config *Config) {
			config.AskPeer = func(ctx context.Context, node lease.Node) (bool, error) {
				if node.Name == "slow" && wait.Sleep(ctx, time.Millisecond) != nil {
					cluster.t.Error("the question was canceled")
				}

				return node.Name == "slow", nil
			}
		})
		cluster.startNode("slow")
		cluster.startNode("connected")
		cluster.waitQuiet(time.Second)

		if err := asker.askPeers(context.Background()); err == nil || err.Error() != "node connected reaches the coordinator" {
			cluster.t.Errorf("got %v", err)
		}
	})
}
