package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// source is shared by the runs of a route on this node. Their readers share its connections and requests.
type source struct {
	endpoint
	topics      topicSelection
	deleted     deletedTopics
	offsets     offsetCalls
	groupChecks combine.Group[struct{}, struct{}, struct{}]

	lanesMu sync.Mutex
	lanes   map[laneKey]*lanes
	// Tests change this limit.
	leaderCheckInterval time.Duration

	// observed is the last state that Backlogs saw, by partition.
	observed map[topicPartition]observation
	// storedSettings has the newest storedSettings of each topic of a backup.
	storedSettings sync.Map
	// wasListed means that Partitions has seen the topic.
	wasListed atomic.Bool
	hasWarned atomic.Bool // see warnOfMissing
}

// maxCommitRest bounds the pause between two commits to the group, which only tools read.
const maxCommitRest = 500 * time.Millisecond

func newSource(config *Config, spec *route.Spec) (*source, error) {
	s := &source{lanes: map[laneKey]*lanes{}, leaderCheckInterval: leaderCheckInterval, deleted: deletedTopics{missed: map[string]bool{}}}
	s.topics, _ = parseSelection(config.Topic) // init reports the error
	s.offsets.commits.Rest = func() time.Duration { return min(4*wait.Rest(s.countReaders()), maxCommitRest) }
	return s, s.init(config, spec, route.Input)
}

// Names of the attributes of a partition.
const (
	attrTopic     = "topic"
	attrPartition = "partition"
)

// topicPartition names a partition.
type topicPartition struct {
	topic  string
	number int32
}

func (s *source) topicOf(p connectors.Partition) string {
	if s.topics.isSingle() {
		return s.topics.names[0]
	}

	return p.Attributes[attrTopic]
}

// locate returns the Kafka partition that a partition of the route stands for.
func (s *source) locate(p connectors.Partition) (topicPartition, error) {
	number, err := strconv.ParseInt(p.Attributes[attrPartition], 10, 32)
	switch {
	case err != nil:
		return topicPartition{}, s.wrapError("find "+p.ID, connectors.Permanent(fmt.Errorf("partition has no number: %w", err), ""))
	case !s.topics.has(s.topicOf(p)):
		return topicPartition{}, s.wrapError("find "+p.ID, errors.New("the route no longer reads its topic"))
	}

	return topicPartition{s.topicOf(p), int32(number)}, nil
}

// Partitions lists the partitions of all topics. A route that follows its input waits for a missing topic, and
// reads the others meanwhile.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	found, err := s.describeSelected(ctx)
	if err != nil {
		return nil, err
	}

	var out []connectors.Partition
	var missing error
	for _, name := range slices.Sorted(maps.Keys(found)) {
		switch err := found[name].err; {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			delete(found, name)
			if slices.Contains(s.topics.names, name) {
				missing = cmp.Or(missing, err)
			}
		case err != nil:
			return nil, err
		}

		for n := range len(found[name].leaders) {
			out = append(out, connectors.Partition{
				ID:         fmt.Sprintf("%s-%d", name, n),
				Attributes: map[string]string{attrTopic: name, attrPartition: strconv.Itoa(n)},
				PartSource: name,
				PartNumber: n,
			})
		}
	}

	s.deleted.noteListing(found)
	switch {
	case s.topics.isSingle() && missing != nil && s.wasListed.Load():
		return nil, cause.Mark(missing, cause.Cause{Hint: "create the topic again; the route then says how to continue"})
	case s.topics.isSingle() && missing != nil, s.spec.ExitOnEmpty && missing != nil && !s.wasListed.Load():
		return nil, missing
	case len(out) == 0:
		return nil, idle.Empty(cmp.Or(missing, s.noMatchError()))
	}

	s.wasListed.Store(true)
	return out, nil
}

func (s *source) noMatchError() error {
	return s.wrapError("list topics", &connectors.Error{
		Class: connectors.ClassRetryable, Err: errors.New("no topic matches"),
		Hint: "check the pattern and the user's permissions; it leaves out internal topics and the route's own outputs",
	})
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	if s.topics.isSingle() {
		return s.checkBrokers(ctx, s.topics.names[0])
	}

	_, err := s.clusterID(ctx)
	return err
}

// Identify returns "kafka:<cluster id>/<topic id>". A topic that was deleted and
// created again has a new id.
func (s *source) Identify(ctx context.Context, p connectors.Partition, recorded string) (string, error) {
	t, err := s.describeNamed(ctx, s.topicOf(p))
	if s.isRetiring(err) {
		return recorded, nil // the position has the id too
	}

	if errors.Is(err, kerr.UnknownTopicOrPartition) && recorded != "" {
		// Retry, because a broker that has just started may not know the topic yet. The loss is certain only
		// once the topic is re-created with a new id (ErrGap, below).
		return "", s.wrapError("identify "+p.ID, &connectors.Error{
			Class: connectors.ClassRetryable,
			Err:   fmt.Errorf("the topic does not exist any more: %w", kerr.UnknownTopicOrPartition),
			Hint:  deletedHint(remedy.Partition{Spec: s.spec, ID: p.ID}),
		})
	}

	if err != nil {
		return "", err
	}

	identity := fmt.Sprintf("kafka:%s/%s", t.cluster, t.id)
	if recorded == "" || recorded == identity {
		return identity, nil
	}

	cluster, id, _ := strings.Cut(strings.TrimPrefix(recorded, "kafka:"), "/")
	if cluster != t.cluster {
		return "", s.wrapError("identify "+p.ID, fmt.Errorf("the record is of %s, the brokers say %s: %w", recorded, identity, checkpoint.ErrForeign))
	}

	if none := (kadm.TopicID{}); id == none.String() || t.id == none { // see isSameTopic
		return identity, nil
	}

	err = replacedError(remedy.Partition{Spec: s.spec, ID: p.ID}, fmt.Sprintf(": the record is of %s, the brokers say %s", recorded, identity))
	return "", s.wrapTopicError(s.topicOf(p), "identify "+p.ID, t.doubtGap(err))
}

// Check connects, describes the topics and refuses a group with active members.
func (s *source) Check(ctx context.Context) error {
	found, err := s.describeSelected(ctx)
	for _, name := range s.topics.names {
		err = cmp.Or(err, found[name].err)
	}

	switch {
	case err != nil:
		return err
	case len(found) == 0:
		return s.noMatchError()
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
		for began, tries := time.Now(), 0; ; tries++ {
			err := s.checkGroup(ctx, s.config.GroupID)
			if !lacksCoordinator(err) || time.Since(began) > coordinatorPatience || wait.Sleep(ctx, ckpt.Backoff(tries+5)) != nil {
				return struct{}{}, err
			}
		}
	})
	return err
}

// coordinatorPatience is how long a new cluster may take to create its topic of offsets, which it does at the first request
// for a group. It is shorter than the time that validate gives an input, so that the brokers' answer is shown.
const coordinatorPatience = 12 * time.Second

func lacksCoordinator(err error) bool {
	return errors.Is(err, kerr.CoordinatorNotAvailable) || errors.Is(err, kerr.CoordinatorLoadInProgress) || errors.Is(err, kerr.NotCoordinator)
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
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
		err = shards.Errs[0].Err // one group has one coordinator
	}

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
