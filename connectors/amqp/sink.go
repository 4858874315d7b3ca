package amqp

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// confirmWindow is how many messages are in flight at once.
	confirmWindow = 4096
	// smallMessage is a size that every server accepts.
	smallMessage = 64 << 10
)

// sink is what the writers of an output share.
type sink struct {
	client
	targets targets
}

// connectOutput connects, and looks for what the route doesn't create. The first run creates a missing
// queue.
func (s *sink) connectOutput(ctx context.Context) (*connection, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	switch {
	case s.config.Exchange != "" && s.targets.exchange.IsFixed():
		err = conn.findExchange(ctx, s.config.Exchange)
	case s.config.Exchange == "" && s.config.NoDeclareQueue && s.targets.key.IsFixed():
		err = conn.findQueue(ctx, s.config.Queue)
	}

	if err = conn.ignoreRefusal(err); err != nil {
		conn.close()
		return nil, s.outputError(err)
	}

	return conn, nil
}

// ignoreRefusal lets an output continue that may not look for its target or create it. From RabbitMQ 4.2.6 on,
// even looking needs a permission. No message is lost: the server returns those for a missing queue, and closes
// the channel for a missing or forbidden exchange.
func (c *connection) ignoreRefusal(err error) error {
	if hasCode(err, amqp091.AccessRefused) {
		c.mayOnlyPublish = true
		return nil
	}

	return err
}

// outputError wraps an error that concerns no single message.
func (s *sink) outputError(err error) error {
	return s.writeError(address{s.config.Exchange, cmp.Or(s.config.RoutingKey, s.config.Queue)}, err)
}

func (s *sink) writeError(to address, err error) error {
	return s.wrapError("write to "+to.String(), err)
}

func (s *sink) openWriter(ctx context.Context, conn *connection, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, "amqp")
	w := &writer{
		sink: s, gate: claim.Gate, identity: claim.Identity(), log: claim.Log, encoder: s.newEncoder(claim), user: s.config.user(),
		noRoute: map[returnKey]bool{}, largest: smallMessage,
	}
	if err := w.use(ctx, conn); err != nil {
		return nil, err
	}

	w.life = wait.NewLifetime()
	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*sink
	gate     func() error
	identity message.Identity
	log      *slog.Logger
	user     string

	mu      sync.Mutex // held by Write
	encoder *encoder
	window  []outgoing
	noRoute map[returnKey]bool
	largest int // size of the largest message that the server took

	// These belong to the connection, which is nil after an error.
	conn            *connection
	channel         *channel
	returned        <-chan amqp091.Return // has room for all messages in flight
	exchanges, keys *destination.Names
	impersonation   permission

	life wait.Lifetime
}

// outgoing is a message in flight, or why it was not sent.
type outgoing struct {
	to           address
	publishing   amqp091.Publishing
	confirmation *amqp091.DeferredConfirmation
	err          error
}

// returnKey recognizes a returned message, which has no number and may have no id. If two messages
// have the same key, both count as returned.
type returnKey struct {
	to       address
	id       string
	checksum uint32
}

// use makes a connection ready for writing.
func (w *writer) use(ctx context.Context, conn *connection) (err error) {
	conn.log.Store(w.log)
	if w.config.createsQueues() && w.targets.key.IsFixed() {
		err = conn.ignoreRefusal(w.ensureQueue(ctx, conn, w.config.Queue, w.log))
	}

	if err == nil {
		err = conn.call(ctx, func() (err error) {
			if w.channel, err = conn.openChannel(); err != nil {
				return err
			}

			return w.channel.Confirm(false)
		})
	}

	if err != nil {
		conn.close()
		return w.outputError(err)
	}

	w.conn, w.returned, w.impersonation = conn, w.channel.NotifyReturn(make(chan amqp091.Return, confirmWindow)), permissionUnknown
	w.exchanges = w.targets.exchange.NewNames(w.identity, w.targets.exchangeLimit)
	w.keys = w.targets.key.NewNames(w.identity, w.targets.keyLimit)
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

		from, known, err := next, len(failed.Rows), w.prepare(ctx, batch, next, end)
		isPrepared := err == nil
		if isPrepared {
			next, err = w.publish(ctx, from, &failed)
		}

		switch {
		case err == nil:
			err = firstTrouble(failed.Rows[known:]) // Later windows must not overtake a message that waits.
		case !isPrepared || !refusesMessage(err):
		case end-from > 1:
			// The server closes the channel when it refuses a message, and doesn't say which.
			singleUntil, err = end, nil
		default:
			failed.Add(from, &connectors.Error{Class: connectors.ClassData, Err: err})
			next, singleUntil, err = end, end, nil
		}

		for ; err != nil && next < j; next++ {
			failed.Add(next, err)
		}
	}

	return failed.Result(j - i)
}

