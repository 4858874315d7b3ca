package aws

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

const (
	// defaultVisibility is the visibility timeout of a new queue, in seconds.
	defaultVisibility = 30
	// maxHeld and maxHeldBytes limit the messages of a consumer, received and not deleted. An answer may
	// exceed them.
	maxHeld      = 5000
	maxHeldBytes = 8 << 20
	// readAhead is how many answers with messages wait for the reader.
	readAhead = 50
	// retryPause is the shortest time between two requests that fail.
	retryPause = time.Second
	// closeTimeout limits the return of messages, and then the wait for the last request.
	closeTimeout = time.Second
)

type source struct{ client }

var (
	_ connectors.Connector  = (*source)(nil)
	_ connectors.Backlogger = (*source)(nil)
)

// Partitions implements connectors.Source.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return delivery.Partitions(s.spec, path.Base(s.config.QueueURL)), nil
}

// Identify implements connectors.Source. A queue has no identity.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error { return s.Check(ctx) }

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	_, _, err := s.findQueue(ctx, types.QueueAttributeNameVisibilityTimeout)
	return err
}

// Backlogs implements connectors.Backlogger. The partitions share the queue.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	count, err := s.countMessages(ctx)
	if err != nil {
		return nil, err
	}

	return slices.Repeat([]connectors.Backlog{{Count: count}}, len(from)), nil
}

// countMessages returns about how many messages the queue has, including hidden ones, or -1 if we lack
// the permission.
func (c *client) countMessages(ctx context.Context) (count int64, err error) {
	names := []types.QueueAttributeName{
		types.QueueAttributeNameApproximateNumberOfMessages, types.QueueAttributeNameApproximateNumberOfMessagesNotVisible, types.QueueAttributeNameApproximateNumberOfMessagesDelayed,
	}
	_, attributes, err := c.findQueue(ctx, names...)
	if err != nil || attributes == nil {
		return -1, err
	}

	for _, name := range names {
		n, _ := strconv.ParseInt(attributes[string(name)], 10, 64)
		count += n
	}

	return count, nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	return delivery.Open(ctx, claim, s.consume)
}

func (s *source) consume(ctx context.Context, claim connectors.Claim) (delivery.Queue[*receipt], error) {
	queues, attributes, err := s.findQueue(ctx, types.QueueAttributeNameVisibilityTimeout)
	if err != nil {
		return nil, err
	}

	seconds, _ := strconv.Atoi(attributes[string(types.QueueAttributeNameVisibilityTimeout)])
	wait := s.config.WaitTimeSeconds
	if claim.Spec.ExitOnEmpty {
		wait = 1 // Without any wait, a server may overlook messages.
	}

	c := &consumer{
		client: &s.client, queues: queues, queue: aws.String(s.config.queueURL()), log: claim.Log,
		decoder: decoder{isFaithful: claim.Spec.FaithfulCopy, dropped: claim.Dropped},
		seconds: int32(cmp.Or(seconds, defaultVisibility)), wait: wait, drains: claim.Spec.ExitOnEmpty, lastMessages: time.Now(),
		arrived: make(chan []*delivery.Message[*receipt], readAhead), failed: make(chan error), ended: make(chan struct{}),
		held: map[*receipt]struct{}{}, freed: make(chan struct{}, 1),
	}
	c.life, c.stop = context.WithCancel(context.Background())
	c.running, c.end = context.WithCancel(c.life)
	c.extender.Go(panics.Supervise(ctx, c.extendForever))
	go panics.Supervise(ctx, c.receiveForever)()
	return c, nil
}

// receipt is a delivery of a message. The consumer's lock guards its fields.
type receipt struct {
	handle string
	size   int
	// hiddenUntil is when the queue delivers the message again.
	hiddenUntil time.Time
}

