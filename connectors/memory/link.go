package memory

import "github.com/mqbridge/mqb/connectors"

// Link is a topic or a stream, by which routes of a node pass records to another one.
type Link struct {
	registry *registry
	name     string
}

// LinkOf is LinkIn for endpoints without a scope.
func LinkOf(config any) (Link, bool) { return LinkIn(nil, config) }

// LinkIn returns the link that an input with this configuration reads on a node, if it reads one.
func LinkIn(scope *connectors.Scope, config any) (Link, bool) {
	switch c := config.(type) {
	case *Config:
		name, err := c.topicName()
		return Link{nodeTopics.In(scope), name}, err == nil && c.socketPath() == ""
	case *StreamConfig:
		return Link{nodeStreams.In(scope), c.streamName(c.CorrelationID)}, true
	}

	return Link{}, false
}

// AreSettled reports whether the readers of the links have written all records. It counts the
// settled ones first, so that it can't miss a record that moves from one link to another.
func AreSettled(links []Link) bool {
	settled := sumLogs(links, func(l *log) int64 { return l.settled })
	return settled == sumLogs(links, func(l *log) int64 { return l.next })
}

func sumLogs(links []Link, count func(*log) int64) (sum int64) {
	add := func(l *log) {
		l.mu.Lock()
		defer l.mu.Unlock()
		sum += count(l)
	}

	for _, link := range links {
		link.registry.mu.Lock()
		t := link.registry.topics[link.name]
		link.registry.mu.Unlock()
		if t == nil {
			continue
		}

		for _, l := range t.logs {
			add(l)
		}

		for l := range t.subscribers.Range {
			add(l.(*log))
		}
	}

	return sum
}
