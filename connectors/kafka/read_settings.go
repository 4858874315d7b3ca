package kafka

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// readConfig returns all settings of a topic. All callers share one request.
func (e *endpoint) readConfig(ctx context.Context, topic string) (kafkatopic.Settings, error) {
	all, err := e.readConfigs(ctx, []string{topic})
	config, topicErr := all.of(topic)
	if err = cmp.Or(err, topicErr); err != nil {
		return nil, e.wrapTopicError(topic, "read the configuration", err)
	}

	return config, nil
}

func (e *endpoint) readConfigs(ctx context.Context, topics []string) (configResults, error) {
	return e.configs.Do(ctx, struct{}{}, topics, e.askConfigs)
}

type configResults map[string]kmsg.DescribeConfigsResponseResource

func (r configResults) of(topic string) (kafkatopic.Settings, error) {
	found, ok := r[topic]
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil || !ok {
		return nil, cmp.Or(err, errNotAnswered)
	}

	config := make(kafkatopic.Settings, len(found.Configs))
	for _, setting := range found.Configs {
		if setting.Value != nil {
			config[setting.Name] = *setting.Value
		}
	}

	return config, nil
}

// askConfigs doesn't use kadm, where one forbidden topic fails all others.
func (e *endpoint) askConfigs(ctx context.Context, lists [][]string) (configResults, error) {
	client, err := e.sharedClient()
	if err != nil {
		return nil, err
	}

	ctx, cancel := e.withQueryTimeout(ctx)
	defer cancel()

	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range distinct(lists) {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}

	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	results := configResults{}
	for _, topic := range response.Resources {
		results[topic.ResourceName] = topic
	}

	return results, nil
}

// isDenied reports whether the brokers have refused a request, and would do so again.
func isDenied(err error) bool {
	code, ok := errors.AsType[*kerr.Error](err)
	return ok && !code.Retriable
}
