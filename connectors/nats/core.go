package nats

import (
	"context"
	"errors"
	"log/slog"

	"github.com/nats-io/nats.go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
)

// subscription receives the messages of a subject.
type subscription struct {
	*nats.Subscription
	conn *connection
	log  *slog.Logger
}

func (s *source) subscribe(log *slog.Logger) (*subscription, error) {
	conn, err := s.connect()
	if err != nil {
		return nil, err
	}

	subscribed, err := conn.SubscribeSync(s.config.Subject)
	if err == nil {
		err = conn.FlushTimeout(answerTimeout) // From here on, the server has the subscription.
	}

	if err != nil {
		return nil, conn.wrapError("subscribe to "+s.config.Subject, err)
	}

	return &subscription{subscribed, conn, log}, nil
}

// receive returns the next message, or nil if there is none yet; with wait, that is rare.
func (s *subscription) receive(ctx context.Context, wait bool) (*nats.Msg, error) {
	if !wait && s.pendingMessages() == 0 {
		return nil, nil
	}

	msg, err := s.NextMsgWithContext(ctx)
	if errors.Is(err, nats.ErrSlowConsumer) {
		dropped, _ := s.Dropped()
		s.log.Warn("nats: messages were dropped, because the output is slower than the subject", logging.Loss, "subject", s.Subject, "dropped", dropped)
		return nil, nil
	}

	return msg, err
}

func (s *subscription) pendingMessages() int64 {
	messages, _, _ := s.Pending()
	return int64(messages)
}

// subscriptionFeed is core NATS. Its messages have no numbers, so they get those of the run.
type subscriptionFeed struct {
	*subscription
	number, end int64 // the next number, and where the numbers of this run end
}

func (s *source) openSubscription(claim connectors.Claim) (connectors.Reader, error) {
	number, end, err := message.RunNumbers(claim.Epoch)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	subscribed, err := s.subscribe(claim.Log)
	if err != nil {
		return nil, err
	}

	return newReader(subscribed.conn, claim, &subscriptionFeed{subscribed, number, end}), nil
}

func (f *subscriptionFeed) nextMessage(ctx context.Context, wait bool) (received, error) {
	if f.number == f.end {
		return received{}, errNumbersUsed
	}

	msg, err := f.receive(ctx, wait)
	if msg == nil || err != nil {
		return received{}, err
	}

	f.number++
	return received{end: f.number, subject: msg.Subject, header: msg.Header, data: msg.Data, reply: msg.Reply}, nil
}

func (f *subscriptionFeed) isDrained() bool { return f.pendingMessages() == 0 }

func (f *subscriptionFeed) closeFeed() { _ = f.Unsubscribe() }
