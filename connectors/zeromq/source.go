package zeromq

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

type source struct {
	config *Config
	spec   *route.Spec
	node   string
	kind   string
	warned atomic.Bool // about invalid metadata
}

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	c := config.(*Config)
	return &source{config: c, spec: site.Spec, node: site.Env.Node, kind: c.kind(route.Input)}, nil
}

// Partitions implements connectors.Source. Each node listens. Subscriptions aren't split, because each
// subscriber would get all messages.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	switch {
	case s.config.Bind:
		return []connectors.Partition{{ID: s.node, Node: s.node, PartSource: "zeromq-" + s.node}}, nil
	case s.kind == kindSub:
		return delivery.Partitions(&route.Spec{}, "zeromq"), nil
	}

	return delivery.Partitions(s.spec, "zeromq"), nil
}

// Identify implements connectors.Source.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error { return check(ctx, s.config, s.spec) }

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error { return s.Check(ctx) }

// Close implements connectors.Source. Readers have their own sockets.
func (s *source) Close() error { return nil }

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if s.kind == kindRep {
		return s.openService(ctx, claim)
	}

	return delivery.Open(ctx, claim, s.listen)
}

func (s *source) listen(ctx context.Context, claim connectors.Claim) (delivery.Queue[struct{}], error) {
	i := &inbox{inboxOf: inboxOf[struct{}]{arrived: make(chan *delivery.Message[struct{}], s.config.BufferSize)}, url: s.config.URL, log: claim.Log}
	var err error
	i.socket, err = openSocket(ctx, s.config, s.spec, s.kind, claim.Log, func(ctx context.Context, _ *peer, frames [][]byte) {
		var origin []delivery.Pair
		if s.kind == kindSub && len(frames) > 1 {
			if s.config.SourceMetadata {
				origin = []delivery.Pair{{Name: route.SourcePrefix + "zeromq_topic", Value: string(frames[0])}}
			}

			frames = frames[1:]
		}

		for _, m := range s.decodeFrames(frames, claim.Log) {
			i.unwritten.Add(1)
			i.put(ctx, &delivery.Message[struct{}]{Payload: m.payload, Metadata: m.metadata, Source: origin})
		}
	})
	if err != nil {
		return nil, err
	}

	return i, nil
}

func (s *source) decodeFrames(frames [][]byte, log *slog.Logger) []received {
	messages, err := decode(frames, s.config.Format)
	if err != nil && !s.warned.Swap(true) {
		log.Warn("zeromq: data in the first frame of a message is lost: it is not a JSON object of strings (if it is a payload, set format: raw)", logging.Loss, "url", s.config.URL, "error", err)
	}

	return messages
}

// inboxOf holds messages that have arrived.
type inboxOf[Tag any] struct {
	socket  *socket
	arrived chan *delivery.Message[Tag]
}

func (i *inboxOf[Tag]) put(ctx context.Context, m *delivery.Message[Tag]) {
	select {
	case i.arrived <- m:
	case <-ctx.Done():
	}
}

// Receive implements delivery.Queue.
func (i *inboxOf[Tag]) Receive(ctx context.Context, wait bool) (*delivery.Message[Tag], error) {
	if !wait && len(i.arrived) == 0 {
		return nil, nil
	}

	select {
	case m := <-i.arrived:
		return m, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Waiting implements delivery.Queue.
func (i *inboxOf[Tag]) Waiting() int64 { return int64(len(i.arrived)) }

// Close implements delivery.Queue.
func (i *inboxOf[Tag]) Close() error {
	i.socket.close()
	return nil
}

// inbox is the queue of a pull or sub socket. If a run fails, the next one on this node gets its
// messages, since nobody could send them again.
type inbox struct {
	inboxOf[struct{}]
	unwritten atomic.Int64 // messages that have arrived and aren't written
	url       string
	log       *slog.Logger
}

var _ delivery.Holder = (*inbox)(nil)

// Holding implements delivery.Holder.
func (*inbox) Holding() bool { return true }

// Acknowledge implements delivery.Queue. The protocol has no acknowledgements.
func (i *inbox) Acknowledge(_ context.Context, written []struct{}) error {
	i.unwritten.Add(-int64(len(written)))
	return nil
}

// Close implements delivery.Queue.
func (i *inbox) Close() error {
	err := i.inboxOf.Close()
	if lost := i.unwritten.Load(); lost > 0 {
		i.log.Warn("zeromq: messages are lost, because the route stopped before it wrote them (stop their senders first)", logging.Loss, "url", i.url, "messages", lost)
	}

	return err
}
