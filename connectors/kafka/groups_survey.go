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

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// purpose decides how thorough a survey is.
type purpose int

const (
	// following translates the offsets that have changed. A group that is ahead of the mirror gets the mirror's end.
	following purpose = iota
	// listing translates those of stopped groups, and looks for foreign records among the last listedTail offsets.
	listing
	// handingOver reads all records that the group will get.
	handingOver
)

const (
	listedTail = 16
	// maxSearches is how many partitions are searched at once. Each holds a fetch.
	maxSearches = 16
)

// groupSide is what one cluster has answered. Each question is one request to each broker, for all groups and partitions.
type groupSide struct {
	*endpoint
	shared       *kgo.Client
	hasMembers   map[string]bool
	offsets      kadm.FetchOffsetsResponses
	described    topicResults
	starts, ends kadm.ListedOffsets
}

// readGroups reads the members first, since a consumer commits before it leaves. The state covers both group protocols.
func (c *groupSide) readGroups(ctx context.Context, isWanted func(string) bool, isStable bool) (err error) {
	if c.shared, err = c.sharedClient(); err != nil {
		return err
	}

	ctx, cancel := c.withQueryTimeout(ctx)
	defer cancel()

	admin := kadm.NewClient(c.shared)
	listed, err := admin.ListGroups(ctx)
	if err != nil {
		return c.wrapError("list groups", err)
	}

	c.hasMembers = map[string]bool{}
	for name, group := range listed {
		if !isWanted(name) || group.GroupType == "share" {
			continue
		}

		if group.State == "" { // before Kafka 2.6
			described, _ := admin.DescribeGroups(ctx, name) // without an answer, the group counts as active
			group.State = described[name].State
		}

		c.hasMembers[name] = group.State != "Empty" && group.State != "Dead"
	}

	c.offsets, err = c.readOffsets(ctx, isStable, slices.Collect(maps.Keys(c.hasMembers))...)
	return err
}

// readOffsets fails if isStable is set and a transaction is about to move an offset.
func (c *groupSide) readOffsets(ctx context.Context, isStable bool, groups ...string) (kadm.FetchOffsetsResponses, error) {
	if isStable {
		ctx = kadm.RequireStable(ctx)
	}

	all := kadm.NewClient(c.shared).FetchManyOffsets(ctx, groups...)
	for name, group := range all {
		if err := cmp.Or(group.Err, group.Fetched.Error()); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return nil, c.wrapError("offsets of group "+name, err)
		}
	}

	return all, nil
}

// readLogs leaves it to log to report a partition without an answer. The ends include open transactions, since brokers
// may write the marker of a position before that of its records.
func (c *groupSide) readLogs(ctx context.Context, topics []string) (err error) {
	ctx, cancel := c.withQueryTimeout(ctx)
	defer cancel()

	c.described, err = c.describeTopics(ctx, topics)
	c.starts, _ = kadm.NewClient(c.shared).ListStartOffsets(ctx, topics...)
	c.ends, _ = kadm.NewClient(c.shared).ListEndOffsets(ctx, topics...)
	return err
}

func (c *groupSide) log(topic string, partition int32) (*committedLog, error) {
	start, hasStart := c.starts.Lookup(topic, partition)
	end, hasEnd := c.ends.Lookup(topic, partition)
	err := cmp.Or(start.Err, end.Err)
	if !hasStart || !hasEnd {
		err = kerr.LeaderNotAvailable
	}

	log := &committedLog{offsetRange: offsetRange{start.Offset, end.Offset}, client: c.shared, topic: topic, info: c.described[topic].topicInfo, partition: partition}
	if err != nil {
		return log, cmp.Or(c.described[topic].err, c.wrapTopicError(topic, "list offsets", err))
	}

	return log, nil
}

// groupPlace is a group in one partition.
type groupPlace struct {
	connectors.GroupPartition
	group              *surveyedGroup
	inSource, inTarget kadm.Offset

	// translated is the offset to commit with metadata, or -1.
	translated int64
	metadata   string
	err        error
}

type surveyedGroup struct {
	connectors.Group
	places []*groupPlace
}

