package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// failBackTurns bounds the searches of a process, since each has connections of its own and up to maxOriginals hashes.
var failBackTurns = make(chan struct{}, 4)

// CheckFailBack says why a route with this input can't start after the copies of an opposite mirror.
func (c *Config) CheckFailBack(spec *route.Spec) *route.ConfigError {
	output, isKafka := spec.Output.Config.(*Config)
	switch {
	case !isKafka || !spec.FaithfulCopy:
		return &route.ConfigError{Msg: "it needs a mirror", Hint: "give the route one kafka output, and faithful_copy: true"}
	case !output.pairsTopics(spec) || output.PartitionKey != "":
		return &route.ConfigError{
			Msg: "each partition of the input needs one partition of its own", Hint: "set the output's topic to ${metadata:mqb.src.topic}, and remove partition_key",
		}
	}

	return nil
}

// startAfterCopies returns the offset after the last record that the route's output has too.
func (r *reader) startAfterCopies(ctx context.Context, bounds offsetRange) (int64, error) {
	spec := r.source.spec
	if problem := r.source.config.CheckFailBack(spec); problem != nil { // the route was changed since
		return 0, r.wrapError("find the last copy in", connectors.Permanent(errors.New(problem.Msg), problem.Hint))
	}

	client, err := r.source.sharedClient()
	if err != nil {
		return 0, err
	}

	if err := wait.Send(ctx, failBackTurns, struct{}{}); err != nil {
		return 0, err
	}

	defer func() { <-failBackTurns }()

	output, err := newSink(spec.Output.Config.(*Config), spec)
	if err != nil {
		return 0, err
	}
	defer output.Close()

	var end endOfCopies
	originals, err := r.openOriginals(ctx, output)
	if err == nil {
		copies := &committedLog{offsetRange: bounds, client: client, topic: r.name, info: r.described, partition: r.partition}
		end, err = findEndOfCopies(ctx, copies, originals, output.compacts(ctx, originals.topic))
	}

	if errors.As(err, &blockedError{}) {
		err = connectors.Permanent(err, remedy.FailbackUnsure(r.remedyPartition()))
	}

	if err != nil {
		return 0, r.wrapError("find the last copy in", err)
	}

	r.claim.Log.Info("kafka: the partition starts after its last copy", "offset", end.offset)
	if end.uncopied > 0 {
		r.claim.Log.Warn(fmt.Sprintf("kafka: the output's topic %s has %s after the last one that both clusters have: unless compaction has removed their copies, "+
			"the first mirror had lag, and groups that move back skip them (keep that topic: they may exist only there)",
			originals.topic, wording.Count(end.uncopied, "record")), "topic", originals.topic, logging.Surprise)
	}

	return end.offset, nil
}

// openOriginals returns the partition of the output that the reader's partition goes to. It is empty if it doesn't exist yet.
func (r *reader) openOriginals(ctx context.Context, output *sink) (log *committedLog, err error) {
	log = &committedLog{partition: r.partition}
	if log.client, err = output.sharedClient(); err != nil {
		return nil, err
	}

	log.topic, _ = output.targetOf(r.name) // see CheckFailBack
	log.info, err = output.describeNamed(ctx, log.topic)
	switch here, there := len(r.described.leaders), len(log.info.leaders); {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return log, nil
	case err != nil:
		return nil, err
	case there < here && !output.followsPartitions():
		return nil, connectors.Permanent(fmt.Errorf("the topic has %d partitions, but %d in the output, so the copies may be in any of them", here, there),
			"if the first mirror has kept each record in its partition, set like_source: true on the output; otherwise use --position with a time")
	case int(r.partition) >= there:
		return log, nil
	}

	log.offsetRange, err = output.boundsOf(ctx, log.info.withEpoch(topicPartition{log.topic, r.partition}))
	return log, err
}

// boundsOf asks for the offsets of one partition. Its end includes open transactions.
func (s *sink) boundsOf(ctx context.Context, partition ledPartition) (bounds offsetRange, err error) {
	client, err := s.sharedClient()
	if err != nil {
		return bounds, err
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	for millis, offset := range map[int64]*int64{logStart: &bounds.start, logEnd: &bounds.end} {
		results := offsetResults{}
		offsetListing{millis: millis}.send(ctx, client, []ledPartition{partition}, results)
		result := results.of(partition.topicPartition)
		if result.err != nil {
			return bounds, s.wrapTopicError(partition.topic, "list offsets", result.err)
		}

		*offset = result.offset
	}

	return bounds, nil
}

// compacts is false if the settings can't be read. A search for copies then refuses more, and never skips more.
func (e *endpoint) compacts(ctx context.Context, topic string) bool {
	config, _ := e.readConfig(ctx, topic)
	return config.Compacts()
}
