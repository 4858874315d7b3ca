package route

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/access"
)

// Options of Decode.
type Options struct {
	// LookupEnv resolves ${VAR} and ${VAR:-default}. If it is nil, they stay unchanged.
	// Programs pass os.LookupEnv.
	LookupEnv LookupEnv
	// Name of a bare route; "" takes the file's name without its extension.
	Name string
	// Overrides replace values of the file.
	Overrides []Override
}

// File is a decoded configuration file.
type File struct {
	// Routes in the order of the file.
	Routes []*Spec
	// Warnings list ignored keys, such as settings for the process of mq-bridge.
	Warnings []string
}

// Decode reads a configuration in mq-bridge's YAML: a routes: map, route names
// at top level, or one bare route. Decoding is strict. The error is an Errors
// with everything that is wrong, sorted by position; file only names the text
// in messages.
func Decode(file string, data []byte, types Types, opts Options) (*File, error) {
	d := &decoder{file: file, types: types, opts: opts, access: accessOf(types)}
	if root := d.parseYAML(data); root != nil {
		d.readApplication(root)
		d.applyOverrides(root, opts.Overrides)
		d.decodeRoot(root)
	}

	if len(d.errs) > 0 {
		d.reportFalseSpace(data[:min(len(data), MaxFileBytes)])
		d.errs.sort()
		return nil, d.errs
	}

	return &File{Routes: d.routes, Warnings: d.warnings}, nil
}

// DecodeRoute decodes the result of Spec.Normalized. Its variables are already
// resolved.
func DecodeRoute(name string, text string, types Types) (*Spec, error) {
	d := &decoder{types: types, file: "route " + name, access: accessOf(types)}
	if root := d.parseYAML([]byte(text)); root != nil {
		d.decodeRoute(writtenName(name, root), root)
	}

	if len(d.errs) > 0 {
		d.errs.sort()
		return nil, d.errs
	}

	return d.routes[slices.IndexFunc(d.routes, func(spec *Spec) bool { return spec.Name == name })], nil
}

// decoder is the state of one Decode.
type decoder struct {
	file     string
	types    Types
	access   *access.Rules
	opts     Options
	route    string // the route being decoded, for errors
	routes   []*Spec
	warnings []string
	errs     Errors
	// origins are the sources of values from outside the file, see addOrigin.
	origins []string
	// publishers are the endpoints that ref can name. references are those being decoded.
	publishers  map[string]*node
	references  []string
	copiedNodes int
	// strict: endpoints of URIs refuse records that don't match their columns.
	strict bool
	// inDeadLetters: the URI is that of Copy.DeadLetters.
	inDeadLetters bool
	// withoutValue has the places, as line and column, whose variable is not set.
	withoutValue map[[2]int]bool
}

func (d *decoder) fail(n *node, field, msg, hint string) {
	d.failAt(n.line, n.col, field, msg, hint)
}

func (d *decoder) failAt(line, col int, field, msg, hint string) {
	if d.withoutValue[[2]int{line, col}] {
		return // it follows from the missing variable
	}

	file, line, col := d.placeOf(line, col)
	d.errs = append(d.errs, &ConfigError{File: file, Line: line, Col: col, Route: d.route, Field: field, Msg: msg, Hint: hint})
}

// lacksVariable reports whether a value, or a part of it, has a variable that is not set.
func (d *decoder) lacksVariable(n *node) bool {
	return d.withoutValue[[2]int{n.line, n.col}] || slices.ContainsFunc(n.items, d.lacksVariable) ||
		slices.ContainsFunc(n.entries, func(e entry) bool { return d.lacksVariable(e.value) })
}

func (d *decoder) warnAt(e *entry, msg string) {
	d.warnings = append(d.warnings, fmt.Sprintf("%s:%d:%d: %s: %s", d.file, e.line, e.col, e.key, msg))
}

