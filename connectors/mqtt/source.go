package mqtt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// stallTimeout is how long a message with QoS 0 waits for room.
const stallTimeout = 2 * time.Second

type source struct {
	client
	consumerID string
}

var _ connectors.Connector = (*source)(nil)

// Partitions implements connectors.Source.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return delivery.Partitions(s.spec, s.config.Topic), nil
}

// Identify implements connectors.Source. A topic has no identity.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error { return s.Connect(ctx) }

// Connect implements connectors.Connector. It uses a different client id, so that the current owner
// keeps its session.
func (s *source) Connect(ctx context.Context) error {
	conn, err := s.connectChecked(ctx)
	if err == nil {
		conn.close()
	}

	return err
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	return delivery.Open(ctx, claim, s.consume)
}

// Close implements connectors.Source. Readers have their own connections.
func (s *source) Close() error { return nil }

// sessionID returns the client id of a partition. It stays the same on all nodes: the broker ends the
// connection of a previous owner when the next one connects. A session keeps its subscriptions, so
// another topic needs another session.
func (s *source) sessionID(claim *connectors.Claim) string {
	name := s.config.ClientID
	if name != "" && s.spec.Partitions <= 1 {
		return name
	}

	name = cmp.Or(name, "mqb-"+s.spec.Name)
	return name + "-" + shortHash(cmp.Or(s.consumerID, claim.RouteUID), s.config.Topic, claim.Partition.ID)
}

func shortHash(parts ...string) string {
	sum := fnv.New64a()
	for _, part := range parts {
		fmt.Fprintf(sum, "%d:%s", len(part), part)
	}

	return fmt.Sprintf("%x", sum.Sum64())
}

// filter returns what to subscribe to. Without a group, each consumer would get all messages.
func (s *source) filter(claim *connectors.Claim) string {
	if s.spec.Partitions <= 1 || strings.HasPrefix(s.config.Topic, "$share/") {
		return s.config.Topic
	}

	return "$share/mqb-" + shortHash(claim.RouteUID, s.config.Topic) + "/" + s.config.Topic
}

func (s *source) consume(ctx context.Context, claim connectors.Claim) (delivery.Queue[*packets.Publish], error) {
	s.config.TLS.WarnInsecure(claim.Log, "mqtt")
	c := &consumer{client: &s.client, log: claim.Log, arrived: make(chan *packets.Publish, s.config.QueueCapacity+s.config.MaxInflight), full: make(chan struct{}, 1)}
	c.life, c.slots = wait.NewLifetime(), make(chan struct{}, s.config.QueueCapacity)
	c.isFaithful = claim.Spec.FaithfulCopy

	conn, err := s.connect(ctx, s.sessionID(&claim), c)
	if err != nil {
		return nil, err
	}

	c.conn, c.subscribed = conn, make(chan error, 1)
	subscription := s.newSubscription(&claim, conn.limits)
	subscribe := panics.Guard(func() error { return s.subscribe(c.life, conn, subscription) })
	go func() { c.subscribed <- subscribe() }()

	if err := c.awaitSubscription(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}

	if keeps := sourceCapabilities(s.config).Resume == route.ResumeByRedelivery; keeps && !conn.resumed && claim.Epoch > 1 {
		claim.Log.Warn("mqtt: the broker has no session of an earlier run, so what was published since then is lost (check session_expiry_interval and the persistence of the broker)", logging.Loss,
			"client_id", conn.ClientID())
	}

	if granted := conn.sessionExpiry; granted != nil && !s.config.CleanSession && int64(*granted) < int64(s.config.SessionExpiry) {
		claim.Log.Warn("mqtt: the broker keeps the session for less than session_expiry_interval, so a longer stop loses messages", "seconds", *granted)
	}

	return c, nil
}

func (s *source) newSubscription(claim *connectors.Claim, broker limits) paho.SubscribeOptions {
	subscription := paho.SubscribeOptions{
		Topic: s.filter(claim), QoS: byte(s.config.QoS),
		RetainHandling: 1, // A run that resumes must not get retained messages again.
	}

	// Otherwise the broker clears the retain flag, and lowers the QoS to that of the subscription.
	if claim.Spec.FaithfulCopy {
		subscription.RetainAsPublished, subscription.QoS = true, s.config.faithfulQoS(broker)
	}

	return subscription
}

func (s *source) subscribe(ctx context.Context, conn *connection, subscription paho.SubscribeOptions) error {
	operation := "subscribe to " + subscription.Topic
	answer, err := conn.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{subscription}})
	if answer == nil || len(answer.Reasons) != 1 {
		return s.wrapError(operation, err)
	}

	if granted := answer.Reasons[0]; granted >= packets.SubackUnspecifiederror {
		return s.wrapError(operation, &refusal{code: granted})
	} else if int(granted) < s.config.QoS {
		return s.wrapError(operation, &refusal{granted, fmt.Sprintf("it grants only QoS %d, not %d", granted, s.config.QoS)})
	}

	return nil
}

// consumer is a delivery.Queue.
type consumer struct {
	client  *client
	conn    *connection
	arrived chan *packets.Publish
	full    chan struct{} // gets a value when arrived has no room
	slots   chan struct{} // has an element for each message with QoS 0 in arrived
	stalled bool          // the last message with QoS 0 was dropped
	dropped int           // messages with QoS 0
	log     *slog.Logger
	// isFaithful adds all properties of a message, and keeps the order of messages whose QoS differs.
	isFaithful bool
	// subscribed gets the result of the subscription.
	subscribed chan error

	life wait.Lifetime
}

