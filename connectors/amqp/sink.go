package amqp

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// confirmWindow is how many messages are in flight at once.
	confirmWindow = 4096
	// smallMessage is a size that every server accepts.
	smallMessage = 64 << 10
	// headerRoom is what a frame needs besides the metadata.
	headerRoom = 1 << 10

	correlationKey = "correlation_id"
	replyKey       = "reply_to"
)

// connectOutput connects, and looks for what the route doesn't create. The first run creates a missing
// queue.
func (c *client) connectOutput(ctx context.Context) (*connection, error) {
	conn, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}

	defer context.AfterFunc(ctx, conn.abort)()
	if c.config.Exchange != "" {
		err = conn.findExchange(c.config.Exchange)
	} else if c.config.NoDeclareQueue {
		err = conn.findQueue(c.config.Queue)
	}

	if err != nil {
		conn.close()
		return nil, c.wrapError("write to "+c.describeTarget(), err)
	}

	return conn, nil
}

func (c *client) describeTarget() string {
	if c.config.Exchange == "" {
		return "queue " + c.config.Queue
	}

	return fmt.Sprintf("exchange %s with routing key %q", c.config.Exchange, c.config.Queue)
}

func (c *client) openWriter(ctx context.Context, conn *connection, claim connectors.Claim) (connectors.Writer, error) {
	c.config.TLS.WarnInsecure(claim.Log, "amqp")
	w := &writer{client: c, gate: claim.Gate, identity: claim.Identity(), log: claim.Log, noRoute: map[string]bool{}, largest: smallMessage}
	if err := w.use(ctx, conn); err != nil {
		return nil, err
	}

	w.life = wait.NewLifetime()
	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*client
	gate     func() error
	identity message.Identity
	log      *slog.Logger

	mu       sync.Mutex            // held by Write
	conn     *connection           // nil after an error
	returned <-chan amqp091.Return // has room for all messages in flight
	noRoute  map[string]bool       // ids of the returned messages
	sent     []sentMessage
	largest  int // size of the largest message that the server took

	life wait.Lifetime
}

// sentMessage is a message in flight, or why it was not sent.
type sentMessage struct {
	id           string
	confirmation *amqp091.DeferredConfirmation
	err          error
}

// use makes a connection ready for writing.
func (w *writer) use(ctx context.Context, conn *connection) (err error) {
	defer context.AfterFunc(ctx, conn.abort)()
	conn.log.Store(w.log)
	if w.config.Queue != "" && !w.config.NoDeclareQueue {
		err = w.ensureQueue(conn, w.log)
	}

	if err == nil {
		err = conn.channel.Confirm(false)
	}

	if err != nil {
		conn.close()
		return w.wrapError("write to "+w.describeTarget(), err)
	}

	w.conn, w.returned = conn, conn.channel.NotifyReturn(make(chan amqp091.Return, confirmWindow))
	return nil
}

// Write publishes messages [i, j) and waits until the server has confirmed them all. After an
// error, it can be called again.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	var failed connectors.RowsError
	singleUntil := i // messages before this one are sent one at a time
	for next := i; next < j; {
		end := w.windowEnd(batch, next, j)
		if next < singleUntil {
			end = next + 1
		}

		if err := w.gate(); err != nil {
			return err
		}

		from, err := next, w.reconnect(ctx)
		isConnected := err == nil
		if isConnected {
			next, err = w.publish(ctx, batch, from, end, &failed)
		}

		switch {
		case err == nil && end-from == 1:
			w.largest = max(w.largest, len(batch.Payload(from)))
		case err == nil:
		case !isConnected || !hasCode(err, amqp091.PreconditionFailed):
			for ; next < j; next++ {
				failed.Add(next, err)
			}
		case end-from > 1:
			// The server closes the channel when it refuses a message, and doesn't say which.
			singleUntil = end
		default:
			failed.Add(from, &connectors.Error{Class: connectors.ClassData, Err: err})
			next, singleUntil = end, end
		}
	}

	return failed.Result(j - i)
}

// windowEnd returns the end of the messages that are sent together. A message that is larger than any
// before it is sent alone: if the server refuses it, the confirmations of others in flight are lost.
func (w *writer) windowEnd(batch *message.Batch, i, j int) int {
	end := min(i+confirmWindow, j)
	for m := i; m < end; m++ {
		if len(batch.Payload(m)) > w.largest {
			return max(m, i+1)
		}
	}

	return end
}

// reconnect replaces a connection that an error has ended.
func (w *writer) reconnect(ctx context.Context) error {
	if w.conn != nil {
		return nil
	}

	conn, err := w.connectOutput(ctx)
	if err != nil {
		return err
	}

	return w.use(ctx, conn)
}