// decodeRoot decodes the three forms of a file.
func (d *decoder) decodeRoot(root *node) {
	if root.kind != mappingNode {
		d.fail(root, "", "a configuration must be a mapping with routes, not "+root.kind.String(), "routes: {name: {input: …, output: …}}")
		return
	}

	if routes := root.takeEntry("routes"); routes != nil {
		for i := range root.entries {
			d.checkExtraKey(&root.entries[i])
		}

		d.routeMap(routes.value)
		return
	}

	if root.findEntry("input") != nil || root.findEntry("output") != nil {
		root.entries = slices.DeleteFunc(root.entries, func(e entry) bool {
			if !slices.Contains(applicationKeys, e.key) {
				return false
			}

			d.warnAt(&e, "belongs to mq-bridge's own process and has no effect")
			return true
		})
		d.decodeRoute(d.bareName(), root)
		return
	}

	var routes []entry
	for i := range root.entries {
		e := root.entries[i]
		switch {
		case slices.Contains(applicationKeys, e.key):
			d.warnAt(&e, "belongs to mq-bridge's own process and has no effect")
		case looksLikeRoutes(e.value) && nearestWord(e.key, []string{"routes"}) != "":
			d.failAt(e.line, e.col, e.key, "unknown key", `did you mean "routes"?`)
		default:
			routes = append(routes, e)
		}
	}

	if len(routes) == 0 {
		if len(d.errs) == 0 {
			hint := "routes: {name: {input: …, output: …}}"
			if len(d.publishers) > 0 {
				hint = "a publisher runs as the output of a route: {input: …, output: {ref: " + slices.Sorted(maps.Keys(d.publishers))[0] + "}}"
			}

			d.fail(root, "", "no routes", hint)
		}

		return
	}

	d.routeMap(&node{kind: mappingNode, line: root.line, col: root.col, entries: routes})
}

// bareName returns the name for a single route without one.
func (d *decoder) bareName() string {
	return cmp.Or(d.opts.Name, strings.TrimSuffix(filepath.Base(d.file), filepath.Ext(d.file)))
}

// checkExtraKey checks a top-level key next to routes:. Unknown keys get a warning,
// because people keep anchors there. A key that looks like a route is an error, because
// the route would never run.
func (d *decoder) checkExtraKey(e *entry) {
	switch {
	case slices.Contains(applicationKeys, e.key):
		d.warnAt(e, "belongs to mq-bridge's own process and has no effect")
	case looksLikeRoute(e.value) || looksLikeRoutes(e.value):
		d.failAt(e.line, e.col, e.key, "a route beside routes:", "move it under routes:")
	default:
		d.warnAt(e, "unknown key, it has no effect")
	}
}

func looksLikeRoute(n *node) bool {
	return n.kind == mappingNode && (n.findEntry("input") != nil || n.findEntry("output") != nil)
}

func looksLikeRoutes(n *node) bool {
	return n.kind == mappingNode && slices.ContainsFunc(n.entries, func(e entry) bool { return looksLikeRoute(e.value) })
}

func (d *decoder) routeMap(n *node) {
	if n.kind != mappingNode {
		d.fail(n, "routes", "must be a mapping of routes by name, not "+n.kind.String(), "")
		return
	}

	if len(n.entries) == 0 {
		d.fail(n, "routes", "no routes", "")
	}

	for _, e := range n.entries {
		if err := checkName(e.key); err != nil {
			d.failAt(e.line, e.col, e.key, err.Error(), "")
			continue
		}

		if e.value.kind == nullNode {
			e.value.line, e.value.col = e.line, e.col
		}

		d.decodeRoute(e.key, e.value)
	}

	d.checkDrainerNames(n)
}

// MaxNameBytes bounds the names of routes, which are part of keys, object names and
// metric labels.
const MaxNameBytes = 200

func checkName(name string) error {
	switch {
	case name == "":
		return errors.New("a route needs a name")
	case len(name) > MaxNameBytes:
		return fmt.Errorf("the name of a route has more than %d bytes", MaxNameBytes)
	case strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == 0x7f || r == '\ufffd' }):
		return errors.New("the name of a route contains control characters")
	}

	return nil
}

