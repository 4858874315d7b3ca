package nats

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// A reader of one subject sees jumps all the time. It lets checkMessages arrive, or waits for
	// checkInterval, so that one question to the server covers many of them.
	checkInterval = 10 * time.Millisecond
	checkMessages = 100
)

// keepsLatest reports whether a stream keeps only the latest values of each subject, as a key-value
// bucket does. There, a new message replaces an old one.
func keepsLatest(config *jetstream.StreamConfig) bool {
	return config.MaxMsgsPerSubject > 0 && config.MaxMsgsPerSubject <= jetstream.KeyValueMaxHistory
}

// mirrorsSome reports whether a stream copies only some subjects of another. It keeps their sequences, so
// it never had those in between.
func mirrorsSome(config *jetstream.StreamConfig) bool {
	mirror := config.Mirror
	return mirror != nil && (mirror.FilterSubject != "" || len(mirror.SubjectTransforms) > 0)
}

// hasHoles reports whether sequences may be missing from a stream although nothing was lost.
func hasHoles(config *jetstream.StreamConfig) bool { return keepsLatest(config) || mirrorsSome(config) }

// readsAll reports whether a filter matches all messages of a stream.
func readsAll(filter string, config *jetstream.StreamConfig) bool {
	if filter == "" || filter == ">" {
		return true
	}

	hasOthers := slices.ContainsFunc(config.Subjects, func(subject string) bool { return !coversSubject(filter, subject) })
	return !hasOthers && config.Mirror == nil && config.Sources == nil && config.SubjectTransform == nil
}

// firstOwed returns the first sequence whose loss is a gap. A first run starts with whichever of the old
// messages are left.
func (f *streamFeed) firstOwed() uint64 {
	if f.begun {
		return f.seen + 1
	}

	return max(f.seen, f.last) + 1
}

// checkHead returns connectors.ErrGap if the stream has lost its oldest messages before we read them.
func (f *streamFeed) checkHead(info *jetstream.StreamInfo) error {
	first := info.State.FirstSeq
	if first <= f.firstOwed() {
		return nil
	}

	// A new mirror begins with the first sequence that its origin still has.
	isSkipped := mirrorsSome(&info.Config) || info.Config.Mirror != nil && !f.begun
	isReplaced := keepsLatest(&info.Config) && info.State.Msgs > 0
	if !isSkipped && !isReplaced || f.isFull(info) || f.mayHaveExpired(info) {
		err := fmt.Errorf("sequences %d to %d were deleted before they were read: %w", f.firstOwed(), first-1, connectors.ErrGap)
		return fault.WithHint(err, remedy.RecordsExpired(f.partition, remedy.Count(first-f.firstOwed())))
	}

	if isReplaced && !f.hasNotedReplaced {
		f.hasNotedReplaced = true
		f.log.Info("nats: unread messages are gone from a stream that keeps the latest of each subject; reading continues with those",
			"stream", info.Config.Name, "from", f.firstOwed(), "to", first-1)
	}

	return nil
}

// isFull reports whether the stream may have deleted messages to make room. It then has less room than
// the last of them took.
func (f *streamFeed) isFull(info *jetstream.StreamInfo) bool {
	largest := f.conn.MaxPayload()
	if info.Config.MaxMsgSize > 0 {
		largest = int64(info.Config.MaxMsgSize)
	}

	slack := min(largest+messageOverhead, max(0, info.Config.MaxBytes/2))
	return info.Config.Discard == jetstream.DiscardOld && !hasRoom(info, 1, uint64(slack))
}

// mayHaveExpired reports whether unread messages can be older than max_age. All times are the server's.
func (f *streamFeed) mayHaveExpired(info *jetstream.StreamInfo) bool {
	if info.Config.MaxAge == 0 {
		return false
	}

	expiredBefore := info.TimeStamp.Add(-info.Config.MaxAge)
	return info.TimeStamp.IsZero() || !f.seenAt.After(expiredBefore) && !info.Created.After(expiredBefore)
}

// formatTime returns the token of a position. All messages after the position are newer than t.
func formatTime(t time.Time) []byte {
	if t.IsZero() {
		return nil
	}

	return strconv.AppendInt(nil, t.UnixNano(), 10)
}

func parseTime(token []byte) time.Time {
	nanoseconds, err := strconv.ParseInt(string(token), 10, 64)
	if err != nil {
		return time.Time{}
	}

	return time.Unix(0, nanoseconds)
}

// isUncheckedJump reports whether the consumer has left out sequences before this one, for an unknown reason.
func (f *streamFeed) isUncheckedJump(sequence uint64) bool {
	return sequence > f.firstOwed() && f.received > f.checked && sequence > f.excused
}

// checkJump finds out why the consumer has jumped to a sequence. The server skips deleted messages
// silently. If the stream still reaches back to our position, it also did when it sent the
// messages that have arrived by now, so their jumps are harmless too.
func (f *streamFeed) checkJump(ctx context.Context, sequence uint64) error {
	if len(f.request.arrived) < min(checkMessages, f.request.messagesLeft) {
		if err := wait.Sleep(ctx, checkInterval-time.Since(f.checkedAt)); err != nil {
			return err
		}
	}

	arrived := f.received + uint64(len(f.request.arrived))
	info, err := f.stream.Info(ctx)
	if err != nil {
		return err
	}

	f.checkedAt = time.Now()
	err = f.checkHead(info)
	if err == nil {
		f.checked, f.isStarting = arrived, false
		return nil
	}

	if !f.isStarting || sequence > f.last {
		return err
	}

	// A full stream deletes its oldest messages all the time. A first run that starts with them can't
	// prove that the ones it has skipped had other subjects.
	if f.excused == 0 {
		f.log.Warn("nats: the stream deleted its oldest messages while the first run started; some of them may not have been read",
			"stream", info.Config.Name, logging.Loss)
	}

	f.excused = min(info.State.FirstSeq, f.last)
	return nil
}
