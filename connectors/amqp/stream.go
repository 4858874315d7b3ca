package amqp

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

// offsetArgument says where a consumer of a stream begins. Each message has its offset in a header of that name.
const offsetArgument = "x-stream-offset"

// The protocol can't ask where a stream ends, so silence has to show it.
const (
	// endSilence is how long a stream must be silent at its end.
	endSilence = time.Second
	// missingSilence is how long to wait for a message that the stream must have.
	missingSilence = 3 * time.Second
	// silenceGrace is the time for messages that were in flight while we asked the server.
	silenceGrace = 200 * time.Millisecond
)

// streamSource reads a stream as a log.
type streamSource struct{ client }

var (
	_ connectors.Connector = (*streamSource)(nil)
	_ connectors.Seeker    = (*streamSource)(nil)
)

// Partitions implements connectors.Source. A stream has one order.
func (s *streamSource) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: s.config.Queue, PartSource: s.config.Queue}}, nil
}

// Identify implements connectors.Source. A stream shows no identity, so each position has a checksum instead.
func (s *streamSource) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Check implements connectors.Source.
func (s *streamSource) Check(ctx context.Context) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}

	defer conn.close()
	if _, err := conn.openStream(ctx, s.config.Queue, 1, "next"); err != nil {
		return s.wrapError("read stream "+s.config.Queue, err)
	}

	return nil
}

// Open implements connectors.Source.
func (s *streamSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s.config.TLS.WarnInsecure(claim.Log, "amqp")
	next, _ := claim.Record.Position.Number()
	start, hasToken := parseBookmark(claim.Record.Position.Token)
	switch {
	case !hasToken:
		start = bookmark{next: next} // the end of a part
	case start.next != next:
		return nil, connectors.Permanent(fmt.Errorf("route %s: amqp: read stream %s: its position was stored without stream: true", s.spec.Name, s.config.Queue),
			remedy.QueueWasStream(remedy.Partition{Spec: s.spec, ID: claim.Partition.ID}, start.next))
	}

	return s.openStreamReader(ctx, claim, start, 0)
}

// Close implements connectors.Source. Readers have their own connections.
func (s *streamSource) Close() error { return nil }

// openFoundStream reads a stream that the route takes for a queue. Such a route expects new record numbers
// in each run, and may have stored some. So it gets them, and only the token of a position has the offset.
func (s *source) openFoundStream(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if claim.Partition.PartNumber > 0 {
		return nil, connectors.Permanent(fmt.Errorf("route %s: amqp: %s is a stream, so each partition would read all messages", s.spec.Name, s.config.Queue),
			"the first partition reads it; remove partitions")
	}

	first, _, err := message.RunNumbers(claim.Epoch)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	start, _ := parseBookmark(claim.Record.Position.Token)
	claim.Log.Info("amqp: the queue is a stream, and is read as a log (for exactly-once, set stream: true)", "queue", s.config.Queue, "offset", start.next)
	return s.openStreamReader(ctx, claim, start, first)
}

// Seek implements connectors.Seeker.
func (s *streamSource) Seek(ctx context.Context, _ connectors.Partition, value string) (message.Position, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return message.Position{}, err
	}

	defer conn.close()
	first, err := conn.firstOffset(ctx, s.config.Queue, endSilence)
	var end bookmark
	if err == nil {
		end, err = conn.streamEnd(ctx, s.config.Queue)
	}

	if err != nil {
		return message.Position{}, s.wrapError("read stream "+s.config.Queue, err)
	}

	switch first = max(first, 0); value {
	case "earliest":
		return bookmark{next: first}.position(first), nil
	case "latest":
		return end.position(end.next), nil
	}

	next, err := strconv.ParseInt(value, 10, 64)
	if err != nil || next < first || next > end.next {
		return message.Position{}, connectors.Permanent(fmt.Errorf("%q is not an offset from %d to %d, which stream %s has", value, first, end.next, s.config.Queue), "")
	}

	return bookmark{next: next}.position(next), nil
}

// bookmark is a place in a stream. The zero value is the oldest message.
type bookmark struct {
	next int64 // the offset after the last message that was read
	// checksum is that of the last message, or 0 if it is unknown. A stream that was deleted and created again
	// has the same offsets, but other messages.
	checksum uint32
}

func bookmarkAfter(offset int64, d *amqp091.Delivery) bookmark {
	return bookmark{next: offset + 1, checksum: max(crc32.ChecksumIEEE(d.Body), 1)}
}

