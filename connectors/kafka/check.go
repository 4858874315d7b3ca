package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/route"
)

var (
	_ copycheck.Side = (*source)(nil)
	_ copycheck.Side = (*sink)(nil)
)

// parallelConfigs is how many topics share a request for their settings.
const parallelConfigs = 100

// CheckComparable returns an error if mqbctl verify can't pair the records of this endpoint with those of the other side.
func (c *Config) CheckComparable(spec *route.Spec, side route.Side) error {
	switch {
	case side == route.Input:
		return nil
	case c.PartitionKey != "":
		return errors.New("partition_key changes the keys and partitions of its records")
	case !c.pairsTopics(spec):
		return errors.New("its topics don't each have one Kafka topic as their source")
	}

	return nil
}

// Topics implements copycheck.Side. Its ends include open transactions, which may hide committed records after them.
func (s *source) Topics(ctx context.Context, _ []string) (copycheck.Listing, error) {
	found, err := s.describeSelected(ctx)
	if err != nil {
		return copycheck.Listing{}, err
	}

	names := map[string]string{}
	for name := range found {
		names[name] = name
	}

	listing, err := s.listForCheck(ctx, names, found, offsetListing{millis: logEnd})
	for _, name := range s.topics.names {
		if errors.Is(found[name].err, kerr.UnknownTopicOrPartition) {
			listing.Findings = append(listing.Findings, copycheck.Finding{
				Kind: copycheck.KindUnreadable, Topic: name, Text: "not compared: the source doesn't have this topic", Advice: "check the topic and the url of the input",
			})
		}
	}

	return listing, err
}

// Topics implements copycheck.Side.
func (s *sink) Topics(ctx context.Context, sources []string) (copycheck.Listing, error) {
	names := make(map[string]string, len(sources))
	for _, source := range sources {
		target, ok := s.targetOf(source)
		if other, isShared := names[target]; ok && isShared {
			return copycheck.Listing{}, fmt.Errorf("the topics %s and %s are both copied into %s, so their records can't be told apart", other, source, target)
		}

		if ok {
			names[target] = source
		}
	}

	found, err := s.describeTopics(ctx, slices.Collect(maps.Keys(names)))
	if err != nil {
		return copycheck.Listing{}, err
	}

	if err := s.refuseSelfCheck(ctx, names, found); err != nil {
		return copycheck.Listing{}, err
	}

	listing, err := s.listForCheck(ctx, names, found, offsetListing{millis: logEnd, isolation: 1})
	listing.OwnHeaders = append(slices.Collect(maps.Keys(s.config.Headers.Map())), headerOrigin)
	return listing, err
}

// refuseSelfCheck refuses a target that is its own source under another url. It would always be equal.
func (s *sink) refuseSelfCheck(ctx context.Context, names map[string]string, found topicResults) error {
	for name, topic := range found {
		if topic.err != nil || names[name] != name || s.mirror.input == nil {
			continue
		}

		original, err := s.mirror.input.describeNamed(ctx, name)
		if err == nil && original.cluster == topic.cluster && original.id == topic.id {
			return fmt.Errorf("topic %s is the same one as that of the input (check the urls)", name)
		}

		return nil // all topics are in one cluster
	}

	return nil
}

// listForCheck describes the topics that exist. sourceNames has their names in the route's source.
func (e *endpoint) listForCheck(ctx context.Context, sourceNames map[string]string, found topicResults, endListing offsetListing) (copycheck.Listing, error) {
	listing := copycheck.Listing{Topics: map[string]copycheck.Topic{}}
	var partitions []ledPartition
	for name, topic := range found {
		switch {
		case errors.Is(topic.err, kerr.UnknownTopicOrPartition):
		case topic.err != nil:
			return listing, topic.err
		default:
			listing.Topics[sourceNames[name]] = copycheck.Topic{Name: name, Logs: map[int32]copycheck.Log{}}
			for number := range topic.leaders {
				partitions = append(partitions, topic.withEpoch(topicPartition{name, number}))
			}
		}
	}

	starts, err := e.listBounds(ctx, offsetListing{millis: logStart}, partitions)
	ends, endErr := e.listBounds(ctx, endListing, partitions)
	if err = cmp.Or(err, endErr); err != nil {
		return listing, err
	}

	for _, p := range partitions {
		listing.Topics[sourceNames[p.topic]].Logs[p.number] = &checkedLog{
			endpoint: e, topicPartition: p.topicPartition, info: found[p.topic].topicInfo,
			bounds: offsetRange{starts[p.topicPartition].offset, ends[p.topicPartition].offset},
		}
	}

	return listing, e.addSettings(ctx, listing.Topics)
}

// listBounds asks again for a partition whose leader is missing or has changed.
func (e *endpoint) listBounds(ctx context.Context, listing offsetListing, partitions []ledPartition) (offsetResults, error) {
	client, err := e.sharedClient()
	if err != nil {
		return nil, err
	}

	results := offsetResults{}
	pending := slices.Clone(partitions)
	return results, retryRead(ctx, func(isRetry bool) error {
		if len(pending) == 0 {
			return nil
		}

		if isRetry {
			if pending, err = e.withNewEpochs(ctx, pending); err != nil {
				return err
			}
		}

		asking, cancel := e.withQueryTimeout(ctx)
		defer cancel()

		listing.send(asking, client, pending, results)
		if pending = slices.DeleteFunc(pending, func(p ledPartition) bool { return results.of(p.topicPartition).err == nil }); len(pending) > 0 {
			return e.wrapTopicError(pending[0].topic, "list offsets", results.of(pending[0].topicPartition).err)
		}

		return nil
	})
}

// withNewEpochs returns the partitions unchanged if it fails.
func (e *endpoint) withNewEpochs(ctx context.Context, partitions []ledPartition) ([]ledPartition, error) {
	var names []string
	for _, p := range partitions {
		names = append(names, p.topic)
	}

	found, err := e.describeTopics(ctx, names)
	for i, p := range partitions {
		if err == nil {
			partitions[i] = found[p.topic].withEpoch(p.topicPartition)
		}
	}

	return partitions, err
}

// addSettings leaves out those that the user may not read.
func (e *endpoint) addSettings(ctx context.Context, topics map[string]copycheck.Topic) error {
	names := slices.Collect(maps.Keys(topics))
	settings := make([]kafkatopic.Settings, len(names))
	var reads panics.Group
	reads.SetLimit(parallelConfigs)
	for i, name := range names {
		reads.Go(func() (err error) {
			if settings[i], err = e.readConfig(ctx, topics[name].Name); isDenied(err) {
				return nil
			}

			return err
		})
	}

	err := reads.Wait()
	for i, name := range names {
		topic := topics[name]
		topic.Settings = settings[i]
		topics[name] = topic
	}

	return err
}

// isCommittedOnly reports whether the endpoint leaves out the records of aborted transactions. An output always does.
func (e *endpoint) isCommittedOnly() bool { return e.settings.isolation == kgo.ReadCommitted() }
