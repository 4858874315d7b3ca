package actors

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// consumer is a connection that outlives its run. Its source counts them.
type consumer struct {
	mu     sync.Mutex
	opened int // connections
	runs   int
	closed int
}

func (c *consumer) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// Close implements io.Closer.
func (c *consumer) Close() error {
	c.update(func() { c.closed++ })
	return nil
}

func (c *consumer) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "p"}}, nil
}

func (c *consumer) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (c *consumer) Check(context.Context) error { return nil }

func (c *consumer) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if claim.Carryover.Take() == nil {
		c.update(func() { c.opened++ })
	}

	c.update(func() { c.runs++ })
	return &failingReader{c, claim.Carryover}, nil
}

// source hides Close, which belongs to the connection.
type source struct{ *consumer }

func (source) Close() error { return nil }

type failingReader struct {
	consumer  *consumer
	carryover *connectors.Carryover
}

func (*failingReader) Read(context.Context) (*message.Batch, error) {
	return nil, errors.New("a bad message")
}

func (*failingReader) Settle(context.Context, message.Position) error { return nil }
func (*failingReader) Lag() int64                                     { return -1 }

func (r *failingReader) Close() error {
	if !r.carryover.Put(r.consumer) {
		return r.consumer.Close()
	}

	return nil
}

// Hazard: each failed run returns its messages to the queue, which deletes them after a few redeliveries.
func TestWhatAFailedRunLeavesStaysUntilThePartitionLeavesTheNode(t *testing.T) {
	c := new(consumer)
	b := setup(t, Timing{Backoff: time.Millisecond, BackoffMax: 2 * time.Millisecond}, func(types []connectors.Type) []connectors.Type {
		return append(types, connectors.Type{
			EndpointType: route.EndpointType{Name: "queue", NewConfig: func() any { return new(faultConfig) }, Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{Resume: route.ResumeByRedelivery, Locality: route.Shared}
			}},
			NewSource: func(any, connectors.Site) (connectors.Source, error) { return source{c}, nil },
		})
	})
	b.put("r", lease.Route{UID: "uid-r", Series: "s1", Generation: 1, Spec: "input: {queue: {}}\noutput: {\"null\": {}}\n"})
	await := func(what string, ok func() bool) {
		t.Helper()
		deadline := time.Now().Add(20 * time.Second)
		for done := false; !done; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: %d connections, %d runs, %d closed", what, c.opened, c.runs, c.closed)
			}

			c.update(func() { done = ok() })
		}
	}

	await("several runs with one connection", func() bool { return c.runs >= 4 && c.opened == 1 && c.closed == 0 })
	b.node.SetDesired(nil, nil)
	b.empty()
	await("the connection is closed", func() bool { return c.opened == 1 && c.closed == 1 })
}
