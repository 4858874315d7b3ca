package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// defaultMaxDestinations is the default of max_destinations.
const defaultMaxDestinations = 1000

// topicRule has no separator, since dots mean nothing to Kafka.
var topicRule = destination.Rule{Check: func(name []byte) error {
	switch {
	case !isLegalTopic(name):
		return errors.New("is not a valid topic name (" + legalTopics + ")")
	case isInternalTopic(name):
		return errors.New("is the name of an internal topic (it must not begin with two underscores or dots, or end with " + marksSuffix + ")")
	}

	return nil
}}

const legalTopics = "use 1 to 249 letters, digits, dots, underscores and hyphens"

func isLegalTopic(name []byte) bool {
	for _, c := range name {
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-') {
			return false
		}
	}

	return len(name) > 0 && len(name) <= 249 && string(name) != "." && string(name) != ".."
}

// isInternalTopic reports whether a name is like those of mqb's and Kafka's own topics.
func isInternalTopic(name []byte) bool {
	return hasInternalPrefix(name) || bytes.HasSuffix(name, []byte(marksSuffix))
}

// hasInternalPrefix takes dots for underscores, as Kafka does when it compares a new name with the others.
func hasInternalPrefix(name []byte) bool { return len(name)-len(bytes.TrimLeft(name, "._")) >= 2 }

// templates are the settings of an output that may differ by message.
type templates struct {
	// topic and key are nil unless topic and partition_key have tokens.
	topic, key  *destination.Template
	partitionBy *destination.Template
	headers     *destination.Headers
}

func (c *Config) compileTemplates() (t templates, errs []error) {
	compile := func(setting, text string, rule destination.Rule) *destination.Template {
		template, err := destination.Compile(setting, text, rule)
		if errs = append(errs, err); err != nil || template.IsFixed() {
			return nil
		}

		return template
	}

	t.topic = compile("topic", c.Topic, topicRule)
	t.key = compile("partition_key", c.PartitionKey, destination.Rule{MayBeEmpty: true})

	var err error
	t.partitionBy, err = c.compilePartitionBy()
	errs = append(errs, err)

	t.headers, err = destination.CompileHeaders(c.Headers)
	return t, withoutNil(append(errs, err))
}

