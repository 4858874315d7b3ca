package nats

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/internal/failure/panics"
)

// publisher sends messages to a stream, and waits for the answers of many at once. The library can do
// that too, but keeps a map entry and two channels for each message.
type publisher struct {
	conn         *connection
	subscription *nats.Subscription // to the answers
	prefix       string             // of their subjects; the number of the message follows
	confirmation []byte             // the last one up to its sequence; only receive uses it
	complete     chan struct{}      // signalled when all answers have arrived

	mu      sync.Mutex
	first   uint64 // number of the first message in flight
	results []result
	message func(k int) nats.Msg // returns one of them
	missing int                  // number of outstanding answers
}

// result is the answer of the server to a message, or why it was not sent.
type result struct {
	arrived     bool
	isDuplicate bool   // the stream knows the id, and has dropped the message
	isDenied    bool   // the user may not publish to the subject
	sequence    uint64 // of the message that has the id of a duplicate
	err         error
}

func newPublisher(ctx context.Context, conn *connection) (*publisher, error) {
	p := &publisher{conn: conn, prefix: conn.NewInbox() + ".", complete: make(chan struct{}, 1)}
	endRun := panics.Supervisor(ctx)
	receive := func(answer *nats.Msg) {
		defer panics.Recover(endRun) // the library doesn't recover

		p.receive(answer)
	}

	var err error
	if p.subscription, err = conn.Subscribe(p.prefix+"*", receive); err != nil {
		return nil, err
	}

	return p, p.subscription.SetPendingLimits(-1, -1) // The number of messages in flight already bounds it.
}

// publish sends n messages. The results are valid until the next call. It gives up if no answer comes
// for answerTimeout, or when the context ends. Then the messages without an answer have that error.
func (p *publisher) publish(ctx context.Context, n int, newMessage func(k int) nats.Msg) []result {
	if n == 0 {
		return nil
	}

	p.mu.Lock()
	p.first += uint64(len(p.results)) // Late answers are ignored.
	p.results = slices.Grow(p.results[:0], n)[:n]
	clear(p.results)
	p.missing, p.message = n, newMessage
	first := p.first
	select {
	case <-p.complete:
	default:
	}

	p.mu.Unlock()
	for k := range n {
		msg, number := newMessage(k), first+uint64(k)
		msg.Reply = p.prefix + strconv.FormatUint(number, 10)
		if err := p.conn.PublishMsg(&msg); err != nil {
			p.settle(number, result{arrived: true, err: err})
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
	for k, r := range p.results {
		if !r.arrived {
			p.results[k] = result{arrived: true, err: err}
			if r.err != nil {
				p.results[k].err = fmt.Errorf("%w: %w", err, r.err)
			}
		}
	}

	return p.results
}

// receive gets the answers.
func (p *publisher) receive(answer *nats.Msg) {
	number, err := strconv.ParseUint(answer.Subject[len(p.prefix):], 10, 64)
	if err == nil {
		p.settle(number, p.parseAnswer(answer))
	}
}

func (p *publisher) settle(number uint64, r result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := number - p.first
	if number >= p.first && k < uint64(len(p.results)) && !p.results[k].arrived {
		p.setResult(int(k), r)
	}
}

// settleSubject fails the first message to a subject that has no answer. It reports whether there is one.
func (p *publisher) settleSubject(subject string, denial error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for k := range p.results {
		if !p.results[k].arrived && p.message(k).Subject == subject {
			p.setResult(k, result{arrived: true, isDenied: true, err: denial})
			return true
		}
	}

	return false
}

// setResult needs the lock.
func (p *publisher) setResult(k int, r result) {
	if p.results[k] = r; !r.arrived {
		return
	}

	p.missing--
	if p.missing == 0 {
		p.complete <- struct{}{}
	}
}

// parseAnswer reads an answer. All subscribers of a subject may answer, such as a service, or a stream in
// another domain. Their answers don't count as arrived, so the wait for the right one continues.
func (p *publisher) parseAnswer(answer *nats.Msg) result {
	if p.isUsualConfirmation(answer.Data) {
		return result{arrived: true}
	}

	if len(answer.Data) == 0 && answer.Header.Get("Status") == "503" {
		return result{arrived: true, err: jetstream.ErrNoStreamResponse}
	}

	config := p.conn.client.config
	var ack struct {
		jetstream.PubAck
		Error *jetstream.APIError
	}
	switch err := json.Unmarshal(answer.Data, &ack); {
	case err != nil, config.Stream != "" && ack.Stream != "" && ack.Stream != config.Stream:
	case ack.Error != nil && ack.Error.ErrorCode != 0:
		return result{arrived: true, err: ack.Error}
	case ack.Error == nil && ack.Stream != "" && ack.Sequence > 0 && (config.Domain == "" || ack.Domain == config.Domain):
		if start := bytes.TrimRight(answer.Data, "0123456789}"); !ack.Duplicate && bytes.HasSuffix(start, []byte(`,"seq":`)) {
			p.confirmation = start
		}

		return result{arrived: true, isDuplicate: ack.Duplicate, sequence: ack.Sequence}
	}

	return result{err: errOtherAnswer}
}

// isUsualConfirmation saves decoding the answer to nearly all messages.
func (p *publisher) isUsualConfirmation(answer []byte) bool {
	rest, hasPrefix := bytes.CutPrefix(answer, p.confirmation)
	sequence, hasSuffix := bytes.CutSuffix(rest, []byte("}"))
	if p.confirmation == nil || !hasPrefix || !hasSuffix || len(sequence) == 0 || len(sequence) > 19 || sequence[0] == '0' {
		return false
	}

	return !slices.ContainsFunc(sequence, func(digit byte) bool { return digit < '0' || digit > '9' })
}
