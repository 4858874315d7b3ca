package nats

import (
	"context"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

const (
	// messageOverhead is a generous estimate of what a stream stores besides payload and metadata.
	messageOverhead = 512
	// limitInterval is how often a writer asks how full the stream is, since others fill it too.
	limitInterval = 10 * time.Second
)

// limitWatch warns once per run when a full stream deletes old messages. The server doesn't tell
// its publishers or its consumers.
type limitWatch struct {
	stream          jetstream.Stream
	log             *slog.Logger
	isDone          bool
	askedAt         time.Time
	messages, bytes uint64 // written since then
}

func newLimitWatch(stream jetstream.Stream, log *slog.Logger) *limitWatch {
	config := stream.CachedInfo().Config
	keepsAll := config.Discard == jetstream.DiscardNew || config.MaxMsgs <= 0 && config.MaxBytes <= 0
	return &limitWatch{stream: stream, log: log, isDone: keepsAll, askedAt: time.Now()}
}

// noteWritten asks the server if the written messages may have filled the stream.
func (w *limitWatch) noteWritten(ctx context.Context, messages, bytes int) {
	size := uint64(bytes + messages*messageOverhead)
	w.messages += uint64(messages)
	w.bytes += size
	before := w.stream.CachedInfo()
	if w.isDone || hasRoom(before, w.messages, w.bytes) && time.Since(w.askedAt) < limitInterval {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	after, err := w.stream.Info(ctx)
	if err != nil {
		return // the next write asks again
	}

	w.askedAt, w.messages, w.bytes = time.Now(), 0, 0
	hasDeleted := after.State.FirstSeq > max(1, before.State.FirstSeq)
	if hasDeleted && !hasRoom(after, 1, size) {
		w.isDone = true
		w.log.Warn("nats: stream "+after.Config.Name+" is full and deletes its oldest messages, even unread ones (raise its limits on the server, or set its discard policy to new)",
			logging.Loss, "max_messages", after.Config.MaxMsgs, "max_bytes", after.Config.MaxBytes)
	}
}

func hasRoom(stream *jetstream.StreamInfo, messages, bytes uint64) bool {
	fits := func(amount uint64, limit int64) bool { return limit <= 0 || amount <= uint64(limit) }
	return fits(stream.State.Msgs+messages, stream.Config.MaxMsgs) && fits(stream.State.Bytes+bytes, stream.Config.MaxBytes)
}