func withoutNil(errs []error) []error {
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// validateDestination checks the settings that take templates, and those that don't.
func (c *Config) validateDestination(side route.Side) (errs []error) {
	var compiled templates
	if side == route.Output {
		if compiled, errs = c.compileTemplates(); len(errs) > 0 {
			return errs
		}
	}

	errs = withoutNil([]error{destination.RefuseTemplate("group_id", c.GroupID), destination.RefuseTemplate("client_id", c.ClientID)})
	refuse := route.NewTextRefuser(&errs)
	switch {
	case c.Topic == "":
		refuse(true, "topic: missing")
	case side == route.Input:
		_, err := parseSelection(c.Topic)
		errs = withoutNil(append(errs, err))
	case compiled.topic != nil:
		refuse(!isLegalTopic([]byte(compiled.topic.Fixed()+"x")), fmt.Sprintf("topic: %q never gives a valid topic name (%s)", c.Topic, legalTopics))
		refuse(hasInternalPrefix([]byte(c.Topic)), fmt.Sprintf("topic: %q gives names of internal topics (don't begin with two underscores)", c.Topic))
	default:
		refuse(!isLegalTopic([]byte(c.Topic)), fmt.Sprintf("topic: %q is not a valid topic name (%s; only inputs take several topics)", c.Topic, legalTopics))
		refuse(side == route.Output && c.Topic == c.positionsTopic(), "topic: "+c.Topic+" has the positions of routes (choose another topic)")
	}

	hasLimit := c.MaxDestinations != 0 && c.MaxDestinations != defaultMaxDestinations
	refuse(hasLimit && compiled.topic == nil, "max_destinations: needs an output whose topic is a template (remove the key)")
	refuse(c.LikeSource != nil && side == route.Input, "like_source: only outputs take it (remove the key)")
	refuse(c.FollowSettings && side == route.Input, "follow_settings: only outputs take it (remove the key)")
	refuse(len(c.Headers.Map()) > 0 && side == route.Input, "headers: only outputs take them (remove the key)")
	return errs
}

// badRecord returns the error of a message that no retry helps.
func badRecord(err error, hint string) error {
	return &connectors.Error{Class: connectors.ClassData, Err: err, Hint: hint}
}

// recordTopic returns the topic of a message. checkTopics finds out whether it can be written.
func (w *writer) recordTopic(b *message.Batch, m int) (_ string, err error) {
	name, isNew := w.sink.config.Topic, false
	if w.topics != nil {
		name, isNew, err = w.topics.Of(b, m)
	}

	if isNew {
		w.newTopics = append(w.newTopics, name)
	}

	if err == nil && w.sink.mirror.isRestore {
		w.noteStoredShape(b, m, name)
	}

	return name, err
}

// forgetTopics makes the writer look up the topics of its template again.
func (w *writer) forgetTopics() {
	if w.sink.topic != nil {
		w.topics = w.sink.topic.NewNames(w.identity, w.sink.limit)
	}
}

// checkTopics looks up or creates the topics that makeRecords has met for the first time. It refuses
// the records of those that can't be written, since the client would wait for them.
func (w *writer) checkTopics(ctx context.Context) error {
	names := w.newTopics
	w.newTopics = nil
	var refused map[string]error
	var doubt error
	for _, name := range names {
		err := w.checkTopic(ctx, name)
		if err == nil {
			continue
		}

		if class := connectors.Classify(err); class != connectors.ClassData {
			w.forgetTopics()
			if class == connectors.ClassRetryable {
				return connectors.Connection(err) // the messages are healthy
			}

			return err
		}

		if refused == nil {
			refused = map[string]error{}
		}

		refused[name] = err
		w.topics.Forget(name) // someone may create it
		if errors.As(err, new(*topicRefusal)) {
			doubt = err
		}
	}

	// While no topic has worked, the template or the user's permissions may be wrong.
	if doubt != nil && w.sink.topics.isEmpty() {
		return w.sink.wrapError("produce", batches.Undecided(doubt))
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

	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	if err := w.sink.refuseOwnInput(ctx, name); err != nil {
		return err
	}

	err := w.openTopic(ctx, name)
	if w.sink.topics.has(name) || w.topics == nil {
		return err // it has worked before, so its records wait for it
	}

	code, _ := errors.AsType[*kerr.Error](err)
	switch {
	case code == kerr.UnknownTopicOrPartition && !w.sink.config.createsTopic():
		return refuseTopic(fmt.Errorf("topic %s does not exist", name), "create it, or set create_topic: true")
	case code == kerr.TopicAuthorizationFailed, code == kerr.ClusterAuthorizationFailed:
		return refuseTopic(fmt.Errorf("the user may not use or create topic %s", name), "create it, and give the user this permission")
	case code == kerr.InvalidTopicException, code == kerr.PolicyViolation:
		return refuseTopic(fmt.Errorf("the brokers refuse to create topic %s: %w", name, code), "a name must differ from the others in more than dots and underscores, and follow the cluster's policy")
	}

	return err
}

// topicRefusal is an answer that the brokers might give for any topic.
type topicRefusal struct{ error }

func (e *topicRefusal) Unwrap() error { return e.error }

func refuseTopic(err error, hint string) error { return &topicRefusal{badRecord(err, hint)} }

// refuseOwnInput refuses a topic that the route reads. Its records would circle forever.
func (s *sink) refuseOwnInput(ctx context.Context, name string) error {
	if same, _ := s.targetOf(name); same == name && s.mirror.isExact && s.mirror.input != nil {
		return nil // refuseLoop compares each topic with its copy
	}

	for _, config := range kafkaInputs(destination.InputConfig(s.spec)) {
		if !config.mayRead(name, s.config) {
			continue
		}

		input, err := newSource(config, s.spec)
		if err != nil {
			return err
		}

		isOwn, err := s.sharesClusterWith(ctx, input)
		_ = input.Close()
		if err != nil {
			return err
		}

		if isOwn {
			return badRecord(fmt.Errorf("topic %s is the input of this route", name), "its records would be read again without end")
		}
	}

	return nil
}

// sharesClusterWith reports whether an input reads from the cluster of this output.
func (s *sink) sharesClusterWith(ctx context.Context, input *source) (bool, error) {
	topics, err := input.describeSelected(ctx)
	for name, topic := range topics {
		if topic.err == nil {
			return s.isInCluster(ctx, s.config, name, topic.topicInfo)
		}
	}

	return false, err
}

// mayRead reports whether an input would read a topic of an output in its cluster.
func (c *Config) mayRead(topic string, output *Config) bool {
	selection, _ := parseSelection(c.Topic)
	return slices.Contains(selection.names, topic) || selection.matches(topic) && !output.writes(topic)
}

// kafkaInputs returns the topics that an input reads, also inside of other inputs.
func kafkaInputs(input any) (configs []*Config) {
	switch input := input.(type) {
	case *Config:
		return []*Config{input}
	case route.InputWrapper:
		return kafkaInputs(input.WrappedInput().Config)
	case route.InputLister:
		for _, inner := range input.Inputs() {
			configs = append(configs, kafkaInputs(inner.Config)...)
		}
	}

	return configs
}
