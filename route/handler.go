package route

import (
	"cmp"
	"slices"
	"strings"
)

// handlerKey is the key of a route that names its handler.
const handlerKey = "handler"

const handlerDoc = "Go code of your own program that gets each message after the steps of the input."

// handlerNames lists the handlers among the types.
func handlerNames(types Types) []string {
	return slices.DeleteFunc(slices.Clone(types.MiddlewareNames()), func(name string) bool {
		t, _ := types.Middleware(name)
		return !t.IsHandler
	})
}

// decodeHandler adds the handler of a route to its input, as the step that runs last. So a handler needs no second
// path through the engine.
func (d *decoder) decodeHandler(n *node, input *Endpoint) {
	n.parseStructured()

	var named *entry
	switch {
	case n.kind == nullNode:
		return
	case n.kind == scalarNode:
		named = &entry{key: n.text, line: n.line, col: n.col, value: &node{kind: nullNode, line: n.line, col: n.col}}
	case n.kind == mappingNode && len(n.entries) == 1:
		named = &n.entries[0]
	default:
		d.fail(n, handlerKey, "must name one handler", "handler: NAME, or handler: {NAME: {key: value}}")
		return
	}

	path := joinPath(handlerKey, named.key)
	t, ok := d.types.Middleware(named.key)
	if !ok || !t.IsHandler {
		d.failUnknownType(named, path, "unknown handler", suggestHandler(named.key, handlerNames(d.types)))
		return
	}

	input.Middlewares = slices.Insert(input.Middlewares, 0, d.decodeMiddleware(named, t, Input, path))
}

func suggestHandler(name string, known []string) string {
	if len(known) == 0 {
		return "this program has none; build your own mqbd with daemon.Main and mqb.Handler"
	}

	return cmp.Or(didYouMean(name, known), "one of "+strings.Join(known, ", "))
}

// handlerSchema describes the value of the key handler.
func (s schemaMaker) handlerSchema() object {
	return object{"type": []any{"string", "object", "null"}, "minProperties": 1, "maxProperties": 1, "description": handlerDoc}
}