func (d *decoder) decodeRoute(name string, n *node) {
	d.route = name
	defer func() { d.route = "" }()
	if n.kind != mappingNode {
		d.fail(n, "", "a route is a mapping with input and output, not "+n.kind.String(), "")
		return
	}

	before := len(d.errs)
	d.checkVariables(n)
	input, output := n.takeEntry("input"), n.takeEntry("output")

	var in, out Endpoint
	if input == nil {
		d.fail(n, "input", "is required", "")
	} else {
		d.liftCheckpointStore(n, input.value)
		in = d.decodeEndpoint(input.value, Input, "input")
	}

	handler := n.takeEntry(handlerKey)
	if handler != nil {
		d.decodeHandler(handler.value, &in)
	}

	if output == nil {
		// The dialect's default output discards.
		output = &entry{key: "output", line: n.line, col: n.col, value: &node{kind: nullNode, line: n.line, col: n.col, text: "null"}}
	}

	out = d.decodeEndpoint(output.value, Output, "output")

	for _, key := range reservedNames(tuningRouteKeys) {
		if e := n.takeEntry(key); e != nil && !isHarmless(e, tuningRouteKeys) {
			d.warnAt(e, "tunes mq-bridge and has no effect")
		}
	}

	var keys routeKeys
	SetDefaults(&keys)
	d.decodeStruct(n, reflect.ValueOf(&keys).Elem(), "", nil, []string{"input", handlerKey, "output"})
	d.checkRoute(n, &keys)
	d.checkDeliveryMode(n, &keys)

	spec := keys.toSpec()
	spec.Name, spec.Input, spec.Output, spec.Access = name, in, out, d.access
	store, _ := checkStore(spec.CheckpointStore, storeTypesOf(d.types))
	spec.hasLocalStore = store.Local
	sides := []entry{*output}
	for _, earlier := range []*entry{handler, input} {
		if earlier != nil {
			sides = slices.Insert(sides, 0, *earlier)
		}
	}

	n.entries = append(sides, n.entries...)
	spec.source = n
	d.routes = append(d.routes, spec)
	d.setOnError(n, spec)
	switch {
	case len(d.errs) > before:
	case keys.DeliveryMode == OutboxType:
		d.splitRoute(spec, keys.Outbox, output)
	default:
		d.chooseParts(spec)
		d.checkOutputs(spec, output)
	}
}

// checkOutputs checks what the outputs of a route mean together with its other parts.
func (d *decoder) checkOutputs(spec *Spec, output *entry) {
	if t, ok := d.types.Endpoint(spec.Input.Type); ok && spec.Partitions > 1 && t.Source(spec.Input.Config).Resume == ResumeAtPosition {
		d.failAt(output.line, output.col, "partitions", spec.Input.Type+" has partitions of its own", "remove the key")
	}

	names := map[string]bool{}
	legs := spec.Outputs()
	for i, leg := range legs {
		if names[leg.Name] {
			d.failAt(output.line, output.col, "output", fmt.Sprintf("two outputs are the same: %s", leg.Name), "remove one, or add a name to each: {name: copy, "+leg.Endpoint.Type+": …}")
		}

		names[leg.Name] = true
		var sink SinkCapabilities
		if t, ok := d.types.Endpoint(leg.Endpoint.Type); ok && t.Sink != nil {
			sink = t.Sink(leg.Endpoint.Config)
		}

		if sink.Repeat == RepeatByTransaction && (spec.Commit == CommitSeparate || spec.CheckpointStore != "" && leg.Through == nil) {
			d.failAt(output.line, output.col, "output", leg.Endpoint.Type+" keeps the record in its own transaction: commit: separate and checkpoint_store beside it are not supported yet", "")
		}

		if sink.Repeat == RepeatByTransaction || sink.Repeat == RepeatByName {
			d.warnUnusedMiddlewares(leg)
		}

		d.warnBinaryLines(leg)
		if sink.Repeat == RepeatByTruncation || sink.Repeat == RepeatByName {
			d.refuseSharedFiles(leg, legs[:i], output)
		}

		d.refuseLoop(spec, leg, output)
		d.checkDeadLetters(leg, output)
	}

	d.warnUnusedNotation(spec, output)
	for _, conflict := range Infer(spec, d.types).Conflicts {
		d.failAt(output.line, output.col, "output", conflict, "")
	}
}

