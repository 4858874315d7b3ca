package kafka

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// In an input of several topics, the partitions of a deleted topic end and retire. Their checkpoints stay. So if the
// brokers were wrong about the deletion, the next listing wakes them, and they continue.

var (
	_ idle.Source[connectors.Partition] = (*source)(nil)
	_ idle.Reader                       = (*reader)(nil)
)

// deletedTopics is what a source knows about topics that are gone. Safe for concurrent use.
type deletedTopics struct {
	mu sync.Mutex
	// listed is the last listing, which only the source of the scheduler has.
	listed topicResults
	// missed has the topics that readers couldn't find.
	missed map[string]bool
}

func (d *deletedTopics) noteListing(listed topicResults) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.listed = listed
}

// note reports whether it has changed what is known.
func (d *deletedTopics) note(topic string, isDeleted bool) (isNews bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	isNews = d.missed[topic] != isDeleted
	if delete(d.missed, topic); isDeleted {
		d.missed[topic] = true
	}

	return isNews
}

func (d *deletedTopics) has(topic string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	_, isListed := d.listed[topic]
	return d.missed[topic] || d.listed != nil && !isListed
}

// Stamp implements idle.Source. Only the partitions of deleted topics sleep.
func (s *source) Stamp(p connectors.Partition) (string, error) {
	if !s.topics.isSingle() && s.deleted.has(s.topicOf(p)) {
		return idle.Gone, nil
	}

	return "", nil
}

// IdleState implements idle.Reader.
func (*reader) IdleState() idle.State { return idle.State{} }

// isRetiring reports whether an error says that one of several topics doesn't exist.
func (s *source) isRetiring(err error) bool {
	return !s.topics.isSingle() && errors.Is(err, kerr.UnknownTopicOrPartition)
}

// warnOfMissing names the topics of a list that don't exist, once. They may be misspelled.
func (s *source) warnOfMissing(ctx context.Context, log *slog.Logger) {
	if s.topics.isSingle() || s.hasWarned.Swap(true) {
		return
	}

	found, _ := s.describeTopics(ctx, s.topics.names) // the reader reports a failure
	for name, topic := range found {
		if s.isRetiring(topic.err) {
			log.Warn("kafka: the topic does not exist, so the route reads the others until it appears", "topic", name, logging.Surprise)
		}
	}
}

// awaitTopic describes the topic of a reader. A broker may not know a new topic yet, so it asks again for a while.
func (r *reader) awaitTopic(ctx context.Context) (topicInfo, error) {
	for began := time.Now(); ; {
		topic, err := r.source.describeNamed(ctx, r.name)
		if !r.source.isRetiring(err) || r.source.deleted.has(r.name) || time.Since(began) >= unreachableAfter {
			return topic, err
		}

		if err := wait.Sleep(ctx, fetchWait); err != nil {
			return topic, err
		}
	}
}

// retire ends the input of a reader whose topic was deleted.
func (r *reader) retire() {
	r.isDeleted = true
	isNews := r.source.deleted.note(r.name, true)
	if unread := r.Lag(); unread > 0 {
		r.claim.Log.Warn("kafka: the topic was deleted before all its records were read", "topic", r.name, "unread_offsets", unread, logging.Surprise)
	} else if isNews {
		r.claim.Log.Warn("kafka: the topic was deleted, so the route continues with its other topics", "topic", r.name, logging.Surprise)
	}

	r.end.Store(r.read.Load())
}

// confirmDeletion is the result of each Read after retire.
func (r *reader) confirmDeletion(ctx context.Context) error {
	_, err := r.source.describeNamed(ctx, r.name)
	switch {
	case r.source.isRetiring(err):
		return connectors.ErrEndOfInput
	case err == nil:
		r.source.deleted.note(r.name, false)
		return r.wrapError("fetch", errors.New("the topic exists again"))
	}

	return err
}
