package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/route"
)

// source is shared by the runs of a route on this node. Each reader has its own client.
type source struct {
	endpoint
	// observed is the last state that Backlogs saw, by partition.
	observed map[int32]observation
	// wasListed means that Partitions has seen the topic.
	wasListed atomic.Bool
}

func newSource(config *Config, spec *route.Spec) (*source, error) {
	s := &source{}
	return s, s.init(config, spec, route.Input)
}

// Names of the attributes of a partition.
const (
	attrTopic     = "topic"
	attrPartition = "partition"
)

// Partitions lists the partitions of the topic with one metadata request.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	_, t, err := s.describeTopic(ctx)
	if errors.Is(err, kerr.UnknownTopicOrPartition) && s.wasListed.Load() {
		return nil, cause.Mark(err, cause.Cause{Hint: deletedHint})
	}

	if err != nil {
		return nil, err
	}

	s.wasListed.Store(true)
	out := make([]connectors.Partition, 0, len(t.leaders))
	for n := range t.leaders {
		out = append(out, connectors.Partition{
			ID:         fmt.Sprintf("%s-%d", s.config.Topic, n),
			Attributes: map[string]string{attrTopic: s.config.Topic, attrPartition: strconv.Itoa(int(n))},
			PartSource: s.config.Topic,
			PartNumber: int(n),
		})
	}

	slices.SortFunc(out, func(a, b connectors.Partition) int { return a.PartNumber - b.PartNumber })
	return out, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error { return s.checkBrokers(ctx) }

// Identify returns "kafka:<cluster id>/<topic id>". A topic that was deleted and
// created again has a new id.
func (s *source) Identify(ctx context.Context, p connectors.Partition, recorded string) (string, error) {
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	_, t, err := s.describeTopic(ctx)
	if errors.Is(err, kerr.UnknownTopicOrPartition) && recorded != "" {
		// Retry, because a broker that has just started may not know the topic yet. The loss is certain only
		// once the topic is re-created with a new id (ErrGap, below).
		return "", s.wrapError("identify "+p.ID, &connectors.Error{
			Class: connectors.ClassRetryable,
			Err:   cause.Mark(fmt.Errorf("the topic does not exist any more: %w", kerr.UnknownTopicOrPartition), cause.Cause{Hint: deletedHint}),
			Hint:  "the stored position belongs to this topic; if it was deleted, create it again and reset the position (mqbctl checkpoint reset)",
		})
	}

	if err != nil {
		return "", err
	}

	identity := fmt.Sprintf("kafka:%s/%s", t.cluster, t.id)
	if recorded == "" || recorded == identity {
		return identity, nil
	}

	cluster, _, _ := strings.Cut(strings.TrimPrefix(recorded, "kafka:"), "/")
	if cluster != t.cluster {
		return "", s.wrapError("identify "+p.ID, fmt.Errorf("the record is of %s, the brokers say %s: %w", recorded, identity, checkpoint.ErrForeign))
	}

	return "", s.wrapError("identify "+p.ID, fmt.Errorf("the topic was deleted and created again: the record is of %s, the brokers say %s: %w", recorded, identity, connectors.ErrGap))
}

// Check connects, describes the topic and refuses a group with active members.
func (s *source) Check(ctx context.Context) error {
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	adm, _, err := s.describeTopic(ctx)
	if err != nil {
		return err
	}

	return s.refuseLiveGroup(ctx, adm)
}

// refuseLiveGroup refuses a group with other consumers. They would read the same
// records and overwrite our offsets.
func (s *source) refuseLiveGroup(ctx context.Context, adm *kadm.Client) error {
	group := s.config.GroupID
	if group == "" {
		return nil
	}

	classic, err := adm.DescribeGroups(ctx, group)
	if err != nil {
		return s.wrapError("describe group "+group, err)
	}

	if err := classic[group].Err; kerr.IsRetriable(err) {
		// A coordinator that is still loading knows no members yet.
		return s.wrapError("describe group "+group, err)
	}

	members := len(classic[group].Members)
	if members == 0 {
		// Old requests do not show groups of the new protocol, and old brokers do not
		// know the new request.
		next, err := adm.DescribeConsumerGroups(ctx, group)
		if err == nil {
			members = len(next[group].Members)
		}
	}

	if members > 0 {
		return s.wrapError("group "+group, connectors.Permanent(
			fmt.Errorf("%d members are consuming with this group", members),
			"stop them, or give the route a group_id of its own"))
	}

	return nil
}

// committedOffset returns the offset of the group for a partition. ok is false if there
// is none.
func (s *source) committedOffset(ctx context.Context, adm *kadm.Client, partition int32) (offset int64, epoch int32, ok bool, err error) {
	// A transaction that is committing may be about to move the offset.
	all, err := adm.FetchOffsetsForTopics(kadm.RequireStable(ctx), s.config.GroupID, s.config.Topic)
	if err != nil {
		return 0, -1, false, s.wrapError("offsets of group "+s.config.GroupID, err)
	}

	o, found := all.Lookup(s.config.Topic, partition)
	if found && o.Err != nil {
		return 0, -1, false, s.wrapError("offsets of group "+s.config.GroupID, o.Err)
	}

	return o.At, o.LeaderEpoch, found && o.At >= 0, nil
}

// errNoPartition means that the topic was created again, because topics never lose
// partitions.
var errNoPartition = fmt.Errorf("the topic has no partition of this number: %w", kerr.UnknownTopicOrPartition)

// offsetRange contains the first and the next offset of a log.
type offsetRange struct{ start, end int64 }

func (s *source) logBounds(ctx context.Context, adm *kadm.Client, partition int32) (offsetRange, error) {
	starts, err1 := adm.ListStartOffsets(ctx, s.config.Topic)
	ends, err2 := adm.ListEndOffsets(ctx, s.config.Topic)
	if err := errors.Join(err1, err2); err != nil {
		return offsetRange{}, s.wrapError("list offsets", err)
	}

	start, ok1 := starts.Lookup(s.config.Topic, partition)
	end, ok2 := ends.Lookup(s.config.Topic, partition)
	if err := errors.Join(start.Err, end.Err); err != nil {
		return offsetRange{}, s.wrapError("list offsets", err)
	}

	if !ok1 || !ok2 {
		return offsetRange{}, s.wrapError("list offsets", errNoPartition)
	}

	return offsetRange{start: start.Offset, end: end.Offset}, nil
}

// commitOffset commits an offset without joining the group. The broker refuses that
// while the group has members.
func (s *source) commitOffset(ctx context.Context, partition int32, p position) error {
	c, err := s.sharedClient()
	if err != nil {
		return err
	}

	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: s.config.Topic, Partition: partition, At: p.offset, LeaderEpoch: p.epoch})
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	if err := kadm.NewClient(c).CommitAllOffsets(ctx, s.config.GroupID, offsets); err != nil {
		return s.wrapError("mirror offsets to group "+s.config.GroupID, err)
	}

	return nil
}
