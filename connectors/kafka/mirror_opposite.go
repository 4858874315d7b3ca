package kafka

import (
	"regexp/syntax"
	"slices"
	"strings"

	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/kafka/mirrorloop"
	"github.com/mqbridge/mqb/route"
)

var (
	_ mirrorloop.Input  = (*Config)(nil)
	_ mirrorloop.Mirror = (*topicMap)(nil)
)

// topicMap is a route from Kafka to Kafka that chooses each target by the source's topic alone.
type topicMap struct {
	readBrokers, writtenBrokers []string
	topics                      topicSelection
	// textAround has the text of the output's topic around its tokens.
	textAround []string
	// sources has examples of the topics that it reads, and targets has their copies.
	sources, targets []string
}

// DescribeMirror implements mirrorloop.Input.
func (c *Config) DescribeMirror(spec *route.Spec) any {
	output, isKafka := spec.Output.Config.(*Config)
	if !isKafka || !output.dependsOnlyOnTopic() {
		return nil
	}

	// Validation reports the errors.
	m := &topicMap{textAround: templateToken.Split(output.Topic, -1)}
	m.readBrokers, _ = dial.Config{URL: strings.ToLower(c.URL)}.Brokers()
	m.writtenBrokers, _ = dial.Config{URL: strings.ToLower(output.URL)}.Brokers()
	m.topics, _ = parseSelection(c.Topic)
	for _, topic := range m.topics.examples() {
		if target := m.targetOf(topic); target != "" {
			m.sources, m.targets = append(m.sources, topic), append(m.targets, target)
		}
	}

	return m
}

// ReturnedTopic implements mirrorloop.Mirror. It tries the names of both routes, and examples of their patterns. Only the marks
// in mirrorsTopic can tell that two different addresses lead to one cluster.
func (m *topicMap) ReturnedTopic(other mirrorloop.Mirror) string {
	back, isKafka := other.(*topicMap)
	if !isKafka || !m.writesTo(back) || !back.writesTo(m) {
		return ""
	}

	for i, topic := range m.sources {
		if back.targetOf(m.targets[i]) == topic && isLegalTopic([]byte(topic)) {
			return topic
		}
	}

	for _, topic := range back.targets {
		if back.targetOf(m.targetOf(topic)) == topic && isLegalTopic([]byte(topic)) {
			return topic
		}
	}

	return ""
}

// targetOf returns "" for a topic that the route doesn't read.
func (m *topicMap) targetOf(topic string) string {
	if topic == "" || !m.topics.has(topic) {
		return ""
	}

	return strings.Join(m.textAround, topic)
}

func (m *topicMap) writesTo(reader *topicMap) bool {
	return slices.ContainsFunc(m.writtenBrokers, func(broker string) bool { return slices.Contains(reader.readBrokers, broker) })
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