// refusesMessage reports whether the server has closed the channel because of a message's size or properties.
func refusesMessage(err error) bool {
	return hasCode(err, amqp091.PreconditionFailed) || hasCode(err, amqp091.ContentTooLarge)
}

// firstTrouble returns the first error that the server's state has caused, or nil.
func firstTrouble(rows []connectors.RowError) error {
	at := slices.IndexFunc(rows, func(row connectors.RowError) bool { return connectors.Classify(row.Err) == connectors.ClassConnection })
	if at < 0 {
		return nil
	}

	return rows[at].Err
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

func (w *writer) disconnect() {
	if w.conn != nil {
		w.conn.close()
		w.conn = nil
	}
}

// prepare connects, and fills the window with messages [i, end). It sends none of them.
func (w *writer) prepare(ctx context.Context, batch *message.Batch, i, end int) error {
	if err := w.reconnect(ctx); err != nil {
		return err
	}

	w.window = slices.Grow(w.window[:0], end-i)[:end-i]
	for k := range w.window {
		next := &w.window[k]
		*next = outgoing{}
		if err := w.prepareMessage(ctx, batch, i+k, next); err != nil {
			w.disconnect()
			return w.writeError(next.to, err)
		}
	}

	return nil
}

// prepareMessage fills next. It returns an error only if that concerns all messages.
func (w *writer) prepareMessage(ctx context.Context, batch *message.Batch, m int, next *outgoing) error {
	if err := w.findAddress(ctx, batch, m, next); err != nil || next.err != nil {
		return err
	}

	next.publishing, next.err = w.encoder.encode(batch, m, w.conn.Config.FrameSize)
	if errors.Is(next.err, errMetadata) {
		next.err = w.writeError(next.to, next.err)
	}

	return w.checkUserID(ctx, &next.publishing)
}

// findAddress fills in the templates. It creates a new queue, and looks up a new exchange: publishing to a
// missing one would close the channel.
func (w *writer) findAddress(ctx context.Context, batch *message.Batch, m int, next *outgoing) error {
	var isNew bool
	if next.to.exchange, isNew, next.err = w.exchanges.Of(batch, m); next.err != nil {
		return nil
	}

	if isNew {
		err := w.conn.ignoreRefusal(w.conn.findExchange(ctx, next.to.exchange))
		if hasCode(err, amqp091.NotFound) {
			w.exchanges.Forget(next.to.exchange)
			next.err = concernsMessage(w.wrapError("write to exchange "+next.to.exchange, err))
			return nil
		}

		if err != nil {
			return err
		}
	}

	if next.to.key, isNew, next.err = w.keys.Of(batch, m); isNew && w.config.createsQueues() {
		return w.conn.ignoreRefusal(w.ensureQueue(ctx, w.conn, next.to.key, w.log))
	}

	return nil
}

// concernsMessage marks the error of a message whose destination is missing, while others may have theirs.
// It is retried, but may become a dead letter.
func concernsMessage(err error) error {
	return &connectors.Error{Class: connectors.ClassRetryable, Err: err}
}

// publish sends the window, whose first message is i, and waits for the confirmations. After an error,
// next is the first message that may be missing.
func (w *writer) publish(ctx context.Context, i int, failed *connectors.RowsError) (next int, err error) {
	defer clear(w.window) // It points into the batch.
	confirmed, err := w.sendAndConfirm(ctx)

	var isBindingMissing func() bool
	if len(w.noRoute) > 0 {
		isBindingMissing = sync.OnceValue(func() bool { return err != nil || w.conn.ignoresContent(ctx, w.config.Exchange) })
	}

	for k := range confirmed {
		switch sent := &w.window[k]; {
		case sent.err != nil:
			failed.Add(i+k, sent.err)
		case len(w.noRoute) > 0 && w.noRoute[returnKey{sent.to, sent.publishing.MessageId, crc32.ChecksumIEEE(sent.publishing.Body)}]:
			failed.Add(i+k, w.returnedError(sent.to, isBindingMissing))
		default:
			w.largest = max(w.largest, len(sent.publishing.Body))
		}
	}

	if err != nil || len(w.noRoute) > 0 && w.config.Exchange == "" && w.targets.key.IsFixed() {
		w.disconnect() // The next connection creates the queue.
	}

	return i + confirmed, err
}

// returnedError says why no queue has taken a message. If the message can't be the cause, it waits for the server.
func (w *writer) returnedError(to address, isBindingMissing func() bool) error {
	missing := errQueueDeleted
	if w.conn.mayOnlyPublish {
		missing = errQueueNotCreated
	}

	switch {
	case to.exchange != "" && w.targets.isFixed() && isBindingMissing():
		return w.writeError(to, errNoRoute)
	case to.exchange != "":
		return concernsMessage(w.writeError(to, errNoRoute))
	case w.targets.key.IsFixed():
		return w.writeError(to, missing)
	}

	w.keys.Forget(to.key)
	if w.config.NoDeclareQueue {
		return concernsMessage(w.writeError(to, errNoQueue))
	}

	return w.writeError(to, missing)
}

// sendAndConfirm returns for how many messages of the window the outcome is known. That is in their err, or in noRoute.
func (w *writer) sendAndConfirm(ctx context.Context) (confirmed int, err error) {
	defer context.AfterFunc(ctx, w.conn.abort)() // The library ignores contexts.
	watchdog := time.AfterFunc(answerTimeout, w.conn.abort)
	defer watchdog.Stop()
	defer w.collectReturns()
	w.sendAll(watchdog)

	for k := range w.window {
		sent := &w.window[k]
		switch {
		case sent.err != nil, sent.confirmation != nil && sent.confirmation.Wait():
		case sent.confirmation == nil || w.channel.IsClosed():
			isLate := !watchdog.Stop()
			return k, w.writeError(sent.to, w.conn.explainAbort(ctx, isLate, w.channel.reason()))
		default:
			sent.err = w.writeError(sent.to, errQueueFull)
		}

		watchdog.Reset(answerTimeout)
	}

	return len(w.window), nil
}

// collectReturns notes the messages that no queue took. The server returns each before it confirms it.
func (w *writer) collectReturns() {
	clear(w.noRoute)
	for len(w.returned) > 0 {
		returned := <-w.returned
		w.noRoute[returnKey{address{returned.Exchange, returned.RoutingKey}, returned.MessageId, crc32.ChecksumIEEE(returned.Body)}] = true
	}
}

// sendAll sends the window, or the messages before the connection is lost.
func (w *writer) sendAll(watchdog *time.Timer) {
	w.conn.stream.Hold()
	defer func() {
		if w.conn.stream.Release() != nil {
			w.conn.abort()
		}
	}()

	for k := range w.window {
		next := &w.window[k]
		if next.err != nil {
			continue
		}

		next.confirmation, _ = w.channel.PublishWithDeferredConfirm(next.to.exchange, next.to.key, true, false, next.publishing)
		if next.confirmation == nil {
			w.conn.abort()
			return
		}

		watchdog.Reset(answerTimeout)
	}
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.disconnect()
	return nil
}