// consumer is a delivery.Queue.
type consumer struct {
	client  *client
	queues  *sqs.Client
	queue   *string
	log     *slog.Logger
	decoder decoder
	seconds int32 // how long the queue hides a message
	wait    int32 // how long a request waits for messages, in seconds

	drains       bool      // the route ends when the queue is empty
	lastMessages time.Time // when messages last arrived, for receiveForever
	empty        atomic.Bool

	arrived  chan []*delivery.Message[*receipt]
	failed   chan error
	received []*delivery.Message[*receipt] // by Receive
	missing  atomic.Bool                   // the queue was deleted

	mu        sync.Mutex
	held      map[*receipt]struct{} // not deleted yet
	heldBytes int
	freed     chan struct{} // gets a value when held becomes smaller

	running  context.Context // once it ends, no more messages are requested
	end      context.CancelFunc
	extender sync.WaitGroup
	ended    chan struct{}   // closed after the last request for messages
	life     context.Context // of that request
	stop     context.CancelFunc
}

var (
	_ delivery.Holder = (*consumer)(nil)
	_ delivery.Ender  = (*consumer)(nil)
)

// receiveForever requests messages before they are needed. A request must not be cancelled while the
// route waits, because the answer could have messages, which the queue then hides.
func (c *consumer) receiveForever() {
	defer close(c.ended)
	for requests := 1; c.awaitRoom(); {
		messages, size, err := c.receiveAtOnce(requests)
		c.missing.Store(isMissing(err))
		if err == nil && c.drains && messages == 0 && requests == 1 {
			var isEmpty bool
			isEmpty, err = c.looksEmpty()
			c.empty.Store(isEmpty)
		}

		requests = c.nextRequests(requests, messages, size)
		if err == nil {
			continue
		}

		pause := time.NewTimer(retryPause)
		select {
		case c.failed <- c.client.wrapError("read "+*c.queue, err):
		case <-pause.C:
		case <-c.running.Done():
		}

		pause.Stop()
	}
}

// receiveAtOnce sends concurrent requests and hands over their messages. It returns how many there were,
// and their size. Only a single request uses long polling, because one that waits would delay the next round.
func (c *consumer) receiveAtOnce(requests int) (messages, size int, err error) {
	wait := c.wait
	if requests > 1 {
		wait = 0
	}

	var group panics.Group
	var mu sync.Mutex
	for range requests {
		group.Go(func() error {
			answer, err := c.requestMessages(wait)
			if len(answer) == 0 {
				return err
			}

			mu.Lock()
			c.empty.Store(false)
			c.lastMessages = time.Now()
			messages += len(answer)
			for _, m := range answer {
				size += m.Tag.size
			}

			mu.Unlock()
			select {
			case c.arrived <- answer:
			case <-c.running.Done():
			}

			return nil
		})
	}

	err = group.Wait()
	return messages, size, err
}

