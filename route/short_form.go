package route

import "reflect"

// shortField returns the field that may stand for its whole config.
func shortField(config reflect.Type) (f field, ok bool) {
	if config.Kind() != reflect.Struct {
		return f, false
	}

	if fields := fieldsOf(config); len(fields) > 0 {
		f = fields[0]
	}

	return f, f.short
}

// isFreeMapping reports whether the user chooses all keys of a config, as in {old: new}.
func isFreeMapping(config reflect.Type) bool {
	f, ok := shortField(config)
	return ok && f.typ == orderedType
}

// isShortForm reports whether n is the value of the config's short field: a list, or a free mapping.
func isShortForm(n *node, config reflect.Type) bool {
	_, ok := shortField(config)
	return ok && n.kind == sequenceNode || isFreeMapping(config)
}

// decodeShort decodes a config for which isShortForm is true.
func (d *decoder) decodeShort(n *node, config reflect.Value, path string) {
	for _, e := range n.entries {
		e.value.parseStructured()
	}

	f, _ := shortField(config.Type())
	before, value := len(d.errs), config.FieldByIndex(f.index)
	if d.decodeValue(n, value, path, f.name); len(d.errs) == before {
		d.checkField(n, value, f, path)
	}

	if f.public {
		n.unmask()
	}
}

// unmask shows the values in n that were taken for secrets because of the name before them.
func (n *node) unmask() {
	for _, e := range n.entries {
		e.value.secret = e.value.isFilled
	}

	for _, item := range n.items {
		item.secret = item.isFilled
	}
}

// expandScalar returns the list or the mapping that a single value stands for.
func expandScalar(n *node, full reflect.Type) *node {
	if !isStructPointer(full) {
		return &node{kind: sequenceNode, items: []*node{n}, line: n.line, col: n.col}
	}

	first := entry{key: fieldsOf(full.Elem())[0].name, line: n.line, col: n.col, value: n}
	return &node{kind: mappingNode, entries: []entry{first}, line: n.line, col: n.col}
}

func isStructPointer(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct
}
