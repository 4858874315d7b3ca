package nats

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// requestLife is how long one request waits for messages.
	requestLife = 5 * time.Second
	// requestBytes bounds the bytes that one request returns, on top of the largest message.
	requestBytes = 4 << 20
)

// pullRequest asks a consumer for messages. It replaces Fetch of the library, which mistakes an
// empty message with the header Status for a signal of the server, and never gets past it.
type pullRequest struct {
	inbox   *nats.Subscription
	arrived chan *nats.Msg // has room for all messages and the final status
	expired <-chan time.Time

	messagesLeft, bytesLeft int
}

func (c *connection) pullMessages(consumer jetstream.Consumer, count int) (_ *pullRequest, err error) {
	r := &pullRequest{
		arrived: make(chan *nats.Msg, count+1), expired: time.After(requestLife + time.Second),
		messagesLeft: count, bytesLeft: requestBytes + int(c.MaxPayload()),
	}
	if r.inbox, err = c.ChanSubscribe(c.NewInbox(), r.arrived); err != nil {
		return nil, err
	}

	info := consumer.CachedInfo()
	limits := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,"expires":%d}`, count, r.bytesLeft, requestLife)
	if err := c.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+info.Stream+"."+info.Name, r.inbox.Subject, limits); err != nil {
		r.close()
		return nil, err
	}

	return r, nil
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
		return msg, nil
	}

	switch status, reason := msg.Header.Get("Status"), strings.ToLower(msg.Header.Get("Description")); {
	case status == "404", status == "408", reason == "message size exceeds maxbytes":
		return nil, nil
	case status == "503", reason == "consumer deleted":
		return nil, errConsumerGone
	default:
		return nil, fmt.Errorf("the server ended the request: %s %s", status, reason)
	}
}

func (r *pullRequest) close() { _ = r.inbox.Unsubscribe() }
