package nats

import (
	"context"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

// skipInterval is how often a consumer that skips sequences all the time asks for the reason.
const skipInterval = time.Second

// skipWatch warns if a stream deletes its oldest messages before a durable consumer has read them. Each
// delivery, to whichever client, takes a sequence of the consumer. So it has skipped messages if the sequence
// of the stream rises faster.
type skipWatch struct {
	log        *slog.Logger
	stream     jetstream.Stream
	isFiltered bool
	from       uint64 // older sequences may have been removed by acknowledgements

	last       jetstream.SequencePair // of the latest first delivery
	hadBacklog bool                   // after that delivery
	nextCheck  time.Time
}

// newSkipWatch returns nil if skipped messages say nothing about a loss.
func newSkipWatch(log *slog.Logger, stream jetstream.Stream, consumer *jetstream.ConsumerInfo) *skipWatch {
	info, config := stream.CachedInfo(), &consumer.Config
	isFiltered := !readsAll(config.FilterSubject, &info.Config) || len(config.FilterSubjects) > 0
	isQueue := info.Config.Retention != jetstream.LimitsPolicy
	if isFiltered && isQueue || config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy || hasHoles(&info.Config) {
		return nil
	}

	w := &skipWatch{
		log: log, stream: stream, isFiltered: isFiltered, hadBacklog: consumer.NumPending > 0,
		last: jetstream.SequencePair{Consumer: consumer.Delivered.Consumer, Stream: consumer.Delivered.Stream},
	}
	if isQueue {
		w.from = info.State.LastSeq
	}

	return w
}

func (w *skipWatch) noteDelivery(ctx context.Context, info *nats.MsgMetadata) {
	if w == nil || info.NumDelivered > 1 {
		return
	}

	last, hadBacklog := w.last, w.hadBacklog
	w.last, w.hadBacklog = jetstream.SequencePair{Consumer: info.Sequence.Consumer, Stream: info.Sequence.Stream}, info.NumPending > 0
	deliveries := int64(w.last.Consumer - last.Consumer)
	skipped := int64(w.last.Stream-last.Stream) - deliveries
	if skipped <= 0 || deliveries <= 0 || last.Consumer == 0 || last.Stream < w.from {
		return
	}

	// On a quiet subject, the messages of others expire between two deliveries.
	if w.isFiltered && (!hadBacklog || deliveries > 1) || time.Now().Before(w.nextCheck) {
		return
	}

	attributes := []any{logging.Loss, "stream", info.Stream, "consumer", info.Consumer, "before_sequence", w.last.Stream}
	switch {
	case !w.hasDeletedAfter(ctx, last.Stream):
	case w.isFiltered:
		w.log.Warn("nats: the stream deleted messages before the consumer reached them, and some may have had its subjects (check the limits of the stream)", attributes...)
	default:
		w.log.Warn("nats: messages were deleted before they were read (check the limits of the stream)", append(attributes, "messages", skipped)...)
		return
	}

	w.nextCheck = time.Now().Add(skipInterval)
}

// hasDeletedAfter tells the loss of the oldest messages from the deletion of single ones.
func (w *skipWatch) hasDeletedAfter(ctx context.Context, sequence uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	info, err := w.stream.Info(ctx)
	if err != nil {
		return !w.isFiltered // Without a filter, messages are surely gone.
	}

	return info.State.FirstSeq > sequence+1
}