// refuseSharedFiles refuses two outputs with the same files. One would wait forever for the lock of
// the other, or take the other's parts for its own.
func (d *decoder) refuseSharedFiles(leg OutputLeg, others []OutputLeg, output *entry) {
	for _, other := range others {
		if other.Name != leg.Name && sharesFiles(leg, other) {
			d.failAt(output.line, output.col, "output", fmt.Sprintf("the outputs %s and %s write to the same path", other.Name, leg.Name),
				"give each its own path; in one switch, outputs with exactly the same settings may share it")
			return
		}
	}
}

// setOnError sets on_error to dlq if the output has one. Any other value is then an
// error.
func (d *decoder) setOnError(n *node, spec *Spec) {
	place := n
	if e := n.findEntry("on_error"); e != nil {
		place = e.value
	}

	switch dlq := spec.DeadLetters(); {
	case dlq == nil && spec.OnError == OnErrorDLQ:
		d.fail(place, "on_error", "dlq needs a dlq", "output: {…, middlewares: [{dlq: {endpoint: {file: {path: dead.jsonl}}}}]}")
	case dlq != nil && spec.OnError != OnErrorDLQ && spec.OnError != "":
		d.fail(place, "on_error", fmt.Sprintf("%s contradicts the dlq of the output", spec.OnError), "remove one of them")
	case dlq != nil:
		spec.OnError = OnErrorDLQ
	case spec.OnError == "":
		spec.OnError = OnErrorStop
	}
}

// refuseLoop refuses a route that reads its own output. It would run until the disk is
// full.
func (d *decoder) refuseLoop(spec *Spec, leg OutputLeg, output *entry) {
	in, ok := spec.Input.Config.(reader)
	if !ok {
		return
	}

	const hint = "write to another place, or change the input so that it does not match this one"
	if in.Reads(leg.Endpoint.Config) {
		d.failAt(output.line, output.col, "output", "the input reads this output, so the route would never end", hint)
	}

	if dlq := leg.DeadLetters(); dlq != nil && in.Reads(dlq.Config) {
		d.failAt(output.line, output.col, "output", "the input would read its own dead letters", hint)
	}
}

// checkDeadLetters refuses a dlq that cannot store dead letters. Otherwise the route
// would stop at its first bad record.
func (d *decoder) checkDeadLetters(leg OutputLeg, output *entry) {
	dlq := leg.DeadLetters()
	if dlq == nil {
		return
	}

	if _, composed := dlq.Config.(Composed); composed {
		d.failAt(output.line, output.col, "output.dlq", dlq.Type+" cannot hold dead letters", "use a single endpoint, such as a file or a topic")
	}

	if c, ok := dlq.Config.(letterTaker); ok {
		if err := c.TakesLetters(leg.Endpoint.Config); err != nil {
			d.failAt(output.line, output.col, joinPath("output.dlq", err.Field), err.Msg, err.Hint)
		}
	}
}

// warnUnusedMiddlewares warns about middlewares without an effect on an output that
// writes transactions or parts.
func (d *decoder) warnUnusedMiddlewares(leg OutputLeg) {
	for _, m := range leg.Middlewares() {
		if t, ok := d.types.Middleware(m.Type); ok && t.Capabilities(m.Config).PlainWrites {
			d.warnings = append(d.warnings, fmt.Sprintf("%s: route %s: %s has no effect on this output, whose transactions or parts the route begins again as a whole", m.Where, d.route, m.Type))
		}
	}
}

// warnBinaryLines warns about binary payloads in an output that doesn't escape its delimiter.
func (d *decoder) warnBinaryLines(leg OutputLeg) {
	if output, ok := leg.Endpoint.Config.(interface{ IsRaw() bool }); !ok || !output.IsRaw() || leg.HasRequest() {
		return
	}

	for _, m := range leg.Middlewares() {
		if t, ok := d.types.Middleware(m.Type); ok && t.Capabilities(m.Config).Binary {
			d.warnings = append(d.warnings, fmt.Sprintf("%s: route %s: records may be unreadable with format: raw, because the result of %s can contain the delimiter (use format: normal)", m.Where, d.route, m.Type))
			return
		}
	}
}

