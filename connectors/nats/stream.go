package nats

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// consumerLife is how long the server keeps a consumer that requests nothing.
const consumerLife = 5 * time.Minute

// streamFeed reads a stream through a consumer that lives as long as the run.
type streamFeed struct {
	conn      *connection
	stream    jetstream.Stream
	puller    *puller
	log       *slog.Logger
	subject   string
	prefetch  int
	partition remedy.Partition

	latest atomic.Pointer[pullRequest] // for closeFeed, which may run beside a read

	request  *pullRequest // nil if none is running
	received uint64       // messages that we got from the consumer
	seen     uint64       // stream sequence up to which we have everything
	left     uint64       // messages for us after seen
	last     uint64       // newest sequence when the run began
	begun    bool         // something was read, now or by an earlier run

	endsAtLast bool // no message after last is returned

	// These are for telling gaps from other jumps, see checkJump.
	held             *nats.Msg // follows a jump that is not checked yet
	seenAt           time.Time // of the server; all messages after seen are newer
	checked          uint64    // received, up to which jumps are harmless
	checkedAt        time.Time
	excused          uint64 // stream sequence up to which jumps are accepted
	isStarting       bool   // a first run that reads some subjects, until a check of its position passes
	hasNotedReplaced bool
	keepsTimes       bool // positions need seenAt
}

// openStream starts at the position of the claim, or where deliver_policy says.
func (s *source) openStream(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	conn, stream, err := s.findStream(ctx)
	if err != nil {
		return nil, err
	}

	if _, err := s.checkIdentity(stream, claim.Partition, claim.Record.Source); err != nil {
		return nil, err
	}

	first, end := streamBounds(stream.CachedInfo())
	feed := &streamFeed{conn: conn, stream: stream, subject: s.config.Subject, prefetch: s.config.PrefetchCount, last: uint64(end - 1)}
	feed.partition = remedy.Partition{Spec: s.spec, ID: claim.Partition.ID}
	config := &stream.CachedInfo().Config
	feed.log, feed.keepsTimes = claim.Log, hasHoles(config) && config.MaxAge > 0
	reader := newReader(conn, claim, feed)

	if until := claim.Times.Until; !until.IsZero() {
		if err := feed.endAt(ctx, until); err != nil {
			return nil, conn.wrapError("find a time in "+s.describeStream(), err)
		}
	}

	next, resumed := claim.Record.Position.Number()
	switch {
	case resumed && next > end:
		err := fmt.Errorf("it ends before sequence %d, which was read already: %w", next-1, connectors.ErrGap)
		return nil, s.wrapError("read "+s.describeStream(), fault.WithHint(err, remedy.LogRewound(feed.partition, remedy.Count(end-first))))
	case resumed:
		feed.begun, feed.seenAt = true, parseTime(claim.Record.Position.Token)
	case !claim.Times.Since.IsZero():
		if next, err = feed.sequenceAt(ctx, claim.Times.Since); err != nil {
			return nil, conn.wrapError("find a time in "+s.describeStream(), err)
		}

		if next == first && first > 1 {
			claim.WarnOfRetention()
		}

		reader.head = received{end: next, skipped: true}
	case s.config.DeliverPolicy != "all" && !claim.Rewound:
		if next, err = feed.lateStart(ctx, s.config.DeliverPolicy); err != nil {
			return nil, conn.wrapError("find the last message of "+s.describeStream(), err)
		}

		// An empty batch makes the choice durable. Otherwise a crash before the first
		// message would choose again, and skip what came in between.
		reader.head = received{end: next, skipped: true}
	default:
		next = first
		reader.end = positionAt(first)
	}

	feed.seen, feed.isStarting = uint64(next-1), !resumed && !readsAll(feed.subject, config)
	if err := feed.checkHead(stream.CachedInfo()); err != nil {
		return nil, s.wrapError("read "+s.describeStream(), err)
	}

	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		FilterSubject:     feed.subject,
		DeliverPolicy:     jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:       uint64(next),
		AckPolicy:         jetstream.AckNonePolicy,
		InactiveThreshold: within(consumerLife, config.ConsumerLimits.InactiveThreshold),
		MemoryStorage:     true,
		Replicas:          1,
	})
	if err != nil {
		return nil, conn.wrapError("create a consumer on "+s.describeStream(), err)
	}

	feed.puller = &puller{conn: conn, consumer: consumer.CachedInfo(), log: claim.Log}
	feed.left = consumer.CachedInfo().NumPending
	return reader, nil
}

// lateStart returns the first sequence for the policies new and last.
func (f *streamFeed) lateStart(ctx context.Context, policy string) (_ int64, err error) {
	var newest uint64
	if policy == "last" {
		newest, err = f.findSequence(ctx, map[string]any{"last_by_subj": cmp.Or(f.subject, ">")})
	}

	return int64(cmp.Or(newest, f.last+1)), err
}

