package route

import "strings"

// URIConfig is the configuration that a URI gives an endpoint. See EndpointType.CompleteURI.
// Dots in a key lead into mappings: csv.separator.
type URIConfig struct {
	Side Side
	// Strict: the endpoint should refuse records with fields that it would omit.
	Strict bool
	// DeadLetters: the endpoint is a dlq, so it should keep the reason with each record.
	DeadLetters bool

	parser *uriParser
	config *node
}

// Get returns the text of a key. If the URI gives a whole mapping as JSON, all keys in it count as set.
func (c *URIConfig) Get(key string) (value string, isSet bool) {
	n := c.config
	for name := range strings.SplitSeq(key, ".") {
		if n.kind != mappingNode {
			return "", true
		}

		e := n.findEntry(name)
		if e == nil {
			return "", false
		}

		n = e.value
	}

	return n.text, true
}

// SetDefault sets a key, unless it is set.
func (c *URIConfig) SetDefault(key, value string) {
	if _, isSet := c.Get(key); !isSet {
		c.parser.setParameter(c.config, key, value, c.config.line)
	}
}

// completeURI lets the type add the keys that its URI implies.
func (p *uriParser) completeURI(t EndpointType, config *node, side Side) entry {
	if p.createsTables && side == Output && !p.inDeadLetters {
		p.addCreateKeys(t, config)
	}

	if t.CompleteURI != nil {
		t.CompleteURI(&URIConfig{Side: side, Strict: p.strict, DeadLetters: p.inDeadLetters, parser: p, config: config})
	}

	return entry{key: t.Name, line: config.line, value: config}
}