// liftCheckpointStore reads an input's own checkpoint_store as the route's.
func (d *decoder) liftCheckpointStore(route, input *node) {
	if input.kind != mappingNode {
		return
	}

	for _, e := range input.entries {
		if e.key == "middlewares" || e.value.kind != mappingNode {
			continue
		}

		own := e.value.takeEntry("checkpoint_store")
		if own == nil || own.value.kind == nullNode {
			continue
		}

		if t, _ := d.types.Endpoint(e.key); t.StoreIsPath && strings.HasPrefix(own.value.text, "/") {
			own.value.text = "file://" + own.value.text
		}

		theirs := route.findEntry("checkpoint_store")
		if theirs == nil {
			route.entries = append(route.entries, *own)
		} else if theirs.value.text != own.value.text {
			d.failAt(own.line, own.col, joinPath("input."+e.key, "checkpoint_store"),
				"differs from the route's own in "+d.describeOrigin(theirs.line), "a route has one checkpoint store; keep one of them")
		}
	}
}

func (d *decoder) checkRoute(n *node, k *routeKeys) {
	place := func(key string) *node {
		if e := n.findEntry(key); e != nil {
			return e.value
		}

		return n
	}
	if k.CheckpointStore != "" {
		if _, err := checkStore(k.CheckpointStore, storeTypesOf(d.types)); err != nil {
			d.fail(place("checkpoint_store"), "checkpoint_store", err.Msg, err.Hint)
		} else if k.Commit == CommitTransactional {
			d.fail(place("checkpoint_store"), "checkpoint_store", "commit: transactional stores the position in the output", "remove checkpoint_store")
		}
	}
}

// decodeEndpoint decodes one side of a route: a mapping with one endpoint and optional
// middlewares, or only a name.
func (d *decoder) decodeEndpoint(n *node, side Side, path string) Endpoint {
	d.parseStructured(n)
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

	middlewares := n.findEntry("middlewares")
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
			d.failAt(e.line, e.col, joinPath(path, e.key), "unknown endpoint", didYouMean(e.key, append(d.endpointNames(side), "middlewares")))
		case known:
			d.failAt(e.line, e.col, joinPath(path, e.key), fmt.Sprintf("a second endpoint beside %q", ep.key), "an endpoint is one name, with middlewares beside it")
		default:
			d.failAt(e.line, e.col, joinPath(path, e.key), "unknown key beside an endpoint", cmp.Or(didYouMean(e.key, []string{"middlewares"}), fmt.Sprintf("should it stand under %s:?", ep.key)))
		}
	}

	var out Endpoint
	if ep == nil {
		if len(n.entries) == siblings {
			d.fail(n, path, "needs the name of an endpoint", "one of "+strings.Join(d.endpointNames(side), ", "))
		}
	} else {
		out = d.endpointConfig(ep, side, path)
	}

	if middlewares != nil {
		out.Middlewares = d.decodeMiddlewares(middlewares.value, side, joinPath(path, "middlewares"))
	}

	if name != nil {
		d.decodeValue(name.value, reflect.ValueOf(&out.Name).Elem(), joinPath(path, "name"), "name")
	}

	// Normalized writes the endpoint before its middlewares.
	sortEntries(n, func(key string) int { return slices.Index([]string{"middlewares", "name"}, key) })
	out.source = n
	return out
}

// endpointNames lists the endpoints for a side.
func (d *decoder) endpointNames(side Side) []string {
	return slices.DeleteFunc(slices.Clone(d.types.EndpointNames()), func(name string) bool {
		t, _ := d.types.Endpoint(name)
		return side == Input && t.Source == nil || side == Output && t.Sink == nil
	})
}

func (d *decoder) endpointConfig(e *entry, side Side, path string) Endpoint {
	out := Endpoint{Type: e.key, Where: d.locationOf(e)}
	path = joinPath(path, e.key)
	t, ok := d.types.Endpoint(e.key)
	switch {
	case !ok && slices.Contains(unbuiltEndpoints, e.key):
		d.failAt(e.line, e.col, path, fmt.Sprintf("endpoint %q is not built yet", e.key), "built are "+strings.Join(d.endpointNames(side), ", "))
		return out
	case !ok, e.key == OutboxType:
		names := d.endpointNames(side)
		d.failAt(e.line, e.col, path, "unknown endpoint", cmp.Or(didYouMean(e.key, append(names, unbuiltEndpoints...)), "one of "+strings.Join(names, ", ")))
		return out
	case side == Input && t.Source == nil, side == Output && t.Sink == nil:
		d.failAt(e.line, e.col, path, fmt.Sprintf("%q cannot be an %s", e.key, side), "one of "+strings.Join(d.endpointNames(side), ", "))
		return out
	}

	out.Config = t.NewConfig()
	before := len(d.errs)
	d.decodeConfig(e, out.Config, side, path, t.Reserved)
	if side == Output && len(d.errs) == before && !d.lacksVariable(e.value) {
		out.sink = t.Sink(out.Config)
	}

	return out
}

