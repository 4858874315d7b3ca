package kafka

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume"
)

// Open resumes at the recorded position. The first run starts at the committed offset
// of the group. If there is none, it starts at the earliest record with a group, and at
// the latest without one.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	partition, err := s.locate(claim.Partition)
	if err != nil {
		return nil, err
	}

	s.logSettings(claim.Log)
	s.warnOfMissing(ctx, claim.Log)
	r := &reader{source: s, claim: claim, name: partition.topic, partition: partition.number, drain: -1}
	if err := r.findStart(ctx); err != nil {
		return nil, r.described.doubtGap(err)
	}

	r.life = wait.NewLifetime()
	return r, nil
}

func (r *reader) findStart(ctx context.Context) error {
	topic, err := r.awaitTopic(ctx)
	if r.source.isRetiring(err) {
		r.retire()
		return nil
	}

	if err != nil {
		return err
	}

	r.described = topic
	r.source.deleted.note(r.name, false)
	if err := r.readStoredSettings(ctx); err != nil {
		return err
	}

	if err := r.source.refuseLiveGroup(ctx); err != nil {
		return err
	}

	if _, ok := topic.leaders[r.partition]; !ok {
		return r.wrapError("open", r.missingPartitionError())
	}

	log, err := r.source.logBounds(ctx, topic.withEpoch(r.location()))
	if err != nil {
		return err
	}

	from, err := r.startPosition(ctx, topic.id, log)
	if err != nil {
		return err
	}

	if !isSameTopic(from.topic, topic.id) {
		return r.wrapError("open", replacedError(r.remedyPartition(), fmt.Sprintf(": the position is of topic id %s, the brokers say %s", kadm.TopicID(from.topic), topic.id)))
	}

	if err := r.checkInLog(from.offset, log); err != nil {
		return r.wrapError("open", err)
	}

	if r.claim.Spec.ExitOnEmpty {
		// Use the high watermark, not the last stable offset. A transaction may have
		// records before the start of the drain and a marker after it. If its producer
		// left it open, the drain waits until the broker aborts it.
		r.drain = log.end
	}

	if until := r.claim.Times.Until; !until.IsZero() {
		if r.drain, err = r.source.offsetAt(ctx, topic.withEpoch(r.location()), log, until); err != nil {
			return err
		}
	}

	r.checkTombstones(ctx, from, log)
	r.topic, r.next, r.epoch = topic.id, from.offset, from.epoch
	r.place = &positions{name: r.name, partition: r.partition, topic: topic.id, epoch: from.epoch}
	r.placement, r.losses = fmt.Sprintf("%d/%d", r.partition, len(topic.leaders)), faithful.NewLosses(r.claim)
	r.end.Store(log.end)
	r.read.Store(from.offset)
	r.fetch = fetchState{leader: topic.leaders[r.partition], offset: from.offset, readable: log.end, maxBytes: firstFetchBytes, cost: fetchCost}
	r.ownBytes = r.measureOwnMetadata()
	return nil
}

// startPosition returns the position where the run starts.
func (r *reader) startPosition(ctx context.Context, topic kadm.TopicID, log offsetRange) (position, error) {
	if p := r.claim.Record.Position; !p.IsZero() {
		at, err := decodePosition(p)
		if err != nil {
			return at, r.wrapError("open", err)
		}

		return at, nil
	}

	start := position{topic: topic, offset: log.start, epoch: -1}
	if r.claim.Start == resume.AfterCopies {
		var err error
		start.offset, err = r.startAfterCopies(ctx, log)
		r.chosen = true // so that the search isn't repeated
		return start, err
	}

	if !r.claim.Times.Since.IsZero() {
		var err error
		start.offset, err = r.startAtSince(ctx, log)
		r.chosen = true // so that the status shows the offset
		return start, err
	}

	first := r.source.settings.first
	if first == "latest" || first == "" && r.source.config.GroupID == "" {
		if !r.claim.Late && !r.claim.Rewound {
			start.offset = log.end
			if first == "" && log.end > log.start {
				r.claim.Log.Warn("kafka: the input has no group_id, so it skips the records that the topic has already ("+remedy.StartOver(remedy.Partition{Spec: r.source.spec})+")", "topic", r.name, logging.Surprise)
			}
		}
	}

	if r.source.config.GroupID != "" && !r.claim.Rewound {
		all, err := r.source.committedOffsets(ctx, r.location())
		if err != nil {
			return position{}, err
		}

		committed := all.of(r.location())
		if committed.err != nil {
			return position{}, r.source.wrapError("offsets of group "+r.source.config.GroupID, committed.err)
		}

		offset, ok := committed.offset, committed.offset >= 0
		if err := r.checkInLog(offset, log); ok && err != nil {
			return position{}, r.wrapError("open", fmt.Errorf("group %s is at offset %d: %w", r.source.config.GroupID, offset, err))
		}

		if ok {
			start.offset, start.epoch = offset, committed.epoch
			r.warnOfGroupStart(ctx, offset, log)
		}
	}

	// Store the start with an empty batch, even if there are no records. Otherwise
	// "latest" would skip the records that arrive before a restart.
	r.chosen = start.offset >= log.end
	return start, nil
}

// lagGauge contains the offsets for Lag. Read updates them.
type lagGauge struct{ end, read atomic.Int64 }