// sumUp lets the worst partition decide about a group that is ready otherwise.
func (g *surveyedGroup) sumUp() {
	g.Partitions, g.SourceLag, g.TargetLag = nil, 0, 0
	for _, place := range g.places {
		g.SourceLag += max(0, place.SourceEnd-place.Source)
		if place.Target < 0 || g.TargetLag < 0 {
			g.TargetLag = -1
		} else {
			g.TargetLag += max(0, place.TargetEnd-place.Target)
		}

		if place.err != nil {
			place.Reason = place.err.Error()
			if errors.As(place.err, &blockedError{}) && g.State != connectors.GroupBlocked && g.State != connectors.GroupMoved {
				g.State, g.Reason = connectors.GroupBlocked, place.Partition+": "+place.Reason
			} else if g.State == connectors.GroupReady {
				g.State, g.Reason = connectors.GroupWaiting, place.Partition+": "+place.Reason
			}
		}

		g.Partitions = append(g.Partitions, place.GroupPartition)
	}
}

// survey compares the groups of both clusters.
type survey struct {
	sink    *sink
	purpose purpose
	// records must have been read before run begins, so that the target's logs have all that they cover.
	records map[string]checkpoint.Record

	source, target groupSide
	// targets has the topic in the target for each that the route reads, and sources the reverse.
	targets, sources map[string]string
	groups           []*surveyedGroup
	isOneCluster     bool
}

func (s *survey) run(ctx context.Context, isWanted func(string) bool) error {
	if err := s.readGroups(ctx, isWanted); err != nil {
		return err
	}

	byPartition, topics := map[string][]*groupPlace{}, map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(s.source.offsets)) {
		group := s.newGroup(name)
		for _, place := range group.places {
			byPartition[place.Partition] = append(byPartition[place.Partition], place)
			topics[place.inSource.Topic] = place.inTarget.Topic
		}

		if len(group.places) > 0 {
			s.groups = append(s.groups, group)
		}
	}

	if len(topics) == 0 {
		return nil
	}

	if err := cmp.Or(s.source.readLogs(ctx, slices.Collect(maps.Keys(topics))), s.target.readLogs(ctx, slices.Collect(maps.Values(topics)))); err != nil {
		return err
	}

	var err error
	if s.isOneCluster, err = s.sink.sharesClusterWith(ctx, s.sink.mirror.input); err != nil {
		return err
	}

	var searches errgroup.Group
	searches.SetLimit(maxSearches)
	for _, places := range byPartition {
		searches.Go(panics.Guard(func() error { s.translateAll(ctx, places); return nil }))
	}

	if err := searches.Wait(); err != nil {
		return err
	}

	for _, group := range s.groups {
		group.sumUp()
	}

	return ctx.Err()
}

func (s *survey) readGroups(ctx context.Context, isWanted func(string) bool) error {
	input := s.sink.mirror.input
	topics, err := input.listTopics(ctx)
	if err != nil {
		return err
	}

	s.targets, s.sources = map[string]string{}, map[string]string{}
	for _, topic := range topics {
		if target, ok := s.sink.targetOf(topic); ok {
			s.targets[topic], s.sources[target] = target, topic
		}
	}

	s.source.endpoint, s.target.endpoint = &input.endpoint, &s.sink.endpoint
	follows := func(name string) bool { return name != input.config.GroupID && isWanted(name) }
	if err := s.source.readGroups(ctx, follows, s.purpose == handingOver); err != nil {
		return err
	}

	return s.target.readGroups(ctx, follows, false)
}

// ownOffsets returns the offsets in the route's topics that a hand-over or a consumer has committed in the target.
func (s *survey) ownOffsets(offsets kadm.OffsetResponses) map[string]int64 {
	own := map[string]int64{}
	offsets.Each(func(o kadm.OffsetResponse) {
		if s.sources[o.Topic] != "" && o.At >= 0 && !strings.HasPrefix(o.Metadata, followMark) {
			own[fmt.Sprintf("%s-%d", o.Topic, o.Partition)] = o.At
		}
	})
	return own
}

func (s *survey) newGroup(name string) *surveyedGroup {
	g := &surveyedGroup{Group: connectors.Group{Name: name}}
	g.State, g.Reason = s.judge(name)
	for _, o := range s.source.offsets[name].Fetched.Sorted() {
		id, target := fmt.Sprintf("%s-%d", o.Topic, o.Partition), s.targets[o.Topic]
		if _, isOurs := s.records[id]; target == "" || o.At < 0 || s.purpose == following && !isOurs {
			continue
		}

		there, ok := s.target.offsets[name].Fetched.Lookup(target, o.Partition)
		if !ok {
			there.Offset = kadm.Offset{Topic: target, Partition: o.Partition, At: -1}
		}

		g.places = append(g.places, &groupPlace{
			GroupPartition: connectors.GroupPartition{Partition: id, Source: o.At, Target: there.At},
			group:          g, inSource: o.Offset, inTarget: there.Offset, translated: -1,
		})
	}

	return g
}