// nextRequests returns how many requests to send at once. While their answers are mostly full, the
// queue probably has more messages.
func (c *consumer) nextRequests(requests, messages, size int) int {
	if messages <= requests*int(c.client.config.MaxMessages)/2 {
		return 1
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	room := (maxHeldBytes - c.heldBytes) / (size/requests + 1)
	return max(1, min(2*requests, concurrentRequests, room))
}

// longestPoll is how long a request for messages may wait on the server, even after its sender died.
const longestPoll = 20 * time.Second

// looksEmpty reports whether a route that drains the queue is done. The messages of a consumer that died
// are redelivered after the visibility timeout, so it waits that long if it can't count them. If it
// counts some, it also outlasts that consumer's last request, which may hide them again.
func (c *consumer) looksEmpty() (bool, error) {
	left, err := c.client.countMessages(c.running)
	if err != nil {
		return false, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if isFIFO(*c.queue) && len(c.held) > 0 {
		c.lastMessages = time.Now() // the queue is silent while our own messages block their groups
	}

	overdue := time.Since(c.lastMessages) - c.visibility() - time.Duration(c.wait)*time.Second
	if left < 0 {
		return overdue > 0, nil
	}

	return left <= int64(len(c.held)) || overdue > longestPoll, nil
}

// IsEmpty implements delivery.Ender.
func (c *consumer) IsEmpty() bool { return c.empty.Load() && len(c.received)+len(c.arrived) == 0 }

// awaitRoom waits until the consumer may get more messages. It returns false when the consumer is closed.
func (c *consumer) awaitRoom() bool {
	for c.running.Err() == nil {
		c.mu.Lock()
		full := len(c.held) >= maxHeld || c.heldBytes >= maxHeldBytes
		c.mu.Unlock()
		if !full {
			return true
		}

		select {
		case <-c.freed:
		case <-c.running.Done():
		}
	}

	return false
}

func (c *consumer) requestMessages(wait int32) ([]*delivery.Message[*receipt], error) {
	ctx, cancel := context.WithTimeout(c.life, transferTimeout)
	defer cancel()
	answer, err := c.queues.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
		QueueUrl:                    c.queue,
		MaxNumberOfMessages:         c.client.config.MaxMessages,
		WaitTimeSeconds:             wait,
		VisibilityTimeout:           c.seconds,
		MessageAttributeNames:       []string{"All"},
		MessageSystemAttributeNames: c.decoder.systemAttributes(),
	}, c.client.allowWait(time.Duration(wait)*time.Second))
	if err != nil {
		return nil, err
	}

	hiddenUntil := time.Now().Add(c.visibility())
	messages := make([]*delivery.Message[*receipt], len(answer.Messages))
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range answer.Messages {
		messages[i] = c.decoder.decode(&answer.Messages[i])
		messages[i].Tag.hiddenUntil = hiddenUntil
		c.held[messages[i].Tag] = struct{}{}
		c.heldBytes += messages[i].Tag.size
	}

	return messages, nil
}

func (c *consumer) visibility() time.Duration { return time.Duration(c.seconds) * time.Second }