func (f *streamFeed) nextMessage(ctx context.Context, wait bool) (received, error) {
	if f.held != nil {
		return f.releaseHeld(ctx, wait)
	}

	if f.request == nil && wait {
		if skipped, err := f.catchUp(ctx); err != nil || skipped.end > 0 {
			return skipped, err
		}

		request, err := f.puller.pullMessages(ctx, f.prefetch)
		if err != nil {
			return received{}, err
		}

		f.request, f.checked = request, f.received
		f.latest.Store(request)
	}

	if !wait && (f.request == nil || len(f.request.arrived) == 0) {
		return received{}, nil
	}

	msg, err := f.request.nextMessage(ctx)
	if msg != nil {
		return f.acceptMessage(msg)
	}

	if err == nil || ctx.Err() == nil { // Otherwise the next read continues the request.
		f.request.close()
		f.request = nil
	}

	return received{}, err
}

// catchUp runs between two requests. It finds messages that were deleted before we read
// them. It also moves the position past messages on other subjects. Otherwise retention would overtake
// the position on a quiet subject, which would look like a gap.
func (f *streamFeed) catchUp(ctx context.Context) (received, error) {
	info, err := f.stream.Info(ctx)
	if err != nil {
		return received{}, err
	}

	if err := f.checkHead(info); err != nil {
		return received{}, err
	}

	f.isStarting = f.isStarting && !f.begun
	last, now := info.State.LastSeq, info.TimeStamp
	if last <= f.seen {
		f.seenAt = now
		return received{}, nil
	}

	following, err := f.findSequence(ctx, map[string]any{"seq": f.seen + 1, "next_by_subj": cmp.Or(f.subject, ">")})
	if err != nil || following > 0 {
		return received{}, err
	}

	// A message for us may have been deleted between the two questions.
	if info, err = f.stream.Info(ctx); err == nil {
		err = f.checkHead(info)
	}

	if err != nil {
		return received{}, err
	}

	f.seen, f.seenAt, f.left, f.begun = last, now, 0, true
	return received{end: int64(last) + 1, skipped: true, before: f.positionTime()}, nil
}

func (f *streamFeed) positionTime() time.Time {
	if !f.keepsTimes {
		return time.Time{}
	}

	return f.seenAt
}

// findSequence returns the sequence of a message, or 0 if there is none.
func (f *streamFeed) findSequence(ctx context.Context, query map[string]any) (uint64, error) {
	found, err := f.findMessage(ctx, query)
	return found.Seq, err
}

// storedMessage is the place of a message in a stream.
type storedMessage struct {
	Seq  uint64
	Time time.Time
}

// findMessage returns the zero value if there is no such message. It asks the leader of the
// stream: the consumer may be on a replica that has not got the newest messages yet.
func (f *streamFeed) findMessage(ctx context.Context, query map[string]any) (storedMessage, error) {
	request, err := json.Marshal(query)
	if err != nil {
		return storedMessage{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	answer, err := f.conn.RequestWithContext(ctx, f.conn.client.config.apiPrefix()+"STREAM.MSG.GET."+f.stream.CachedInfo().Config.Name, request)
	if err != nil {
		return storedMessage{}, err
	}

	var result struct {
		Message storedMessage
		Error   *jetstream.APIError
	}
	switch err := json.Unmarshal(answer.Data, &result); {
	case err != nil || result.Error == nil && result.Message.Seq == 0:
		return storedMessage{}, jetstream.ErrInvalidJetStreamResponse
	case result.Error == nil:
		return result.Message, nil
	case errors.Is(result.Error, jetstream.ErrMsgNotFound):
		return storedMessage{}, nil
	}

	return storedMessage{}, result.Error
}

func (f *streamFeed) acceptMessage(msg *nats.Msg) (received, error) {
	meta, err := msg.Metadata()
	if err != nil {
		return received{}, err
	}

	f.received++
	if meta.Sequence.Consumer != f.received {
		return received{}, errMissed
	}

	if f.isUncheckedJump(meta.Sequence.Stream) {
		f.held = msg
		return received{}, nil
	}

	return f.advanceTo(msg, meta), nil
}

// releaseHeld returns the message after a jump, unless the jump is a gap.
func (f *streamFeed) releaseHeld(ctx context.Context, wait bool) (received, error) {
	meta, err := f.held.Metadata()
	if err != nil || !wait {
		return received{}, err
	}

	if err := f.checkJump(ctx, meta.Sequence.Stream); err != nil {
		return received{}, err
	}

	msg := f.held
	f.held = nil
	return f.advanceTo(msg, meta), nil
}

func (f *streamFeed) advanceTo(msg *nats.Msg, meta *nats.MsgMetadata) received {
	f.seen, f.seenAt, f.left, f.begun = meta.Sequence.Stream, meta.Timestamp, meta.NumPending, true
	if f.endsAtLast && f.seen > f.last {
		return received{}
	}

	return received{end: int64(f.seen) + 1, subject: msg.Subject, header: msg.Header, data: msg.Data, storedAt: meta.Timestamp, before: f.positionTime()}
}

func (f *streamFeed) pendingMessages() int64 { return int64(f.left) }

func (f *streamFeed) isDrained() bool { return f.left == 0 || f.seen >= f.last }

func (f *streamFeed) closeFeed() {
	if request := f.latest.Load(); request != nil {
		request.close()
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = f.stream.DeleteConsumer(ctx, f.puller.consumer.Name) // The server deletes it after consumerLife.
}