// judge returns the state of a group, as far as it doesn't depend on the logs.
func (s *survey) judge(name string) (_ connectors.GroupState, reason string) {
	inTarget := s.target.offsets[name].Fetched
	switch {
	case s.target.hasMembers[name] && s.purpose == handingOver:
		return connectors.GroupBlocked, "it has consumers in the target already"
	case s.target.hasMembers[name], s.purpose != handingOver && len(s.ownOffsets(inTarget)) > 0:
		return connectors.GroupMoved, "it was handed over, or has consumers or offsets of its own in the target"
	case s.source.hasMembers[name]:
		return connectors.GroupActive, "it has consumers in the source (stop them)"
	}

	for _, o := range inTarget.Sorted() {
		if _, ok := s.source.offsets[name].Fetched.Lookup(s.sources[o.Topic], o.Partition); !ok && s.sources[o.Topic] != "" {
			return connectors.GroupBlocked, fmt.Sprintf("it has an offset for %s-%d only in the target (delete it with kafka-consumer-groups.sh --delete-offsets)", o.Topic, o.Partition)
		}
	}

	return connectors.GroupReady, ""
}

// translateAll handles the groups of one partition.
func (s *survey) translateAll(ctx context.Context, places []*groupPlace) {
	log, err := s.openLog(places[0])
	findTail := sync.OnceValues(func() (int64, error) { return log.findTail(ctx) })
	for _, place := range places {
		place.SourceEnd, place.TargetEnd, place.err = log.source.end, log.target.end, err
		if state := place.group.State; err == nil && (state == connectors.GroupReady || s.purpose == following && state != connectors.GroupMoved) {
			place.err = s.translate(ctx, log, place, findTail)
		}
	}
}

// openLog checks what all translations in a partition rely on.
func (s *survey) openLog(place *groupPlace) (log mirroredLog, err error) {
	var sourceErr, targetErr error
	log.route = s.sink.spec.Name
	log.source, sourceErr = s.source.log(place.inSource.Topic, place.inSource.Partition)
	log.target, targetErr = s.target.log(place.inTarget.Topic, place.inTarget.Partition)
	source, target := log.source.info, log.target.info

	var at position
	log.target.stretch, at, err = stretchOf(s.records[place.Partition])
	switch {
	case s.isOneCluster:
		return log, blocked("source and target are one cluster, in which mqb never changes a group")
	case len(source.leaders) != len(target.leaders) && len(source.leaders) > 0 && len(target.leaders) > 0:
		return log, blocked("the topic has %d partitions in the source, but %d in the target", len(source.leaders), len(target.leaders))
	case err != nil:
		return log, fmt.Errorf("%w: it has no position", errNotPassed)
	case sourceErr != nil || targetErr != nil:
		return log, cmp.Or(sourceErr, targetErr)
	case !isSameTopic(at.topic, source.id), log.target.stretch.Target != "" && log.target.stretch.Target != target.id.String():
		return log, blocked("one of the topics was deleted and created again (%s)", log.recopyAdvice())
	}

	return log, nil
}

func (s *survey) translate(ctx context.Context, log mirroredLog, place *groupPlace, findTail func() (int64, error)) error {
	offset, copied := place.Source, log.target.stretch
	if offset > log.source.end {
		return blocked("the group's offset %d is after the end of the source, %d", offset, log.source.end)
	}

	if s.purpose == following {
		offset = min(offset, copied.Next)
	}

	translated, mark := place.Target, followMark+copied.Prefix+strconv.FormatInt(offset, 10)
	isCurrent := place.inTarget.Metadata == mark && translated >= log.target.start && s.purpose != handingOver
	if isCurrent && s.purpose == following {
		return nil
	}

	tail, err := findTail()
	if err == nil && !isCurrent {
		translated, err = log.translate(ctx, offset, tail)
	}

	if err != nil {
		return err
	}

	place.translated, place.metadata = translated, mark
	switch {
	case s.purpose == following:
		return nil
	case s.purpose == listing:
		return log.target.checkFrom(ctx, max(translated, log.target.end-listedTail), tail)
	case place.Target > translated && !strings.HasPrefix(place.inTarget.Metadata, followMark):
		return blocked("the group is further on in the target, at offset %d instead of %d (if it hasn't moved yet, delete the group there)", place.Target, translated)
	}

	// Kafka Streams keeps its time in the metadata. That of an earlier mirror would let the group follow on.
	if place.metadata = place.inSource.Metadata; strings.HasPrefix(place.metadata, followMark) {
		place.metadata = ""
	}

	return log.target.checkFrom(ctx, translated, tail)
}
