package route

import (
	"cmp"
	"slices"
)

// An endpoint lists its middlewares under one of two keys. A record passes steps from first to last, and
// middlewares from last to first, on both sides. Only the text of a route knows the difference:
// Endpoint.Middlewares and all stored hashes have the order of middlewares.
const (
	stepsKey       = "steps"
	middlewaresKey = "middlewares"
)

func isListKey(key string) bool { return key == stepsKey || key == middlewaresKey }

// findList returns the steps or the middlewares of an endpoint, or nil.
func (n *node) findList() *entry {
	return cmp.Or(n.findEntry(stepsKey), n.findEntry(middlewaresKey))
}

// refuseSecondList reports an endpoint with both keys, and removes the later one.
func (d *decoder) refuseSecondList(endpoint *node, path string) {
	if endpoint.findEntry(stepsKey) == nil || endpoint.findEntry(middlewaresKey) == nil {
		return
	}

	lists := slices.DeleteFunc(slices.Clone(endpoint.entries), func(e entry) bool { return !isListKey(e.key) })
	first, second := lists[0], endpoint.takeEntry(lists[1].key)
	d.failAt(second.line, second.col, joinPath(path, second.key), "cannot be used together with "+first.key,
		"keep one list: steps run from first to last, middlewares from last to first")
}

// decodeSteps decodes the result of findList.
func (d *decoder) decodeSteps(list *entry, side Side, path string) []Middleware {
	middlewares := d.decodeMiddlewares(list.value, side, joinPath(path, list.key))
	if list.key == stepsKey {
		slices.Reverse(middlewares)
	}

	list.value.isStepList = true
	return middlewares
}

// mergeLists moves the list of a publisher into that of the reference to it, if both have one. A record
// passes those of the publisher first on an input, and last on an output.
func (d *decoder) mergeLists(reference, publisher *node, side Side, path string) {
	d.refuseSecondList(reference, path)
	d.refuseSecondList(publisher, path)

	outer, inner := reference.findList(), publisher.findList()
	if outer == nil || inner == nil {
		return
	}

	for _, list := range []*node{outer.value, inner.value} {
		list.parseStructured()
		list.numberedToList()
	}

	if outer.value.kind == nullNode {
		reference.takeEntry(outer.key)
		return
	}

	inner = publisher.takeEntry(inner.key)
	if inner.key == stepsKey && inner.value.kind != sequenceNode {
		d.decodeSteps(inner, side, path) // reports it
	}

	items := inner.listedAs(outer.key).value.items
	if (side == Input) == (outer.key == stepsKey) {
		outer.value.items = slices.Concat(items, outer.value.items)
	} else {
		outer.value.items = slices.Concat(outer.value.items, items)
	}
}

// checkSharedSettings refuses two middlewares that give the route different settings.
func (d *decoder) checkSharedSettings(spec *Spec, output *entry) {
	all := slices.Concat(spec.Input.Middlewares, spec.Output.nestedMiddlewares())
	for i, m := range all {
		sharer, ok := m.Config.(SettingSharer)
		if !ok {
			continue
		}

		if at := slices.IndexFunc(all[:i], func(other Middleware) bool { return sharer.Contradicts(other.Config) }); at >= 0 {
			d.failAt(output.line, output.col, m.Type, "has different settings at "+all[at].Where+" and at "+m.Where, "they apply to the whole route, so set them once")
		}
	}
}

// listedAs returns a list with the same meaning under one of the two keys.
func (e entry) listedAs(key string) entry {
	if e.key != key {
		list := *e.value
		list.items = slices.Clone(list.items)
		slices.Reverse(list.items)
		e.key, e.value = key, &list
	}

	return e
}

// asMiddlewares returns a copy of a decoded node in which all steps are written as middlewares. Hashes
// use it, so that a route keeps its positions and names when it changes from one key to the other.
func (n *node) asMiddlewares() *node {
	if n == nil {
		return nil
	}

	out := *n
	out.entries, out.items = slices.Clone(n.entries), slices.Clone(n.items)
	for i, item := range out.items {
		out.items[i] = item.asMiddlewares()
	}

	for i, e := range out.entries {
		if e.value = e.value.asMiddlewares(); e.value.isStepList {
			e = e.listedAs(middlewaresKey)
		}

		out.entries[i] = e
	}

	return &out
}
