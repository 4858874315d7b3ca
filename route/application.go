package route

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// mq-bridge's application keeps named endpoints beside the routes: publishers, which
// routes use with ref, and consumers, each of which is a route in another form.

// readApplication takes publishers and consumers out of a file. Consumers become routes.
func (d *decoder) readApplication(root *node) {
	if root.kind != mappingNode {
		return
	}

	d.publishers = map[string]*node{}
	if e := root.takeEntry("publishers"); e != nil {
		d.checkVariables(e.value)
		for _, named := range d.namedEntries(e) {
			d.publishers[named.key] = named.value
			if endpoint := named.value.findEntry("endpoint"); endpoint != nil {
				d.publishers[named.key] = endpoint.value
			}
		}
	}

	consumers := root.takeEntry("consumers")
	if consumers == nil {
		return
	}

	routes := root
	if e := root.findEntry("routes"); e != nil && e.value.kind != nullNode {
		routes = e.value
	} else if looksLikeRoute(root) {
		d.failAt(consumers.line, consumers.col, "consumers", "cannot be beside a route without a name", "routes: {name: {input: …, output: …}}")
		return
	}

	for _, e := range d.namedEntries(consumers) {
		if e.value.kind == mappingNode {
			d.convertConsumer(&e)
		}

		if routes.findEntry(e.key) != nil {
			d.failAt(e.line, e.col, "consumers", fmt.Sprintf("there is already a route %q", e.key), "choose another name")
			continue
		}

		routes.entries = append(routes.entries, e)
	}
}

// namedEntries reads a mapping by name, or a list of mappings with a name.
func (d *decoder) namedEntries(list *entry) []entry {
	var out []entry
	switch list.value.kind {
	case mappingNode:
		return list.value.entries
	case sequenceNode:
		for _, item := range list.value.items {
			name := cmp.Or(item.takeEntry("name"), item.findEntry("id"))
			if name == nil || name.value.kind != scalarNode {
				d.fail(item, list.key, "needs a name", "- name: orders")
				continue
			}

			out = append(out, entry{key: name.value.text, line: item.line, col: item.col, value: item})
		}
	case scalarNode:
		d.fail(list.value, list.key, "must be a list, not a single value", "")
	}

	return out
}

// convertConsumer changes the keys of a consumer to those of a route.
func (d *decoder) convertConsumer(consumer *entry) {
	n := consumer.value
	for _, key := range []string{"id", "message_capture"} { // they belong to the user interface
		n.takeEntry(key)
	}

	for from, to := range map[string]string{"endpoint": "input", "comment": "description"} {
		if e := n.findEntry(from); e != nil {
			e.key = to
		}
	}

	response, output := n.takeEntry("response"), n.takeEntry("output")
	if output == nil {
		output = &entry{key: "output", line: consumer.line, col: consumer.col, value: &node{line: consumer.line, col: consumer.col}}
	}

	mode := ""
	if e := output.value.findEntry("mode"); e != nil {
		mode = e.value.text
	}

	if e := output.value.findEntry("response"); e != nil && e.value.kind != nullNode {
		response = e
	}

	switch {
	case mode == "publisher":
		output.value = makeMapping(output, "ref", output.value.findEntry("publisher"))
	case mode == "response", mode == "" && response != nil && response.value.kind == mappingNode:
		output.value = makeResponse(output, response)
	case mode == "none":
		output.value = &node{line: output.line, col: output.col}
	case mode != "":
		d.fail(output.value, "output.mode", fmt.Sprintf("%q is not one of none, publisher, response", mode), didYouMean(mode, []string{"none", "publisher", "response"}))
	}

	n.entries = append(n.entries, *output)
}

// makeMapping returns a mapping at the place of an entry. Its key gets the value of
// another entry, which may be missing.
func makeMapping(at *entry, key string, from *entry) *node {
	value := &node{line: at.line, col: at.col}
	if from != nil {
		value = from.value
	}

	return &node{kind: mappingNode, line: at.line, col: at.col, entries: []entry{{key: key, line: at.line, col: at.col, value: value}}}
}

// makeResponse returns a static output that answers each caller with the payload and the
// headers of a consumer's response.
func makeResponse(at, response *entry) *node {
	body := makeMapping(at, "raw", &entry{value: &node{kind: scalarNode, text: "true", line: at.line, col: at.col}})
	for from, to := range map[string]string{"payload": "body", "headers": "metadata"} {
		if response == nil {
			break
		}

		if e := response.value.findEntry(from); e != nil {
			body.entries = append(body.entries, entry{key: to, line: e.line, col: e.col, value: e.value})
		}
	}

	return makeMapping(at, responseShorthand, &entry{value: body})
}

// resolveReference replaces {ref: name} by the publisher of this name. The middlewares of
// the reference are outside of the publisher's own.
func (d *decoder) resolveReference(n *node, side Side, path string) bool {
	ref := n.findEntry("ref")
	name := ref.value.text
	publisher, known := d.publishers[name]
	switch {
	case ref.value.kind != scalarNode:
		d.fail(ref.value, joinPath(path, "ref"), "must be the name of a publisher", "")
		return false
	case !known:
		hint := cmp.Or(didYouMean(name, slices.Sorted(maps.Keys(d.publishers))), "publishers: {"+name+": {kafka: …}}")
		d.fail(ref.value, joinPath(path, "ref"), fmt.Sprintf("no publisher is named %q", name), hint)
		return false
	case slices.Contains(d.references, name):
		d.fail(ref.value, joinPath(path, "ref"), fmt.Sprintf("publisher %q contains itself", name), "")
		return false
	}

	copied := d.copyNode(publisher)
	if d.copiedNodes > maxNodes {
		d.fail(ref.value, joinPath(path, "ref"), fmt.Sprintf("more than %d values, references expanded", maxNodes), "")
		return false
	}

	if copied.kind != mappingNode {
		*copied = node{kind: mappingNode, line: copied.line, col: copied.col, entries: []entry{{key: copied.text, line: copied.line, col: copied.col, value: &node{}}}}
	}

	d.mergeLists(n, copied, side, path)
	n.takeEntry("ref")
	n.entries = append(n.entries, copied.entries...)
	d.references = append(d.references, name)
	return true
}

func (d *decoder) copyNode(n *node) *node {
	d.copiedNodes++
	out := *n
	if d.copiedNodes > maxNodes {
		return &out
	}

	out.entries, out.items = slices.Clone(n.entries), slices.Clone(n.items)
	for i := range out.entries {
		out.entries[i].value = d.copyNode(out.entries[i].value)
	}

	for i := range out.items {
		out.items[i] = d.copyNode(out.items[i])
	}

	return &out
}
