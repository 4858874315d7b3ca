package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// compileSetting returns the template of a setting, or nil if it is the same for all messages.
func compileSetting(text string) (*route.Template, error) {
	template, err := route.CompileTemplate(text)
	if err != nil || len(template.Tokens()) == 0 {
		return nil, err
	}

	return template, nil
}

const topicRule = "use 1 to 249 letters, digits, dots, underscores and hyphens"

func isLegalTopic(name string) bool {
	return legalTopic.MatchString(name) && name != "." && name != ".."
}

// isInternalTopic reports whether a name is like those of mqb's and Kafka's own topics. Kafka takes dots
// for underscores when it compares a new name with the others.
func isInternalTopic(name string) bool {
	return strings.HasPrefix(strings.ReplaceAll(name, ".", "_"), "__")
}

// validateDestination checks topic and partition_key.
func (c *Config) validateDestination(side route.Side) (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	topic, err := compileSetting(c.Topic)
	switch {
	case c.Topic == "":
		refuse(true, "topic: missing")
	case side == route.Output && err != nil:
		errs = append(errs, fmt.Errorf("topic: %w", err))
	case side == route.Output && topic != nil:
		fixed := string(topic.AppendGenerated(nil, 0))
		refuse(!isLegalTopic(fixed+"x"), fmt.Sprintf("topic: %q never gives a valid topic name (%s)", c.Topic, topicRule))
		refuse(isInternalTopic(c.Topic), fmt.Sprintf("topic: %q gives names of internal topics (don't begin with two underscores)", c.Topic))
	default:
		refuse(!isLegalTopic(c.Topic), fmt.Sprintf("topic: %q is not a valid topic name", c.Topic))
		refuse(side == route.Output && c.Topic == ckpt.Topic, "topic: "+ckpt.Topic+" has the positions of routes (choose another topic)")
	}

	if _, err := compileSetting(c.PartitionKey); err != nil && side == route.Output {
		errs = append(errs, fmt.Errorf("partition_key: %w", err))
	}

	return errs
}

// badRecord returns the error of a message that no retry helps.
func badRecord(err error, hint string) error {
	return &connectors.Error{Class: connectors.ClassData, Err: err, Hint: hint}
}

// render appends the result of a template. A message without one of its values is bad.
func (w *writer) render(dst []byte, setting string, template *route.Template, b *message.Batch, m int) ([]byte, error) {
	dst, ok := template.Append(dst, b, m, route.RenderOptions{Identity: w.identity})
	if ok {
		return dst, nil
	}

	var missing []string
	for _, token := range template.Tokens() {
		if _, ok := token.Value(b, m, w.identity); !ok {
			missing = append(missing, "${"+token.Namespace+":"+token.Selector+"}")
		}
	}

	return dst, badRecord(fmt.Errorf("%s: %s is missing or NULL", setting, strings.Join(missing, " and ")), "")
}

// maxTopics bounds the names of topics that a writer keeps.
const maxTopics = 10_000

// recordTopic returns the topic of a message. checkTopics finds out whether it can be written.
func (w *writer) recordTopic(b *message.Batch, m int) (name string, err error) {
	if w.sink.topic == nil {
		return w.sink.config.Topic, nil
	}

	if w.topicText, err = w.render(w.topicText[:0], "topic", w.sink.topic, b, m); err != nil {
		return "", err
	}

	if name, ok := w.topics[string(w.topicText)]; ok {
		return name, nil
	}

	switch name = string(w.topicText); {
	case !isLegalTopic(name):
		return "", badRecord(fmt.Errorf("%.300q is not a valid topic name", name), topicRule)
	case isInternalTopic(name):
		return "", badRecord(fmt.Errorf("%s is the name of an internal topic", name), "a name must not begin with two underscores or dots")
	}

	if len(w.topics) >= maxTopics {
		clear(w.topics)
	}

	w.topics[name] = name
	w.newTopics = append(w.newTopics, name)
	return name, nil
}

// checkTopics looks up or creates the topics that makeRecords has met for the first time. It refuses
// the records of those that can't be written, since the client would wait for them.
func (w *writer) checkTopics(ctx context.Context) error {
	names := w.newTopics
	w.newTopics = nil
	var refused map[string]error
	for _, name := range names {
		err := w.checkTopic(ctx, name)
		if err == nil {
			continue
		}

		if connectors.Classify(err) != connectors.ClassData {
			clear(w.topics)
			return err
		}

		if refused == nil {
			refused = map[string]error{}
		}

		refused[name] = err
		delete(w.topics, name) // someone may create it
	}

	for k := 0; refused != nil && k < len(w.records); k++ {
		if record := &w.records[k]; refused[record.Topic] != nil {
			w.refuse(record, refused[record.Topic])
		}
	}

	return nil
}

func (w *writer) checkTopic(ctx context.Context, name string) error {
	if err := w.gate(); err != nil {
		return err
	}

	ctx, cancel := w.sink.withQueryTimeout(ctx)
	defer cancel()
	defer context.AfterFunc(w.closing, cancel)()

	if err := w.sink.refuseOwnInput(ctx, name); err != nil {
		return err
	}

	_, err := w.sink.ensureTopic(ctx, name, w.log)
	code, _ := errors.AsType[*kerr.Error](err)
	switch {
	case code == kerr.UnknownTopicOrPartition && !w.sink.config.createsTopic():
		return badRecord(fmt.Errorf("topic %s does not exist", name), "create it, or set create_topic: true")
	case code == kerr.TopicAuthorizationFailed, code == kerr.ClusterAuthorizationFailed:
		return badRecord(fmt.Errorf("the user may not use or create topic %s", name), "create it, and give the user this permission")
	case code == kerr.InvalidTopicException, code == kerr.PolicyViolation:
		return badRecord(fmt.Errorf("the brokers refuse to create topic %s: %w", name, code), "a name must differ from the others in more than dots and underscores, and follow the cluster's policy")
	}

	return err
}

// refuseOwnInput refuses a topic that the route reads. Its records would circle forever. Two URLs
// may lead to one cluster, so it compares the ids of the clusters.
func (s *sink) refuseOwnInput(ctx context.Context, name string) error {
	inputs := kafkaInputs(s.spec.Input.Config)
	for _, config := range slices.DeleteFunc(inputs, func(input *Config) bool { return input.Topic != name }) {
		var input endpoint
		if err := input.init(config, s.spec, route.Input); err != nil {
			return err
		}

		read, err := input.clusterID(ctx)
		_ = input.Close()
		if err != nil {
			return err
		}

		written, err := s.clusterID(ctx)
		if err != nil {
			return err
		}

		if read == written {
			return badRecord(fmt.Errorf("topic %s is the input of this route", name), "its records would be read again without end")
		}
	}

	return nil
}

// kafkaInputs returns the topics that an input reads, also inside of other inputs.
func kafkaInputs(input any) (configs []*Config) {
	switch input := input.(type) {
	case *Config:
		return []*Config{input}
	case route.InputWrapper:
		return kafkaInputs(input.WrappedInput().Config)
	case interface{ Inputs() []route.InputEndpoint }:
		for _, inner := range input.Inputs() {
			configs = append(configs, kafkaInputs(inner.Config)...)
		}
	}

	return configs
}