// position returns the position before the record with a number.
func (b bookmark) position(number int64) message.Position {
	return message.Position{Sort: message.SortKey(number), Token: fmt.Appendf(nil, "%d/%x", b.next, b.checksum)}
}

func parseBookmark(token []byte) (b bookmark, ok bool) {
	offset, checksum, _ := strings.Cut(string(token), "/")
	next, nextErr := strconv.ParseUint(offset, 10, 63)
	sum, sumErr := strconv.ParseUint(checksum, 16, 32)
	if nextErr != nil || sumErr != nil {
		return bookmark{}, false
	}

	return bookmark{next: int64(next), checksum: uint32(sum)}, true // #nosec G115 -- parsed with these sizes
}

// streamFeed is a consumer of a stream. Its acknowledgements delete nothing: they only ask for more messages.
type streamFeed struct {
	*subscription
	unacknowledged uint64 // tag of the last message that was taken, or 0
	lost           error
}

// streamEntry is a message of a stream.
type streamEntry struct {
	amqp091.Delivery
	offset int64
}

var errNoOffset = errors.New("the server has sent a message without its offset")

// openStream starts a consumer at an offset, or at "first", "last" or "next". The server silently moves
// an offset that the stream doesn't have.
func (c *connection) openStream(ctx context.Context, name string, window int, offset any) (*streamFeed, error) {
	opened, err := c.subscribe(ctx, name, window, window, amqp091.Table{offsetArgument: offset})
	if refusesArgument(err, offsetArgument) {
		err = errNoStream
	}

	return &streamFeed{subscription: opened}, err
}

// firstOffset returns the offset of the oldest message, or -1 if the stream is empty.
func (c *connection) firstOffset(ctx context.Context, name string, silence time.Duration) (int64, error) {
	feed, err := c.openStream(ctx, name, 1, "first")
	if err != nil {
		return 0, err
	}

	entry, err := feed.nextWithin(ctx, silence)
	if err == nil {
		err = c.call(ctx, feed.Close)
	}

	if entry == nil {
		return -1, err
	}

	return entry.offset, err
}

// streamEnd returns the place after the newest message. It leaves a consumer on the connection.
func (c *connection) streamEnd(ctx context.Context, name string) (end bookmark, err error) {
	feed, err := c.openStream(ctx, name, defaultPrefetch, "last")
	if err != nil {
		return end, err
	}

	// "last" is the last chunk of messages. A busy stream never falls silent after it.
	var began time.Time
	for began.IsZero() || time.Since(began) < missingSilence {
		entry, err := feed.nextWithin(ctx, endSilence)
		if entry == nil {
			return end, err
		}

		if end = bookmarkAfter(entry.offset, &entry.Delivery); began.IsZero() {
			began = time.Now()
		}
	}

	return end, nil
}

// next waits for a message.
func (f *streamFeed) next(ctx context.Context) (*streamEntry, error) {
	if f.lost != nil {
		return nil, f.lost
	}

	if len(f.arrived) == 0 {
		f.requestMore()
	}

	select {
	case next, ok := <-f.arrived:
		if !ok {
			f.lost = f.lostError()
			return nil, f.lost
		}

		offset, ok := next.Headers[offsetArgument].(int64)
		if !ok {
			f.lost = errNoOffset
			return nil, f.lost
		}

		f.unacknowledged = next.DeliveryTag
		return &streamEntry{next.Delivery, offset}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// nextWithin is next, but returns nil if the stream stays silent. That counts only if the server answers a
// request on the same channel, since a frozen one is silent too.
func (f *streamFeed) nextWithin(ctx context.Context, silence time.Duration) (*streamEntry, error) {
	if entry, err := f.nextOrNil(ctx, silence); entry != nil || err != nil {
		return entry, err
	}

	if _, err := f.inspect(ctx); err != nil {
		return nil, err
	}

	return f.nextOrNil(ctx, silenceGrace)
}

func (f *streamFeed) nextOrNil(ctx context.Context, silence time.Duration) (*streamEntry, error) {
	limited, cancel := context.WithTimeout(ctx, silence)
	defer cancel()

	entry, err := f.next(limited)
	if err == nil || f.lost != nil || ctx.Err() != nil {
		return entry, err
	}

	if len(f.arrived) > 0 { // Both happened at once, perhaps because this process was paused.
		return f.next(ctx)
	}

	return nil, nil
}

// requestMore makes room in the window. After an error, the channel is closed and next says why.
func (f *streamFeed) requestMore() {
	if f.unacknowledged > 0 {
		_ = f.Ack(f.unacknowledged, true)
		f.unacknowledged = 0
	}
}