// Receive implements delivery.Queue.
func (c *consumer) Receive(ctx context.Context, wait bool) (*delivery.Message[*receipt], error) {
	for {
		for len(c.received) > 0 {
			next := c.received[0]
			c.received = c.received[1:]
			if c.isHidden(next.Tag) {
				return next, nil
			}
		}

		if !wait && len(c.arrived) == 0 {
			return nil, nil
		}

		select {
		case c.received = <-c.arrived:
		case err := <-c.failed:
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// isHidden reports whether a message is still ours. Otherwise the queue delivers it again, perhaps to
// another consumer, for example because this node was frozen.
func (c *consumer) isHidden(r *receipt) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(r.hiddenUntil) {
		return true
	}

	c.release(r)
	return false
}

// release makes room for another message. The caller holds the lock.
func (c *consumer) release(r *receipt) {
	if _, ok := c.held[r]; ok {
		delete(c.held, r)
		c.heldBytes -= r.size
	}

	select {
	case c.freed <- struct{}{}:
	default:
	}
}

// extendForever keeps messages hidden while they are being processed.
func (c *consumer) extendForever() {
	ticker := time.NewTicker(c.visibility() / 4)
	defer ticker.Stop()
	warned := false
	for {
		select {
		case <-ticker.C:
		case <-c.running.Done():
			return
		}

		err := c.hide(c.running, c.expiring(), c.seconds)
		if err != nil && !warned && c.running.Err() == nil {
			warned = true
			c.log.Warn("aws: can't extend the time for messages, so those that take longer come again (allow sqs:ChangeMessageVisibility, or raise the visibility timeout of the queue)",
				"queue", *c.queue, "visibility_timeout", c.visibility(), "error", c.client.wrapError("extend", err))
		}
	}
}

// expiring returns the messages that are halfway through their visibility timeout.
func (c *consumer) expiring() (due []*receipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := time.Now().Add(c.visibility() / 2)
	for r := range c.held {
		if r.hiddenUntil.Before(limit) {
			due = append(due, r)
		}
	}

	return due
}

// hide sets how long messages stay hidden. It has no effect on those that are no longer ours.
func (c *consumer) hide(ctx context.Context, receipts []*receipt, seconds int32) error {
	return inParallel(receipts, func(chunk []*receipt) error {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		entries := make([]types.ChangeMessageVisibilityBatchRequestEntry, len(chunk))
		for i, r := range chunk {
			entries[i] = types.ChangeMessageVisibilityBatchRequestEntry{Id: &entryIDs[i], ReceiptHandle: &r.handle, VisibilityTimeout: seconds}
		}

		began := time.Now()
		answer, err := c.queues.ChangeMessageVisibilityBatch(ctx, &sqs.ChangeMessageVisibilityBatchInput{QueueUrl: c.queue, Entries: entries})
		if err != nil {
			return err
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		for _, done := range answer.Successful {
			if i := indexOf(done.Id, len(chunk)); i >= 0 {
				chunk[i].hiddenUntil = began.Add(time.Duration(seconds) * time.Second)
			}
		}

		return nil
	})
}

// Acknowledge implements delivery.Queue.
func (c *consumer) Acknowledge(ctx context.Context, receipts []*receipt) error {
	err := inParallel(c.stillHeld(receipts), func(chunk []*receipt) error {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		entries := make([]types.DeleteMessageBatchRequestEntry, len(chunk))
		for i, r := range chunk {
			entries[i] = types.DeleteMessageBatchRequestEntry{Id: &entryIDs[i], ReceiptHandle: &r.handle}
		}

		answer, err := c.queues.DeleteMessageBatch(ctx, &sqs.DeleteMessageBatchInput{QueueUrl: c.queue, Entries: entries})
		if err != nil {
			return err
		}

		return c.forget(chunk, answer)
	})
	if err != nil {
		return c.client.wrapError("delete messages of "+*c.queue, err)
	}

	return nil
}

// stillHeld leaves out what an earlier call has deleted.
func (c *consumer) stillHeld(receipts []*receipt) (held []*receipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range receipts {
		if _, ok := c.held[r]; ok {
			held = append(held, r)
		}
	}

	return held
}

// forget removes deleted messages. A message whose receipt is no longer valid is redelivered, whatever we do.
func (c *consumer) forget(receipts []*receipt, answer *sqs.DeleteMessageBatchOutput) (err error) {
	results := newResults(len(receipts))
	for _, done := range answer.Successful {
		results.set(done.Id, nil)
	}

	for _, failure := range answer.Failed {
		if failure.SenderFault {
			c.log.Warn("aws: a message comes again, because the queue didn't delete it", "queue", *c.queue, "error", aws.ToString(failure.Message))
			results.set(failure.Id, nil)
		} else {
			results.set(failure.Id, entryError(failure.Code, failure.Message))
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range receipts {
		if err = cmp.Or(err, results[i]); results[i] == nil {
			c.release(r)
		}
	}

	return err
}

// Holding implements delivery.Holder.
func (c *consumer) Holding() bool { return !c.missing.Load() }

// Waiting implements delivery.Queue. Backlogs asks the server.
func (c *consumer) Waiting() int64 { return -1 }

// Close implements delivery.Queue. It returns the messages, so that others get them at once. The request
// that still waits for messages may get them first, and returns them too.
func (c *consumer) Close() error {
	c.end()
	c.extender.Wait()
	if c.returnMessages() {
		patience := time.NewTimer(closeTimeout)
		defer patience.Stop()
		select {
		case <-c.ended:
		case <-patience.C:
		}
	}

	c.stop()
	<-c.ended
	c.returnMessages()
	return c.client.Close()
}

// returnMessages reports whether there were any. If it fails, they are redelivered later.
func (c *consumer) returnMessages() bool {
	c.mu.Lock()
	receipts := slices.Collect(maps.Keys(c.held))
	clear(c.held)
	c.heldBytes = 0
	c.mu.Unlock()
	if len(receipts) == 0 || c.missing.Load() {
		return false
	}

	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return c.hide(ctx, receipts, 0) == nil
}
