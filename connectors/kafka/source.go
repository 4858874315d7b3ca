package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/internal/combine"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/route"
)

// source is shared by the runs of a route on this node. Their readers share its connections and requests.
type source struct {
	endpoint
	offsets     offsetCalls
	groupChecks combine.Group[struct{}, struct{}, struct{}]

	lanesMu sync.Mutex
	lanes   map[laneKey]*lanes

	// observed is the last state that Backlogs saw, by partition.
	observed map[int32]observation
	// wasListed means that Partitions has seen the topic.
	wasListed atomic.Bool
}

// maxCommitRest bounds the pause between two commits to the group, which only tools read.
const maxCommitRest = 500 * time.Millisecond

func newSource(config *Config, spec *route.Spec) (*source, error) {
	s := &source{lanes: map[laneKey]*lanes{}}
	s.offsets.commits.Rest = func() time.Duration { return min(4*wait.Rest(int(s.partitionCount.Load())), maxCommitRest) }
	return s, s.init(config, spec, route.Input)
}

// Names of the attributes of a partition.
const (
	attrTopic     = "topic"
	attrPartition = "partition"
)

// Partitions lists the partitions of the topic with one metadata request.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	t, err := s.describeTopic(ctx)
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
	t, err := s.describeTopic(ctx)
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
	if _, err := s.describeTopic(ctx); err != nil {
		return err
	}

	return s.refuseLiveGroup(ctx)
}

// refuseLiveGroup refuses a group with other consumers. They would read the same
// records and overwrite our offsets.
func (s *source) refuseLiveGroup(ctx context.Context) error {
	if s.config.GroupID == "" {
		return nil
	}

	_, err := s.groupChecks.Do(ctx, struct{}{}, struct{}{}, func(ctx context.Context, _ []struct{}) (struct{}, error) {
		return struct{}{}, s.checkGroup(ctx, s.config.GroupID)
	})
	return err
}

func (s *source) checkGroup(ctx context.Context, group string) error {
	client, err := s.sharedClient()
	if err != nil {
		return err
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	adm := kadm.NewClient(client)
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
