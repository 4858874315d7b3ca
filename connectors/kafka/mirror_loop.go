package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// mirrorsTopic has a record for each topic of its cluster that an exact mirror fills. A faithful copy adds nothing
// to records, so only these marks can stop a second mirror from sending them back without end.
const mirrorsTopic = "__mqb_mirrors"

// topicPair has the identities of a source and its target.
type topicPair struct{ source, target string }

func (p topicPair) key() string { return p.source + " " + p.target }

func (p topicPair) reversed() topicPair { return topicPair{p.target, p.source} }

// identityAs tells a topic from all others, also from an earlier one of its name.
func (t topicInfo) identityAs(name string) string {
	return fmt.Sprintf("%s/%s/%s", t.cluster, name, t.id)
}

// refuseLoop refuses to copy a topic into the one that it was copied from.
func (s *sink) refuseLoop(ctx context.Context, name string, pair topicPair, log *slog.Logger) error {
	if pair.source == pair.target {
		return s.wrapTopicError(name, "mirror", connectors.Permanent(errors.New("the topic would be copied into itself"), "write to another cluster, or give the copies a prefix"))
	}

	if _, isMarked := s.markedPairs.Load(pair); isMarked {
		return nil
	}

	opposite, err := s.loopChecks.Do(ctx, struct{}{}, pair, s.markPairs)
	switch {
	case opposite[pair.reversed().key()]:
		return s.wrapTopicError(name, "mirror", connectors.Permanent(
			errors.New("another mirror has filled the source from this topic, so the records would go round without end"),
			"give the copies a prefix that the other mirror doesn't read; to fail back, first delete or stop this route, then the other mirror, then delete the topic "+mirrorsTopic+
				" in the input's cluster, and start a route with a new name and --position after-copies"))
	case isDenied(err):
		s.warnOnce(log, mirrorsTopic, "kafka: a mirror in the opposite direction would not be noticed (let the user read this topic in the source, and create and write it in the target)", "error", err)
	case err != nil:
		return err
	}

	s.markedPairs.Store(pair, true)
	return nil
}

// markPairs marks the pairs that have no opposite, and returns the marks of the source's cluster. It reads those again
// afterwards, so that one of two mirrors that start together sees the other.
func (s *sink) markPairs(ctx context.Context, pairs []topicPair) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, s.settings.delivery)
	defer cancel()

	opposite, err := s.mirror.input.readMirrorMarks(ctx)
	if err != nil && !isDenied(err) {
		return nil, err
	}

	var marks []*kgo.Record
	for _, pair := range slices.DeleteFunc(pairs, func(pair topicPair) bool { return opposite[pair.reversed().key()] }) {
		marks = append(marks, &kgo.Record{Topic: mirrorsTopic, Key: []byte(pair.key()), Value: []byte(s.spec.Name)})
	}

	if err := s.writeMirrorMarks(ctx, marks); err != nil {
		return opposite, s.wrapTopicError(mirrorsTopic, "mark the mirror", err)
	}

	return s.mirror.input.readMirrorMarks(ctx)
}

func (s *sink) writeMirrorMarks(ctx context.Context, marks []*kgo.Record) error {
	if len(marks) == 0 {
		return nil
	}

	client, err := dial.Client(s.settings.dial, kgo.AllowIdempotentProduceCancellation())
	if err != nil {
		return err
	}
	defer client.Close()

	if _, err := s.describeNamed(ctx, mirrorsTopic); err != nil {
		state := connectors.OwnState{Name: mirrorsTopic}
		if err := dial.CreateStateTopic(ctx, client, state, 1, map[string]string{kafkatopic.CleanupPolicy: "compact"}); err != nil {
			return err
		}
	}

	return client.ProduceSync(ctx, marks...).FirstErr()
}

func (e *endpoint) readMirrorMarks(ctx context.Context) (map[string]bool, error) {
	all, err := e.findRange(ctx, mirrorsTopic)
	if err != nil {
		return nil, err
	}

	marks := map[string]bool{}
	return marks, e.scanTopic(ctx, all, func(mark *kgo.Record) error {
		marks[string(mark.Key)] = mark.Value != nil
		return nil
	})
}
