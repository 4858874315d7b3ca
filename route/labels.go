package route

import (
	"cmp"
	"slices"
	"strings"
)

const maxLabelRunes = 80

// labelKeys are the keys that tell most about an endpoint or a middleware, best first.
var labelKeys = []string{
	"expression", "topic", "topics", "table", "tables", "collection", "queue", "subject", "stream", "index", "fields", "names", "key",
	"metadata_key", "url", "queue_url", "address", "path",
}

// Title returns what people call the system of the endpoint, such as "PostgreSQL" for sqlx.
func (e *Endpoint) Title() string {
	if config, ok := e.Config.(SystemTitler); ok {
		return cmp.Or(config.SystemTitle(), e.title, e.Type)
	}

	return cmp.Or(e.title, e.Type)
}

// OutputTitle lists the systems that the route writes to.
func (s *Spec) OutputTitle() string {
	var titles []string
	for _, leg := range s.Outputs() {
		if title := leg.Endpoint.Title(); !slices.Contains(titles, title) {
			titles = append(titles, title)
		}
	}

	return strings.Join(titles, ", ")
}

// Label returns a short text without secrets that tells the endpoint from others of its type, such as its
// topic or table. It may be "".
func (e *Endpoint) Label() string {
	if e.source == nil {
		return ""
	}

	own := e.source.findEntry(e.Type)
	if own == nil {
		return ""
	}

	label, _ := own.value.labelByKey()
	return shortenLabel(label)
}

// Label is like Endpoint.Label. Without a key that stands out, it lists the keys, which often name fields.
func (m Middleware) Label() string {
	if m.source == nil {
		return ""
	}

	label, ok := m.source.labelByKey()
	if !ok {
		label = m.source.label(m.Type)
	}

	return shortenLabel(label)
}

// Label returns the condition of the branch without secrets, or else its name. It may be "".
func (b Branch) Label() string {
	if b.Condition == "" {
		return shortenLabel(b.Endpoint.Name)
	}

	return shortenLabel(maskLiterals(MaskURL(b.Condition), literalQuotes["expression"]))
}

func (n *node) labelByKey() (label string, ok bool) {
	for _, key := range labelKeys {
		if e := n.findEntry(key); e != nil && !n.secret && !e.value.secret {
			return e.value.label(key), true
		}
	}

	return "", false
}

// label returns the value of a key, masked like Spec.Masked. Of a mapping, it returns only the keys.
func (n *node) label(key string) string {
	var parts []string
	switch {
	case n.secret, n.kind == nullNode:
	case n.kind == scalarNode:
		return maskLiterals(MaskURL(n.text), literalQuotes[key])
	default:
		for _, item := range n.items {
			parts = append(parts, item.label(key))
		}

		for _, e := range n.entries {
			parts = append(parts, e.key)
		}
	}

	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", ")
}

// shortenLabel makes one line. It cuts the middle, because the end of a path or a URL tells most.
func shortenLabel(label string) string {
	runes := []rune(strings.Join(strings.Fields(label), " "))
	if len(runes) <= maxLabelRunes {
		return string(runes)
	}

	return string(runes[:maxLabelRunes/2-1]) + "…" + string(runes[len(runes)-maxLabelRunes/2:])
}