func (d *decoder) decodeMiddlewares(n *node, side Side, path string) []Middleware {
	d.parseStructured(n)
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
				"each middleware is its own list item; its keys stand one level deeper")
			continue
		default:
			d.fail(item, path, "must be a mapping with one middleware name", "")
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
		d.failAt(e.line, e.col, path, "unknown middleware", cmp.Or(didYouMean(e.key, d.types.MiddlewareNames()),
			"one of "+strings.Join(d.types.MiddlewareNames(), ", ")))
		return Middleware{}, false
	case t.IsHandler:
		d.failAt(e.line, e.col, path, fmt.Sprintf("%q is a handler, not a middleware", e.key), "write handler: "+e.key+" beside input and output")
		return Middleware{}, false
	case side == Input && !t.Input, side == Output && !t.Output:
		other := Input
		if side == Input {
			other = Output
		}

		d.failAt(e.line, e.col, path, fmt.Sprintf("middleware %q cannot stand on an %s", e.key, side), fmt.Sprintf("move it to the %s", other))
		return Middleware{}, false
	}

	return d.decodeMiddleware(e, t, side, path), true
}

func (d *decoder) decodeMiddleware(e *entry, t MiddlewareType, side Side, path string) Middleware {
	m := Middleware{Type: e.key, Config: t.NewConfig(), Where: d.locationOf(e), source: e.value}
	before := len(d.errs)
	d.decodeConfig(e, m.Config, side, path, t.Reserved)
	if len(d.errs) == before && !d.lacksVariable(e.value) {
		m.capabilities = t.Capabilities(m.Config)
	}

	return m
}

// scalarConfig is a config that accepts a single value.
type scalarConfig interface{ FromScalar(string) error }

// validator is a config with rules beyond its tags.
type validator interface{ Validate(side Side) []error }

// plainValidator is the validator of a plugin, which knows no sides.
type plainValidator interface{ Validate() error }

// remarker is a config that can warn about settings without an effect.
type remarker interface{ Remarks(side Side) []string }

// reader is the config of an input that might read what an output writes.
type reader interface{ Reads(output any) bool }

// letterTaker is the config of an output that cannot be the dlq of every route.
type letterTaker interface{ TakesLetters(output any) *ConfigError }

// decodeConfig decodes the value of an endpoint or a middleware.
func (d *decoder) decodeConfig(e *entry, config any, side Side, path string, reserved []string) {
	before := len(d.errs)
	v := reflect.ValueOf(config).Elem()
	SetDefaults(config)
	if _, scalar := config.(scalarConfig); !scalar {
		d.parseStructured(e.value)
	}

	wrapper, wraps := config.(InputWrapper)
	switch {
	case wraps:
		*wrapper.WrappedInput() = d.decodeInput(e.value, path)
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
		s, ok := config.(scalarConfig)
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

	// Check rules across fields only if each field is valid.
	if val, ok := config.(validator); ok && len(d.errs) == before && !d.lacksVariable(e.value) {
		for _, err := range val.Validate(side) {
			d.configError(e, path, err)
		}
	}

	if val, ok := config.(plainValidator); ok && len(d.errs) == before && !d.lacksVariable(e.value) {
		if err := val.Validate(); err != nil {
			d.configError(e, path, err)
		}
	}

	if r, ok := config.(remarker); ok && len(d.errs) == before {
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
	noter, ok := config.(interface{ NoteKey(key string) })
	if !ok {
		return
	}

	for _, e := range n.entries {
		if e.value.kind != nullNode {
			noter.NoteKey(e.key)
		}
	}
}
