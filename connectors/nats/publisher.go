package nats

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// publisher sends messages to a stream, and waits for the answers of many at once. The library can do
// that too, but keeps a map entry and two channels for each message.
type publisher struct {
	conn         *connection
	subscription *nats.Subscription // to the answers
	prefix       string             // of their subjects; the number of the message follows
	complete     chan struct{}      // signalled when all answers have arrived

	mu      sync.Mutex
	first   uint64 // number of the first message in flight
	results []result
	missing int // number of outstanding answers
}

// result is the answer of the server to a message, or why it was not sent.
type result struct {
	arrived bool
	err     error
}

func newPublisher(conn *connection) (*publisher, error) {
	p := &publisher{conn: conn, prefix: conn.NewInbox() + ".", complete: make(chan struct{}, 1)}
	var err error
	if p.subscription, err = conn.Subscribe(p.prefix+"*", p.receive); err != nil {
		return nil, err
	}

	return p, p.subscription.SetPendingLimits(-1, -1) // The number of messages in flight already bounds it.
}

// publish sends n messages. The results are valid until the next call. It gives up if no answer comes
// for answerTimeout, or when the context ends. Then the messages without an answer have that error.
func (p *publisher) publish(ctx context.Context, n int, newMessage func(k int) *nats.Msg) []result {
	if n == 0 {
		return nil
	}

	p.mu.Lock()
	p.first += uint64(len(p.results)) // Late answers are ignored.
	p.results = slices.Grow(p.results[:0], n)[:n]
	clear(p.results)
	p.missing = n
	first := p.first
	select {
	case <-p.complete:
	default:
	}

	p.mu.Unlock()
	for k := range n {
		msg, number := newMessage(k), first+uint64(k)
		msg.Reply = p.prefix + strconv.FormatUint(number, 10)
		if len(msg.Data) == 0 && msg.Header.Get("Status") != "" {
			p.settle(number, errLooksLikeStatus)
		} else if err := p.conn.PublishMsg(msg); err != nil {
			p.settle(number, err)
		}
	}

	ticker := time.NewTicker(answerTimeout)
	defer ticker.Stop()
	for missing := n; ; {
		select {
		case <-p.complete:
			return p.results
		case <-ctx.Done():
			return p.giveUp(ctx.Err())
		case <-ticker.C:
		}

		p.mu.Lock()
		before := missing
		missing = p.missing
		p.mu.Unlock()
		if missing == before {
			return p.giveUp(errNoConfirmation)
		}
	}
}

// giveUp ends the wait for the answers that are missing.
func (p *publisher) giveUp(err error) []result {
	p.mu.Lock()
	defer p.mu.Unlock()
	for k := range p.results {
		if !p.results[k].arrived {
			p.results[k] = result{true, err}
		}
	}

	return p.results
}

// receive gets the answers.
func (p *publisher) receive(answer *nats.Msg) {
	number, err := strconv.ParseUint(answer.Subject[len(p.prefix):], 10, 64)
	if err == nil {
		p.settle(number, answerError(answer))
	}
}

func (p *publisher) settle(number uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := number - p.first
	if number < p.first || k >= uint64(len(p.results)) || p.results[k].arrived {
		return
	}

	p.results[k] = result{true, err}
	p.missing--
	if p.missing == 0 {
		p.complete <- struct{}{}
	}
}

// answerError returns nil if the stream has the message.
func answerError(answer *nats.Msg) error {
	if bytes.HasPrefix(answer.Data, []byte(`{"stream":"`)) && !bytes.Contains(answer.Data, []byte(`"error"`)) {
		return nil
	}

	if len(answer.Data) == 0 && answer.Header.Get("Status") == "503" {
		return jetstream.ErrNoStreamResponse
	}

	var refusal struct{ Error *jetstream.APIError }
	if err := json.Unmarshal(answer.Data, &refusal); err != nil || refusal.Error == nil {
		return jetstream.ErrInvalidJSAck
	}

	return refusal.Error
}
