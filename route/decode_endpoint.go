package route

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// decodeEndpoint decodes one side of a route: a mapping with one endpoint and optional
// middlewares, or only a name.
func (d *decoder) decodeEndpoint(n *node, side Side, path string) Endpoint {
	n.parseStructured()
	if n.findEntry("ref") != nil {
		if !d.resolveReference(n, side, path) {
			return Endpoint{}
		}

		defer func() { d.references = d.references[:len(d.references)-1] }()
		return d.decodeEndpoint(n, side, path)
	}

	switch n.kind {
	case nullNode:
		if side == Input {
			d.fail(n, path, "is required", "")
			return Endpoint{}
		}

		return d.endpointConfig(&entry{key: "null", line: n.line, col: n.col, value: n}, side, path)
	case scalarNode:
		return d.endpointConfig(&entry{key: n.text, line: n.line, col: n.col, value: &node{kind: nullNode, line: n.line, col: n.col}}, side, path)
	case sequenceNode:
		d.fail(n, path, "must be an endpoint, not a list", "")
		return Endpoint{}
	}

	if len(n.entries) == 0 && side == Output {
		if path == "output" {
			d.warnings = append(d.warnings, fmt.Sprintf("%s: route %s: %s is empty: records are read and discarded", d.locationOf(&entry{line: n.line, col: n.col}), d.route, path))
		}

		n.kind, n.text = nullNode, "null"
		return d.decodeEndpoint(n, side, path)
	}

	d.refuseSecondList(n, path)
	middlewares := n.findList()
	var name, ep *entry
	if side == Output {
		name = n.findEntry("name") // of the leg, among several
	}

	siblings := 0
	for _, e := range []*entry{middlewares, name} {
		if e != nil {
			siblings++
		}
	}

	for i := range n.entries {
		e := &n.entries[i]
		if e == middlewares || e == name {
			continue
		}

		_, known := d.types.Endpoint(e.key)
		known = known || slices.Contains(unbuiltEndpoints, e.key)
		switch {
		case ep == nil && (known || len(n.entries) == siblings+1):
			ep = e
		case ep == nil:
			d.failUnknownType(e, joinPath(path, e.key), "unknown endpoint", didYouMean(e.key, append(endpointNames(d.types, side), stepsKey, middlewaresKey)))
		case known:
			d.failAt(e.line, e.col, joinPath(path, e.key), fmt.Sprintf("a second endpoint beside %q", ep.key), "an endpoint is one name, with steps beside it")
		default:
			d.failAt(e.line, e.col, joinPath(path, e.key), "unknown key beside an endpoint", cmp.Or(didYouMean(e.key, []string{stepsKey, middlewaresKey}), fmt.Sprintf("should it stand under %s:?", ep.key)))
		}
	}

	var out Endpoint
	if ep == nil {
		if len(n.entries) == siblings {
			d.fail(n, path, "needs the name of an endpoint", "one of "+strings.Join(endpointNames(d.types, side), ", "))
		}
	} else {
		out = d.endpointConfig(ep, side, path)
	}

	if middlewares != nil {
		out.Middlewares = d.decodeSteps(middlewares, side, path)
	}

	if name != nil {
		d.decodeValue(name.value, reflect.ValueOf(&out.Name).Elem(), joinPath(path, "name"), "name")
	}

	// Normalized writes the endpoint before its middlewares.
	sortEntries(n, func(key string) int { return slices.Index([]string{stepsKey, middlewaresKey, "name"}, key) })
	out.source = n
	return out
}

// endpointNames lists the endpoints for a side.
func endpointNames(types Types, side Side) []string {
	return slices.DeleteFunc(slices.Clone(types.EndpointNames()), func(name string) bool {
		t, _ := types.Endpoint(name)
		return side == Input && t.Source == nil || side == Output && t.Sink == nil
	})
}

func (d *decoder) endpointConfig(e *entry, side Side, path string) Endpoint {
	out := Endpoint{Type: e.key, Where: d.locationOf(e)}
	path = joinPath(path, e.key)
	t, ok := d.types.Endpoint(e.key)
	switch {
	case !ok && slices.Contains(unbuiltEndpoints, e.key):
		d.failUnknownType(e, path, fmt.Sprintf("endpoint %q is not built yet", e.key), "built are "+strings.Join(endpointNames(d.types, side), ", "))
		return out
	case !ok, e.key == OutboxType:
		names := endpointNames(d.types, side)
		d.failUnknownType(e, path, "unknown endpoint", cmp.Or(didYouMean(e.key, append(names, unbuiltEndpoints...)), "one of "+strings.Join(names, ", ")))
		return out
	case side == Input && t.Source == nil, side == Output && t.Sink == nil:
		d.failAt(e.line, e.col, path, fmt.Sprintf("%q cannot be an %s", e.key, side), "one of "+strings.Join(endpointNames(d.types, side), ", "))
		return out
	}

	out.title = t.Title
	out.Config = t.NewConfig()
	before := len(d.errs)
	d.decodeConfig(e, out.Config, side, path, t.Reserved)
	if t.TagsTemplates && len(d.errs) == before {
		d.refuseTemplates(e.value, out.Config, side, path)
	}

	if side == Output && len(d.errs) == before && !d.lacksVariable(e.value) {
		out.sink = t.Sink(out.Config)
	}

	return out
}

