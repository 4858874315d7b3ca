package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/lib/durable"
)

// milderValues are tried in turn if a policy refuses a setting. Confluent Cloud has such lower limits.
var milderValues = map[string][]string{"segment.bytes": {"52428800"}, "segment.ms": {"600000", "14400000"}}

// CreateStateTopic creates a topic for mqb's own state, unless it exists. The topic is at least as durable as
// those that it guards, and as the brokers' defaults. state.Guards may have the wildcard *.
//
// Of the settings, only cleanup.policy and those about durability are essential. The others give way to the
// policy of the cluster.
func CreateStateTopic(ctx context.Context, client *kgo.Client, state durable.State, partitions int32, settings map[string]string) error {
	return newTopic{client: client, State: state, partitions: partitions, settings: settings}.create(ctx)
}

// CheckStateTopic asks whether CreateStateTopic would succeed, and creates nothing.
func CheckStateTopic(ctx context.Context, client *kgo.Client, state durable.State, partitions int32, settings map[string]string) error {
	return newTopic{client: client, State: state, partitions: partitions, settings: settings, isDryRun: true}.create(ctx)
}

// newTopic is a request for a topic.
type newTopic struct {
	durable.State
	client     *kgo.Client
	partitions int32
	replicas   int
	settings   map[string]string
	isDryRun   bool
}

func (t newTopic) create(ctx context.Context) error {
	defaults, err := readDefaults(ctx, kadm.NewClient(t.client), t.Name, t.partitions)
	if err != nil {
		return err
	}

	cluster, err := newSurvey(ctx, t.client)
	if err != nil {
		return err
	}

	guarded := cluster.findTopics(t.Guards)
	if err := cluster.measure(ctx, t.client, guarded); err != nil {
		return err
	}

	if len(defaults.settings) == 0 {
		defaults.settings = cluster.inherited
	}

	needed := defaults.raisedTo(durability{replicas: -1, settings: t.settings})
	for _, topic := range guarded {
		needed = needed.raisedTo(cluster.demand(topic))
	}

	usual := durability{replicas: min(len(cluster.Brokers), usualReplicas)}
	if usual.replicas == usualReplicas {
		usual.settings = map[string]string{minInSync: usualInSync}
	}

	// A cluster may have rules, such as an odd number of replicas. The guarded topics follow them.
	least := t
	for _, wanted := range []durability{needed.raisedTo(usual), needed} {
		least.replicas, least.settings = wanted.replicas, defaults.changesTo(wanted)
		least.settings["cleanup.policy"] = t.settings["cleanup.policy"]
		if err = least.sendWith(ctx, t.settings); !isRefusal(err) {
			break
		}
	}

	if !isRefusal(err) && !errors.Is(err, kerr.TopicAuthorizationFailed) && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return err
	}

	return fmt.Errorf("%w (an administrator can create it with `%s`)", err, least.command(cluster))
}

// sendWith asks for the topic with as many of the further settings as the brokers accept.
func (t newTopic) sendWith(ctx context.Context, further map[string]string) error {
	if err := t.with(further).send(ctx); !isRefusal(err) {
		return err
	}

	accepted := t
	accepted.isDryRun = true
	for _, name := range slices.Sorted(maps.Keys(further)) {
		for _, value := range append([]string{further[name]}, milderValues[name]...) {
			if next := accepted.with(map[string]string{name: value}); next.send(ctx) == nil {
				accepted = next
				break
			}
		}
	}

	// A service may apply its policy only to real requests.
	if err := t.with(accepted.settings).send(ctx); !isRefusal(err) {
		return err
	}

	return t.send(ctx)
}

func (t newTopic) with(further map[string]string) newTopic {
	t.settings = maps.Clone(t.settings)
	maps.Copy(t.settings, further)
	return t
}

func isRefusal(err error) bool {
	return errors.Is(err, kerr.InvalidReplicationFactor) || errors.Is(err, kerr.PolicyViolation) || errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.InvalidRequest)
}

func (t newTopic) send(ctx context.Context) error {
	configs := map[string]*string{}
	for name, value := range t.settings {
		configs[name] = &value
	}

	request := kadm.NewClient(t.client).CreateTopics
	if t.isDryRun {
		request = kadm.NewClient(t.client).ValidateCreateTopics
	}

	answers, err := request(ctx, t.partitions, int16(t.replicas), configs, t.Name) // #nosec G115 -- see measure
	switch answer := answers[t.Name]; {
	case err != nil, errors.Is(answer.Err, kerr.TopicAlreadyExists):
		return err
	case answer.Err != nil:
		return fmt.Errorf("%w The broker says: %s", answer.Err, cmp.Or(answer.ErrMessage, "nothing more"))
	}

	return nil
}

func (t newTopic) command(cluster *survey) string {
	command := fmt.Sprintf("kafka-topics.sh%s --create --topic %s --partitions %d", cluster.bootstrapFlag(), t.Name, t.partitions)
	if t.replicas > 0 {
		command += fmt.Sprint(" --replication-factor ", t.replicas)
	}

	for _, name := range slices.Sorted(maps.Keys(t.settings)) {
		command += " --config " + name + "=" + t.settings[name]
	}

	return command
}