// publish sends messages [i, end) and waits for the confirmations. After an error, next is the first
// message that may be missing.
func (w *writer) publish(ctx context.Context, batch *message.Batch, i, end int, failed *connectors.RowsError) (next int, err error) {
	defer context.AfterFunc(ctx, w.conn.abort)() // The library ignores contexts.
	watchdog := time.AfterFunc(answerTimeout, w.conn.abort)
	defer watchdog.Stop()
	w.sendAll(batch, i, end, watchdog)

	operation := "write to " + w.describeTarget()
	clear(w.noRoute)
	for next = i; next < i+len(w.sent); next++ {
		sent := w.sent[next-i]
		isConfirmed := sent.confirmation != nil && sent.confirmation.Wait()
		if sent.err == nil && !isConfirmed && (sent.confirmation == nil || w.conn.channel.IsClosed()) {
			err = w.wrapError(operation, w.closedError(ctx, watchdog))
			w.conn.close()
			w.conn = nil
			return next, err
		}

		watchdog.Reset(answerTimeout)
		cause := cmp.Or(sent.err, errQueueFull)
		if isConfirmed {
			if !w.isReturned(sent.id) {
				continue
			}

			cause = errNoRoute
			if w.config.Exchange == "" {
				cause = errQueueDeleted
			}
		}

		failed.Add(next, w.wrapError(operation, cause))
	}

	if len(w.noRoute) > 0 && w.config.Exchange == "" {
		w.conn.close() // The next connection creates the queue.
		w.conn = nil
	}

	return next, nil
}

// isReturned reports whether no queue took a message. The server returns it before it confirms it.
func (w *writer) isReturned(id string) bool {
	for len(w.returned) > 0 {
		w.noRoute[(<-w.returned).MessageId] = true
	}

	return w.noRoute[id]
}

// sendAll sends messages [i, end), or those before the connection is lost.
func (w *writer) sendAll(batch *message.Batch, i, end int, watchdog *time.Timer) {
	w.sent = w.sent[:0]
	w.conn.stream.Hold()
	defer func() {
		if w.conn.stream.Release() != nil {
			w.conn.abort()
		}
	}()

	for m := i; m < end; m++ {
		publishing, err := w.newPublishing(batch, m)
		sent := sentMessage{id: publishing.MessageId, err: err}
		if err == nil {
			sent.confirmation, _ = w.conn.channel.PublishWithDeferredConfirm(w.config.Exchange, w.config.Queue, true, false, publishing)
		}

		w.sent = append(w.sent, sent)
		if err == nil && sent.confirmation == nil {
			w.conn.abort()
			return
		}

		watchdog.Reset(answerTimeout)
	}
}

func (w *writer) closedError(ctx context.Context, watchdog *time.Timer) error {
	isLate := !watchdog.Stop() || errors.Is(ctx.Err(), context.DeadlineExceeded)
	switch reason := w.conn.blocked.Load(); {
	case reason != nil && (isLate || ctx.Err() != nil):
		return fmt.Errorf("%w: %s", errBlocked, *reason)
	case isLate:
		return fmt.Errorf("no answer after %v", answerTimeout)
	case ctx.Err() != nil:
		return ctx.Err()
	}

	return w.conn.reason()
}

func (w *writer) newPublishing(batch *message.Batch, m int) (amqp091.Publishing, error) {
	p := amqp091.Publishing{Body: batch.Payload(m), DeliveryMode: amqp091.Persistent}
	if w.config.NoPersistence {
		p.DeliveryMode = amqp091.Transient
	}

	size, fits := 0, true
	for pair := range batch.MetaLen(m) {
		key, value := batch.MetaAt(m, pair)
		name, text := string(key), string(value)
		size += len(name) + len(text) + 5
		switch {
		case isOrder(name):
			continue
		case name == route.MessageIDKey:
			p.MessageId = string(route.IDText(new([32]byte), value))
		case name == correlationKey:
			p.CorrelationId = text
		case name == replyKey:
			p.ReplyTo = text
		default:
			if p.Headers == nil {
				p.Headers = amqp091.Table{}
			}

			p.Headers[name] = text
			fits = fits && len(name) <= maxShortString
			continue
		}

		fits = fits && len(text) <= maxShortString
	}

	if p.MessageId == "" {
		id := w.identity.MessageID(batch.Msg(m).Ordinal)
		p.MessageId = hex.EncodeToString(id[:])
	}

	if limit := w.conn.Config.FrameSize; !fits || limit > 0 && size+headerRoom > limit {
		return p, errMetadata
	}

	return p, nil
}

// isOrder reports whether RabbitMQ would treat a header as an instruction, such as to send copies to
// other queues. Such a header was meant for the server that the message came from.
func isOrder(name string) bool {
	switch name {
	case "CC", "BCC", "x-death", "x-delivery-count", "x-acquired-count":
		return true
	}

	return strings.HasPrefix(name, route.SourcePrefix)
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.conn != nil {
		w.conn.close()
		w.conn = nil
	}

	return nil
}
