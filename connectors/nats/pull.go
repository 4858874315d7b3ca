package nats

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// requestLife is how long one request waits for messages.
	requestLife = 5 * time.Second
	// requestBytes bounds the bytes that one request returns, on top of the largest message.
	requestBytes = 4 << 20
	// crowdedPause is the pause after a consumer had no room for a request.
	crowdedPause = 250 * time.Millisecond
)

// puller makes the requests to a consumer, within its limits. One goroutine uses it.
type puller struct {
	conn     *connection
	consumer *jetstream.ConsumerInfo
	log      *slog.Logger

	isOversized bool // the next message is larger than max_bytes of the consumer
	isCrowded   bool // the consumer had max_waiting requests already
	hasWarned   bool
}

// pullRequest asks a consumer for messages. It replaces Fetch of the library, which mistakes an
// empty message with the header Status for a signal of the server, and never gets past it.
type pullRequest struct {
	puller  *puller
	inbox   *nats.Subscription
	arrived chan *nats.Msg // has room for all messages and the final status
	expired <-chan time.Time

	messagesLeft, bytesLeft int
	hasDelivered            bool
}

// within lowers a value to a limit of the server, where 0 means none.
func within[T int | time.Duration](value, limit T) T {
	if limit > 0 {
		return min(value, limit)
	}

	return value
}

func (p *puller) pullMessages(ctx context.Context, count int) (_ *pullRequest, err error) {
	if p.isCrowded {
		if err := wait.Sleep(ctx, crowdedPause); err != nil {
			return nil, err
		}
	}

	config := &p.consumer.Config
	count, life := within(count, config.MaxRequestBatch), within(requestLife, config.MaxRequestExpires)
	bytes := within(requestBytes+int(p.conn.MaxPayload()), config.MaxRequestMaxBytes)
	if p.isOversized {
		count, bytes = 1, 0 // The message would block the consumer. A request may leave its size open.
	}

	p.isOversized, p.isCrowded = false, false
	r := &pullRequest{
		puller: p, arrived: make(chan *nats.Msg, count+1), expired: time.After(life + time.Second),
		messagesLeft: count, bytesLeft: cmp.Or(bytes, math.MaxInt),
	}
	if r.inbox, err = p.conn.ChanSubscribe(p.conn.NewInbox(), r.arrived); err != nil {
		return nil, err
	}

	subject := p.conn.client.config.apiPrefix() + "CONSUMER.MSG.NEXT." + p.consumer.Stream + "." + p.consumer.Name
	limits := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,"expires":%d}`, count, bytes, life)
	if err := p.conn.PublishRequest(subject, r.inbox.Subject, limits); err != nil {
		r.close()
		return nil, err
	}

	return r, nil
}

func (p *puller) noteCrowded() {
	if !p.hasWarned {
		p.log.Warn("nats: too many clients wait for the consumer, so this one retries (raise max_waiting of the consumer)",
			"consumer", p.consumer.Name, "max_waiting", p.consumer.Config.MaxWaiting)
	}

	p.isCrowded, p.hasWarned = true, true
}

// nextMessage returns nil at the end of the request. Messages that have arrived are returned even
// if ctx has ended.
func (r *pullRequest) nextMessage(ctx context.Context) (*nats.Msg, error) {
	if r.messagesLeft == 0 || r.bytesLeft <= 0 {
		return nil, nil
	}

	if len(r.arrived) > 0 {
		return r.accept(<-r.arrived)
	}

	select {
	case msg := <-r.arrived:
		return r.accept(msg)
	case <-r.expired:
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// accept tells messages from signals of the server. Only messages have a reply subject.
func (r *pullRequest) accept(msg *nats.Msg) (*nats.Msg, error) {
	if msg.Reply != "" {
		r.messagesLeft--
		r.bytesLeft -= msg.Size()
		r.hasDelivered = true
		return msg, nil
	}

	switch status, reason := msg.Header.Get("Status"), strings.ToLower(msg.Header.Get("Description")); {
	case status == "404", status == "408", reason == "leadership change":
		return nil, nil
	case reason == "message size exceeds maxbytes":
		r.puller.isOversized = !r.hasDelivered
		return nil, nil
	case reason == "exceeded maxwaiting":
		r.puller.noteCrowded()
		return nil, nil
	case strings.HasPrefix(reason, "exceeded maxrequest"):
		return nil, fmt.Errorf("%w: %s", errLimitsChanged, reason)
	case status == "503", reason == "consumer deleted":
		return nil, errConsumerGone
	default:
		return nil, fmt.Errorf("the server ended the request: %s %s", status, reason)
	}
}

func (r *pullRequest) close() { _ = r.inbox.Unsubscribe() }
