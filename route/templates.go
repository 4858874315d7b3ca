package route

import (
	"fmt"
	"reflect"
	"regexp"
)

// recordToken matches the start of a token whose value differs by record, unless it is escaped as $${…}.
var recordToken = regexp.MustCompile(`(^|[^$])\$\{\s*(payload\s*[:|}]|(metadata|message|gen)\s*:)`)

// IsTemplate reports whether a text has a token whose value differs by record, such as ${payload:id}.
func IsTemplate(text string) bool { return recordToken.MatchString(text) }

// refuseTemplates refuses a template in each setting of a valid config that would take it as text. Stored routes
// were accepted without this rule, and must still start.
func (d *decoder) refuseTemplates(n *node, config any, side Side, path string) {
	if !d.isStored {
		d.checkTemplates(n, reflect.TypeOf(config), side, path)
	}
}

// checkTemplates checks a node that was decoded into a value of type t.
func (d *decoder) checkTemplates(n *node, t reflect.Type, side Side, path string) {
	switch kind := t.Kind(); {
	case t == endpointType, t == inputEndpointType: // it has its own check
	case kind == reflect.Pointer:
		d.checkTemplates(n, t.Elem(), side, path)
	case t == orderedType:
		d.checkTexts(n, t, side, path)
	case kind == reflect.Struct:
		d.checkSettings(n, t, side, path)
	case kind == reflect.Map, kind == reflect.Slice, kind == reflect.Array:
		d.checkTexts(n, t.Elem(), side, path)
	default:
		d.checkTexts(n, t, side, path)
	}
}

// checkSettings checks those fields of a struct that take no template.
func (d *decoder) checkSettings(n *node, t reflect.Type, side Side, path string) {
	for i, f := range fieldsOf(t) {
		if f.template != "" && (f.template != string(Output) || side == Output) {
			continue
		}

		if i == 0 && (n.kind == scalarNode || isShortForm(n, t)) {
			d.checkTemplates(n, f.typ, side, path)
			return
		}

		for _, e := range n.entries {
			if e.key == f.name || e.key == f.alias {
				d.checkTemplates(e.value, f.typ, side, joinPath(path, e.key))
			}
		}
	}
}

// checkTexts checks a single value, or the keys and the elements of a collection.
func (d *decoder) checkTexts(n *node, element reflect.Type, side Side, path string) {
	const problem, hint = "takes no template", "use a fixed value"

	switch {
	case !IsTemplate(n.text):
	case n.secret: // a password may have any characters
		d.warnAt(&entry{key: path, line: n.line, col: n.col}, problem+", so its text is used as it is")
	default:
		d.fail(n, path, problem, hint)
	}

	for i, item := range n.items {
		d.checkTemplates(item, element, side, fmt.Sprintf("%s[%d]", path, i))
	}

	for _, e := range n.entries {
		if IsTemplate(e.key) {
			d.failAt(e.line, e.col, path, problem+" in its keys", hint)
		}

		d.checkTemplates(e.value, element, side, joinPath(path, e.key))
	}
}