var (
	_ delivery.Holder = (*consumer)(nil)
	_ delivery.Prober = (*consumer)(nil)
)

// receive takes a message from the client library, which must not wait long for a slow output.
func (c *consumer) receive(m *packets.Publish) {
	if m.QoS == 0 && !c.takeSlot() {
		c.dropped++
		if c.dropped&(c.dropped-1) == 0 {
			c.log.Warn("mqtt: messages with QoS 0 were dropped, because the output is slower than the topic (raise queue_capacity, or publish with QoS 1)", logging.Loss, "dropped", c.dropped)
		}

		return
	}

	select {
	case c.arrived <- m:
		return
	default:
	}

	select {
	case c.full <- struct{}{}:
	default:
	}

	select {
	case c.arrived <- m:
	case <-c.life.Done():
	}
}

// takeSlot reports whether there is room for a message with QoS 0. It lets the route catch up with a
// burst. It doesn't wait for a stalled output, because the answers to pings would wait too.
func (c *consumer) takeSlot() bool {
	select {
	case c.slots <- struct{}{}:
		c.stalled = false
		return true
	default:
	}

	if c.stalled {
		return false
	}

	select {
	case c.slots <- struct{}{}:
		return true
	case <-time.After(stallTimeout):
	case <-c.life.Done():
	}

	c.stalled = true
	return false
}

// awaitSubscription waits for the answer of the broker. Some brokers first send all of the session's
// messages, without waiting for acknowledgements. The answer then arrives only after the run has read
// them.
func (c *consumer) awaitSubscription(ctx context.Context) error {
	timeout := time.NewTimer(answerTimeout)
	defer timeout.Stop()
	select {
	case err := <-c.subscribed:
		return err
	case <-c.full:
		return nil
	case <-timeout.C:
		return c.client.wrapError("subscribe to "+c.client.config.Topic, errNoAnswer)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// lostError says why the connection has ended. Mosquitto gives no reason if another client takes over
// the session.
func (c *consumer) lostError() error {
	err := c.conn.reason()
	if errors.Is(err, io.EOF) && c.client.config.ClientID != "" {
		err = fmt.Errorf("%w (if this repeats while the broker runs, check that no other client has this client_id)", err)
	}

	return c.client.wrapError("read "+c.client.config.Topic, err)
}

// Receive implements delivery.Queue.
func (c *consumer) Receive(ctx context.Context, wait bool) (*delivery.Message[*packets.Publish], error) {
	if c.conn.isLost() {
		return nil, c.lostError()
	}

	if !wait && len(c.arrived) == 0 {
		return nil, nil
	}

	select {
	case m := <-c.arrived:
		if m.QoS == 0 {
			<-c.slots
		}

		return c.newMessage(m), nil
	case err := <-c.subscribed:
		if err != nil {
			c.subscribed <- err // The reader ignores an error while it fills a batch, and asks again.
		}

		return nil, err
	case <-c.conn.Done():
		return nil, c.lostError()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *consumer) newMessage(p *packets.Publish) *delivery.Message[*packets.Publish] {
	m := &delivery.Message[*packets.Publish]{Tag: p, Payload: p.Payload}
	if p.Properties != nil {
		m.Metadata = metadataOf(p.Properties, c.isFaithful)
	}

	if c.client.config.SourceMetadata {
		m.Source = []delivery.Pair{{Name: topicKey, Value: p.Topic}}
	}

	if c.isFaithful {
		m.Source = appendFaithful(m.Source, p, c.client.config.QoS > 0)
	}

	return m
}

// Acknowledge implements delivery.Queue. It returns when the acknowledgements were sent.
func (c *consumer) Acknowledge(_ context.Context, tags []*packets.Publish) error {
	if c.client.config.DelayedAck {
		return nil
	}

	c.conn.stream.Hold()
	var err error
	for _, m := range tags {
		if m.QoS > 0 && err == nil {
			err = c.conn.session.State.Ack(m)
		}
	}

	err = cmp.Or(c.conn.stream.Release(), err)
	if c.conn.isLost() {
		err = c.conn.reason()
	}

	if err != nil {
		return c.client.wrapError("acknowledge messages", err)
	}

	return nil
}

// Finish implements connectors.Finisher. The broker ends the connection after it has read all acknowledgements.
func (c *consumer) Finish(ctx context.Context) error {
	c.life.End()
	if err := c.conn.disconnect(ctx); err != nil {
		return c.client.wrapError("acknowledge messages", err)
	}

	return nil
}

// ProbeEnd implements delivery.Prober. MQTT can't count messages, so any answer is enough.
func (c *consumer) ProbeEnd(ctx context.Context) (bool, error) {
	conn, err := c.client.connectAsGuest(ctx)
	if err != nil {
		return false, err
	}

	conn.close()
	return true, nil
}

// Holding implements delivery.Holder.
func (c *consumer) Holding() bool { return !c.conn.isLost() }

// Waiting implements delivery.Queue. MQTT doesn't report the count.
func (c *consumer) Waiting() int64 { return -1 }

// Close implements delivery.Queue.
func (c *consumer) Close() error {
	c.life.End()
	c.conn.close()
	return nil
}
