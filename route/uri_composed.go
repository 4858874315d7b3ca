package route

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// composedURI reads a URI whose parameters are the URIs of other outputs:
//
//	fanout:?to=a.csv&to=kafka://broker/orders&mirror=audit.jsonl
//	request:?to=http://host/score&forward_to=scores.jsonl
//	switch:?when=amount > 100&to=large.csv&default=small.csv
//	switch:?metadata_key=kind&case.order=orders.csv&case.refund=refunds.csv
//
// An inner URI needs %26 for & and %7C for |.
func (p *uriParser) composedURI(name, query string, line int) (entry, bool) {
	config := &node{kind: mappingNode, line: line}
	if name == "fanout" {
		config.kind = sequenceNode
	}

	before := p.failures
	if name == "fanout" {
		// Of several answers, a caller gets the first one. So mirrors are last.
		parameters := strings.Split(query, "&")
		isMirror := func(parameter string) bool { return strings.HasPrefix(parameter, "mirror=") }
		mirrors := slices.DeleteFunc(slices.Clone(parameters), func(p string) bool { return !isMirror(p) })
		query = strings.Join(append(slices.DeleteFunc(parameters, isMirror), mirrors...), "&")
	}

	for key, value := range queryParameters(query) {
		if problem := p.setBranch(name, config, key, value, line); problem != "" {
			p.fail(line, name, problem, composedHints[name])
		}
	}

	if name == "request" && config.findEntry("forward_to") == nil {
		config.entries = append(config.entries, entry{key: "forward_to", line: line, value: &node{line: line}})
	}

	return entry{key: name, line: line, value: config}, p.failures == before
}

var composedHints = map[string]string{
	"fanout":  "fanout:?to=URI&to=URI&mirror=URI",
	"request": "request:?to=URI&forward_to=URI",
	"switch":  "switch:?when=EXPRESSION&to=URI&default=URI, or switch:?metadata_key=KEY&case.VALUE=URI&default=URI",
}

// setBranch reads one parameter of a composed URI. It returns what is wrong with it.
func (p *uriParser) setBranch(name string, config *node, key, value string, line int) (problem string) {
	set := func(to *node, key string, value *node) string {
		if to.findEntry(key) != nil {
			return fmt.Sprintf("%s appears twice", key)
		}

		to.entries = append(to.entries, entry{key: key, line: line, value: value})
		return ""
	}

	output := func() *node {
		if plain, err := url.PathUnescape(value); err == nil {
			value = plain
		}

		return p.parseURI(value, Output, line)
	}

	word, isCase := strings.CutPrefix(key, "case.")
	switch name + " " + key {
	case "fanout to":
		config.items = append(config.items, output())
		return ""
	case "fanout mirror":
		config.items = append(config.items, makeMirror(output(), line))
		return ""
	case "request to", "request forward_to", "switch default":
		return set(config, key, output())
	case "switch metadata_key":
		return set(config, key, textNode(p.uriValue(value, line), line))
	case "switch when":
		list := config.child("when", sequenceNode, line)
		list.items = append(list.items, mappingOf("if", textNode(p.uriValue(value, line), line)))
		return ""
	case "switch to":
		list := config.findEntry("when")
		if list == nil || list.value.items[len(list.value.items)-1].findEntry("to") != nil {
			return "to needs a when before it"
		}

		return set(list.value.items[len(list.value.items)-1], "to", output())
	}

	if name != "switch" || !isCase {
		return fmt.Sprintf("unknown key %q", key)
	}

	return set(config.child("cases", mappingNode, line), p.uriValue(word, line), output())
}

// makeMirror gives an output a dlq that discards, because a mirror must not stop the others
// with a record that it refuses.
func makeMirror(output *node, line int) *node {
	list := output.child(stepsKey, sequenceNode, line)
	list.items = slices.Insert(list.items, 0, mappingOf(dlqShorthand, mappingOf("endpoint", &node{line: line})))
	return output
}