func (d *decoder) decodeMiddlewares(n *node, side Side, path string) []Middleware {
	n.parseStructured()
	n.numberedToList()
	if n.kind == nullNode {
		return nil
	}

	if n.kind != sequenceNode {
		d.fail(n, path, "must be a list, not "+n.kind.String(), `- filter: "…"`)
		return nil
	}

	var out []Middleware
	for i, item := range n.items {
		path := fmt.Sprintf("%s[%d]", path, i)
		var e *entry
		switch {
		case item.kind == scalarNode:
			e = &entry{key: item.text, line: item.line, col: item.col, value: &node{kind: nullNode, line: item.line, col: item.col}}
		case item.kind == mappingNode && len(item.entries) == 1:
			e = &item.entries[0]
		case item.kind == mappingNode && len(item.entries) > 1:
			second := item.entries[1]
			d.failAt(second.line, second.col, joinPath(path, second.key), fmt.Sprintf("a second name beside %q", item.entries[0].key),
				"each step is its own list item; its keys stand one level deeper")
			continue
		default:
			d.fail(item, path, "must be a mapping with one step name", "")
			continue
		}

		if m, ok := d.middlewareConfig(e, side, joinPath(path, e.key)); ok {
			out = append(out, m)
		}
	}

	return out
}

// numberedToList turns a mapping such as {0: a, 1: b} into a list. It leaves other nodes as they are.
func (n *node) numberedToList() {
	number := func(key string) int {
		if i, err := strconv.Atoi(key); err == nil {
			return i
		}

		return -1
	}
	if n.kind != mappingNode || slices.ContainsFunc(n.entries, func(e entry) bool { return number(e.key) < 0 }) {
		return
	}

	sortEntries(n, number)
	for _, e := range n.entries {
		n.items = append(n.items, e.value)
	}

	n.kind, n.entries = sequenceNode, nil
}

func (d *decoder) middlewareConfig(e *entry, side Side, path string) (Middleware, bool) {
	t, ok := d.types.Middleware(e.key)
	switch {
	case !ok:
		d.failUnknownType(e, path, "unknown step", cmp.Or(didYouMean(e.key, d.types.MiddlewareNames()),
			"one of "+strings.Join(d.types.MiddlewareNames(), ", ")))
		return Middleware{}, false
	case t.IsHandler:
		d.failAt(e.line, e.col, path, fmt.Sprintf("%q is a handler, not a step", e.key), "write handler: "+e.key+" beside input and output")
		return Middleware{}, false
	case side == Input && !t.Input, side == Output && !t.Output:
		other := Input
		if side == Input {
			other = Output
		}

		d.failAt(e.line, e.col, path, fmt.Sprintf("step %q cannot stand on an %s", e.key, side), fmt.Sprintf("move it to the %s", other))
		return Middleware{}, false
	}

	return d.decodeMiddleware(e, t, side, path), true
}

func (d *decoder) decodeMiddleware(e *entry, t MiddlewareType, side Side, path string) Middleware {
	m := Middleware{Type: e.key, Config: t.NewConfig(), Where: d.locationOf(e), source: e.value}
	if runsCode(m.Config) && !d.prepareCode(e.value, path) {
		return m
	}

	before := len(d.errs)
	d.decodeConfig(e, m.Config, side, path, t.Reserved)
	if t.TagsTemplates && len(d.errs) == before {
		d.refuseTemplates(e.value, m.Config, side, path)
	}

	if len(d.errs) == before && !d.lacksVariable(e.value) {
		m.capabilities = t.Capabilities(m.Config)
	}

	return m
}

