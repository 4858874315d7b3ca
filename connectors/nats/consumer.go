package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// progressFormat ends the identity of a consumer that the route can restore. It has the creation time of
// the stream, and the sequence up to which the consumer has acknowledged everything.
const progressFormat = "%d/%d"

func (s *queueSource) identityPrefix(stream *jetstream.StreamInfo) string {
	return "nats:" + stream.Config.Name + "/" + s.config.Consumer + "/"
}

// parseProgress returns the acknowledged sequence of an identity, or 0 if the stream was replaced or
// has lost its end.
func (s *queueSource) parseProgress(stream *jetstream.StreamInfo, identity string) (floor uint64, isSameStream bool) {
	var created int64
	_, err := fmt.Sscanf(strings.TrimPrefix(identity, s.identityPrefix(stream)), progressFormat, &created, &floor)
	if err != nil || created != stream.Created.UnixNano() || floor > stream.State.LastSeq {
		return 0, false
	}

	return floor, true
}

// Identify implements connectors.Source. It creates the consumer at the first claim. Open restores one
// that is missing later.
func (s *queueSource) Identify(ctx context.Context, _ connectors.Partition, recorded string) (string, error) {
	conn, stream, err := s.findStream(ctx)
	if err != nil {
		return "", err
	}

	prefix := s.identityPrefix(stream.CachedInfo())
	consumer, err := stream.Consumer(ctx, s.config.Consumer)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound) && strings.HasPrefix(recorded, prefix):
		return recorded, nil
	case errors.Is(err, jetstream.ErrConsumerNotFound):
		consumer, err = stream.CreateConsumer(ctx, s.newConsumer())
	case err == nil:
		err = s.checkConsumer(stream.CachedInfo(), consumer.CachedInfo(), !strings.HasPrefix(recorded, prefix))
	}

	if err != nil {
		return "", conn.wrapError("find "+s.describeConsumer(), err)
	}

	info := consumer.CachedInfo()
	if info.Config.FilterSubject != s.config.Subject || len(info.Config.FilterSubjects) > 0 {
		return prefix, nil // A replacement would take messages that are meant for others.
	}

	floor := info.Delivered.Stream
	if info.NumAckPending > 0 {
		floor, _ = s.parseProgress(stream.CachedInfo(), recorded)
		floor = max(floor, info.AckFloor.Stream) // The server reports 0 until the first acknowledgement.
	}

	return prefix + fmt.Sprintf(progressFormat, stream.CachedInfo().Created.UnixNano(), floor), nil
}

// checkConsumer refuses a consumer that the route can't read, or that delivers messages which it didn't ask for.
// A route that has read only headers before may continue to do so.
func (s *queueSource) checkConsumer(stream *jetstream.StreamInfo, consumer *jetstream.ConsumerInfo, isFirstClaim bool) error {
	switch {
	case consumer.Config.AckPolicy != jetstream.AckExplicitPolicy:
		return errAckPolicy
	case consumer.Config.HeadersOnly && isFirstClaim:
		return errHeadersOnly
	case consumer.Config.PriorityPolicy != jetstream.PriorityPolicyNone:
		return errPriorityGroups
	}

	delivered := consumer.Config.FilterSubjects
	if consumer.Config.FilterSubject != "" {
		delivered = []string{consumer.Config.FilterSubject}
	} else if len(delivered) == 0 {
		delivered = stream.Config.Subjects
	}

	for _, subject := range delivered {
		if s.config.Subject != "" && !coversSubject(s.config.Subject, subject) {
			return fmt.Errorf("%w: %s instead of %s", errOtherSubject, subject, s.config.Subject)
		}
	}

	return nil
}

// coversSubject reports whether pattern matches everything that subject does. Both may have wildcards.
func coversSubject(pattern, subject string) bool {
	wanted, words := strings.Split(pattern, "."), strings.Split(subject, ".")
	if last := len(wanted) - 1; wanted[last] == ">" && len(words) > last {
		wanted, words = wanted[:last], words[:last]
	}

	return slices.EqualFunc(wanted, words, func(want, word string) bool { return want == word || want == "*" && word != ">" })
}

// restoreConsumer creates a deleted consumer again, where it was at the last claim.
func (s *queueSource) restoreConsumer(ctx context.Context, claim connectors.Claim) (*connection, jetstream.Consumer, error) {
	conn, stream, err := s.findStream(ctx)
	if err != nil {
		return nil, nil, err
	}

	info := stream.CachedInfo()
	if claim.Record.Source == s.identityPrefix(info) {
		return nil, nil, s.wrapError("find "+s.describeConsumer(), errCustomConsumer)
	}

	floor, isSameStream := s.parseProgress(info, claim.Record.Source)
	config := s.newConsumer()
	config.DeliverPolicy = jetstream.DeliverAllPolicy
	warning := "nats: the consumer was deleted and is created again"
	if info.Config.Retention != jetstream.WorkQueuePolicy { // A work queue keeps no acknowledged messages.
		if err := delivery.CheckReplay(claim.Spec, "nats: "+s.describeConsumer()); err != nil {
			return nil, nil, err
		}

		config.DeliverPolicy, config.OptStartSeq = jetstream.DeliverByStartSequencePolicy, floor+1
		warning += ", so messages may be repeated"
	}

	attributes := []any{"stream", info.Config.Name, "consumer", s.config.Consumer, "resume_after", floor}
	if !isSameStream || info.Config.Retention == jetstream.InterestPolicy {
		warning += "; unread messages were deleted with it"
		attributes = append(attributes, logging.Loss)
	}

	// Warn first: if the answer is lost, the next run finds a consumer and notices nothing.
	claim.Log.Warn(warning, attributes...)
	consumer, err := stream.CreateConsumer(ctx, config)
	if err != nil {
		return nil, nil, conn.wrapError("create "+s.describeConsumer(), err)
	}

	return conn, consumer, nil
}

var deliverPolicies = map[string]jetstream.DeliverPolicy{
	"all":              jetstream.DeliverAllPolicy,
	"new":              jetstream.DeliverNewPolicy,
	"last":             jetstream.DeliverLastPolicy,
	"last_per_subject": jetstream.DeliverLastPerSubjectPolicy,
}

func (s *queueSource) newConsumer() jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable:       s.config.Consumer,
		Description:   consumerMark,
		FilterSubject: s.config.Subject,
		DeliverPolicy: deliverPolicies[s.config.DeliverPolicy],
		AckPolicy:     jetstream.AckExplicitPolicy,
		AckWait:       ackWait,
		MaxAckPending: -1, // Each reader limits what it holds.
	}
}
