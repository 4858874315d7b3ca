package kafka

import (
	"regexp/syntax"
	"slices"
	"strings"

	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/mirrorloop"
	"github.com/mqbridge/mqb/route"
)

var _ mirrorloop.Input = (*Config)(nil)

// ReturnedTopic implements mirrorloop.Input. It tries the names of both routes, and examples of their patterns. Only the marks
// in mirrorsTopic can tell that two different addresses lead to one cluster.
func (*Config) ReturnedTopic(spec, other *route.Spec) string {
	forth, isMirror := topicMapOf(spec)
	back, isOtherMirror := topicMapOf(other)
	if !isMirror || !isOtherMirror || !forth.output.sharesBrokerWith(back.input) || !back.output.sharesBrokerWith(forth.input) {
		return ""
	}

	candidates := forth.topics.examples()
	for _, topic := range back.topics.examples() {
		candidates = append(candidates, back.targetOf(topic))
	}

	for _, topic := range candidates {
		if isLegalTopic([]byte(topic)) && back.targetOf(forth.targetOf(topic)) == topic {
			return topic
		}
	}

	return ""
}

// topicMap is a route from Kafka to Kafka that chooses each target by the source's topic alone.
type topicMap struct {
	input, output *Config
	topics        topicSelection
}

func topicMapOf(spec *route.Spec) (m topicMap, ok bool) {
	m.input, _ = spec.Input.Config.(*Config)
	m.output, _ = spec.Output.Config.(*Config)
	if m.input == nil || m.output == nil {
		return m, false
	}

	m.topics, _ = parseSelection(m.input.Topic) // validation reports the error
	return m, m.output.dependsOnlyOnTopic()
}

// targetOf returns "" for a topic that the route doesn't read.
func (m topicMap) targetOf(topic string) string {
	if topic == "" || !m.topics.has(topic) {
		return ""
	}

	return templateToken.ReplaceAllLiteralString(m.output.Topic, topic)
}

func (c *Config) sharesBrokerWith(input *Config) bool {
	written, _ := dial.Config{URL: strings.ToLower(c.URL)}.Brokers() // validation reports the error
	read, _ := dial.Config{URL: strings.ToLower(input.URL)}.Brokers()
	return slices.ContainsFunc(written, func(broker string) bool { return slices.Contains(read, broker) })
}

// examples returns the names of a selection, and some that its patterns are likely to match.
func (t topicSelection) examples() []string {
	names := slices.Clone(t.names)
	for _, pattern := range t.patterns {
		if parsed, err := syntax.Parse(pattern.String(), syntax.Perl); err == nil {
			names = append(names, examplesOf(parsed.Simplify())...)
		}
	}

	return names
}

// maxExamples bounds the examples of a pattern, which multiply with each choice in it.
const maxExamples = 256

func examplesOf(pattern *syntax.Regexp) (texts []string) {
	switch pattern.Op {
	case syntax.OpLiteral:
		return []string{string(pattern.Rune)}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{"x"}
	case syntax.OpCharClass:
		for _, c := range "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ._-" {
			for bounds := range slices.Chunk(pattern.Rune, 2) {
				if bounds[0] <= c && c <= bounds[1] {
					return []string{string(c)}
				}
			}
		}

		return nil
	case syntax.OpAlternate, syntax.OpCapture, syntax.OpPlus, syntax.OpStar, syntax.OpQuest:
		for _, choice := range pattern.Sub {
			texts = append(texts, examplesOf(choice)...)
		}

		if pattern.Op == syntax.OpStar || pattern.Op == syntax.OpQuest {
			texts = append(texts, "")
		}

		return texts
	}

	// A sequence, or an anchor, which has no parts.
	texts = []string{""}
	for _, part := range pattern.Sub {
		var longer []string
		for _, end := range examplesOf(part) {
			for _, text := range texts[:min(len(texts), maxExamples-len(longer))] {
				longer = append(longer, text+end)
			}
		}

		texts = longer
	}

	return texts
}