// decodeConfig decodes the value of an endpoint or a middleware.
func (d *decoder) decodeConfig(e *entry, config any, side Side, path string, reserved []string) {
	before := len(d.errs)
	v := reflect.ValueOf(config).Elem()
	SetDefaults(config)

	defer func(outer Side) { d.side = outer }(d.side)
	d.side = side

	if _, scalar := config.(ScalarConfig); !scalar {
		e.value.parseStructured()
	}

	if _, isDLQ := config.(DeadLetterer); isDLQ {
		d.dlqDepth++
		defer func() { d.dlqDepth-- }()
	}

	wrapper, wraps := config.(InputWrapper)
	switch {
	case wraps:
		*wrapper.WrappedInput() = d.decodeInput(e.value, path)
	case isShortForm(e.value, v.Type()):
		d.decodeShort(e.value, v, path)
	case e.value.kind == mappingNode || e.value.kind == nullNode:
		n := e.value
		if n.kind == nullNode {
			n = &node{kind: mappingNode, line: e.line, col: e.col}
		}

		if v.Kind() == reflect.Struct {
			d.decodeStruct(n, v, path, reserved, nil)
			noteKeys(config, n)
		} else if n.kind == mappingNode && len(n.entries) > 0 {
			takes := "a single value"
			if v.Kind() == reflect.Slice {
				takes = "a list"
			}

			d.fail(n, path, "must be "+takes+", not a mapping", "")
		}
	case e.value.kind == scalarNode:
		s, ok := config.(ScalarConfig)
		if !ok {
			d.fail(e.value, path, "must be a mapping, not a single value", mappingExample(e.key, v.Type()))
			break
		}

		e.value.quoted = true // whatever it looks like, the type takes text
		if err := s.FromScalar(e.value.text); err != nil {
			at := *e
			if e.value.line < 0 {
				at.line, at.col = e.value.line, 0 // a variable's, not the key's
			}

			d.configError(&at, path, err)
		}
	default:
		if v.Kind() == reflect.Slice {
			d.decodeValue(e.value, v, path, e.key)
			break
		}

		d.fail(e.value, path, "must be a mapping, not "+e.value.kind.String(), "")
	}

	if implier, ok := config.(EndpointImplier); ok && len(d.errs) == before && !d.lacksVariable(e.value) {
		d.implyEndpoints(implier, e, path)
	}

	d.noteOutputKey(config, e, path)

	// Check rules across fields only if each field is valid.
	if val, ok := config.(Validator); ok && len(d.errs) == before && !d.lacksVariable(e.value) {
		for _, err := range val.Validate(side) {
			d.configError(e, path, err)
		}
	}

	if val, ok := config.(PlainValidator); ok && len(d.errs) == before && !d.lacksVariable(e.value) {
		if err := val.Validate(); err != nil {
			d.configError(e, path, err)
		}
	}

	if len(d.errs) == before {
		d.keepFirstDefaults(config, e.value, side, path)
	}

	if r, ok := config.(Remarker); ok && len(d.errs) == before {
		for _, msg := range r.Remarks(side) {
			d.warnAt(e, msg)
		}
	}
}

// mappingExample shows how to write the first key of a config, such as file: {path: …}.
func mappingExample(key string, config reflect.Type) string {
	if config.Kind() != reflect.Struct {
		return ""
	}

	fields := fieldsOf(config)
	if len(fields) == 0 {
		return ""
	}

	return fmt.Sprintf("write %s: {%s: …}", key, fields[0].name)
}

// configError adds the location to an error of Validate: the field that it names, or
// the type.
func (d *decoder) configError(e *entry, path string, err error) {
	var c *ConfigError
	if !errors.As(err, &c) {
		d.failAt(e.line, e.col, path, err.Error(), "")
		return
	}

	line, col := e.line, e.col
	n := e.value
	for key := range strings.SplitSeq(c.Field, ".") {
		if n == nil || n.kind != mappingNode {
			break
		}

		found := n.findEntry(key)
		if found == nil {
			break
		}

		line, col, n = found.value.line, found.value.col, found.value
	}

	if c.Field != "" {
		path = joinPath(path, c.Field)
	}

	d.failAt(line, col, path, c.Msg, c.Hint)
}

func (d *decoder) locationOf(e *entry) string {
	file, line, col := d.placeOf(e.line, e.col)
	if line == 0 {
		return file
	}

	return fmt.Sprintf("%s:%d:%d", file, line, col)
}

// noteKeys tells a config which of its keys have a value, if it needs to tell them from defaults.
func noteKeys(config any, n *node) {
	noter, _ := config.(KeyNoter)
	emptyNoter, _ := config.(EmptyKeyNoter)

	for _, e := range n.entries {
		if emptyNoter != nil && (e.value.kind == nullNode || e.value.kind == scalarNode && e.value.text == "") {
			emptyNoter.NoteEmptyKey(e.key, e.value.replaced)
		}

		if noter != nil && e.value.kind != nullNode {
			noter.NoteKey(e.key)
		}
	}
}
