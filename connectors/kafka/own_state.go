package kafka

import (
	"regexp"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

var templateToken = regexp.MustCompile(`\$\{[^}]*\}`)

// topicPattern returns the topic of an output, with * for each token of a template.
func (c *Config) topicPattern() string { return templateToken.ReplaceAllString(c.Topic, "*") }

// marksState is the topic with the marks of a dlq.
func (c *Config) marksState() connectors.OwnState {
	return connectors.OwnState{Name: c.Topic + marksSuffix, Guards: c.Topic}
}

// ownState implements connectors.Type.OwnState.
func ownState(config any, site connectors.Site) (servers []connectors.StateServer) {
	c := config.(*Config)
	if site.Leg == "" {
		return nil
	}

	settings, _ := c.settings(route.Output)
	settings.dial.Access = site.Spec.Access
	if c.Transactions {
		servers = append(servers, settings.dial.StateServer(connectors.OwnState{Name: ckpt.Topic, Guards: c.topicPattern()}))
	}

	if site.Leg == connectors.LegDeadLetters {
		servers = append(servers, settings.dial.StateServer(c.marksState()))
	}

	return servers
}
