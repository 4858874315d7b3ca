package route

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/security/access"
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
		root.takeTests()
		d.restoreCode(root, false)
		d.readApplication(root)
		d.applyOverrides(root, opts.Overrides)
		d.decodeRoot(root)
	}

	if len(d.errs) > 0 {
		d.reportFalseSpace(data[:min(len(data), MaxFileBytes)])
		d.errs.sort()
		return nil, d.errs
	}

	d.warnOfRemovals()

	return &File{Routes: d.routes, Warnings: d.warnings}, nil
}

// DecodeRoute decodes the result of Spec.Normalized. Its variables are already
// resolved.
func DecodeRoute(name string, text string, types Types) (*Spec, error) {
	return decodeStored(name, text, types, nil, false)
}

// decodeStored is DecodeRoute with the values of secrets, or nil for placeholders.
func decodeStored(name, text string, types Types, secrets map[secretReference]string, hasFirstDefaults bool) (*Spec, error) {
	d := &decoder{types: types, file: "route " + name, access: accessOf(types), secretValues: secrets, hasFirstDefaults: hasFirstDefaults, isStored: true}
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
	// outputKeys are those of the route being decoded.
	outputKeys []outputKey
	// withoutValue has the places, as line and column, whose variable is not set.
	withoutValue map[[2]int]bool
	// secrets are the references of the route being decoded. secretValues is nil if they aren't read.
	secrets      []secretReference
	secretValues map[secretReference]string
	// hasFirstDefaults: the route keeps the defaults of the first release. keptDefaults are those that apply.
	hasFirstDefaults bool
	keptDefaults     []string
	// isStored: the text is that of a route which was accepted earlier.
	isStored bool
	// side is that of the endpoint or middleware that is being decoded.
	side Side
	// isScheduled: the route being decoded has a schedule.
	isScheduled bool
	// dlqDepth counts the dlqs that are being decoded.
	dlqDepth int
}

func (d *decoder) fail(n *node, field, msg, hint string) {
	d.failAt(n.line, n.col, field, msg, hint)
}

func (d *decoder) failAt(line, col int, field, msg, hint string) {
	d.failWith(line, col, &ConfigError{Field: field, Msg: msg, Hint: hint})
}

// failWith adds the place and the route to an error, and keeps it.
func (d *decoder) failWith(line, col int, problem *ConfigError) {
	if d.withoutValue[[2]int{line, col}] {
		return // it follows from the missing variable
	}

	problem.File, problem.Line, problem.Col = d.placeOf(line, col)
	problem.Route = d.route
	d.errs = append(d.errs, problem)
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
	d.route, d.secrets = name, nil
	defer func() { d.route = "" }()
	if n.kind != mappingNode {
		d.fail(n, "", "a route is a mapping with input and output, not "+n.kind.String(), "")
		return
	}

	before := len(d.errs)
	d.checkVariables(n)
	schedule := n.findEntry("schedule")
	d.isScheduled = schedule != nil && schedule.value.kind != nullNode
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
	spec.source, spec.keptDefaults = n, d.keptDefaults
	if len(d.errs) == before {
		d.checkSecretsFilled(n, "")
	}

	if len(d.secrets) > 0 {
		spec.secrets = &secretReferences{types: d.types, list: d.secrets, decoded: []*Spec{spec}, values: d.secretValues}
	}

	d.routes = append(d.routes, spec)
	d.setOnError(n, spec)
	if len(d.errs) == before {
		d.checkFaithfulCopy(n, spec)
		d.checkFilterMode(n, spec)
		d.checkSharedSettings(spec, output)
	}

	if len(d.errs) == before && keys.DeliveryMode != OutboxType {
		d.chooseParts(spec)
	}

	if len(d.errs) == before && keys.Schedule != nil {
		d.decodeSchedule(n, spec, &keys)
	}

	if len(d.errs) == before {
		d.checkOutputKeys(spec.Outputs())
	}

	switch {
	case len(d.errs) > before:
	case keys.DeliveryMode == OutboxType:
		d.splitRoute(spec, keys.Outbox, output)
	default:
		d.checkOutputs(spec, output)
	}
}

func (d *decoder) sourceOf(spec *Spec) (source SourceCapabilities) {
	if t, ok := d.types.Endpoint(spec.Input.Type); ok && t.Source != nil {
		source = t.Source(spec.Input.Config)
	}

	return source
}

// checkOutputs checks what the outputs of a route mean together with its other parts.
func (d *decoder) checkOutputs(spec *Spec, output *entry) {
	source := d.sourceOf(spec)
	if spec.Partitions > 1 && source.Resume == ResumeAtPosition {
		d.failAt(output.line, output.col, "partitions", spec.Input.Type+" has partitions of its own", "remove the key, or move it into the input if that has such a key")
	} else if spec.Partitions > 1 && source.IgnoresPartitions != "" {
		d.warnAt(cmp.Or(spec.source.findEntry("partitions"), output),
			fmt.Sprintf("has no effect on route %s, because %s (remove the key)", d.route, source.IgnoresPartitions))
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

		if sink.Replaces && source.OnlyChanges != "" {
			d.failAt(output.line, output.col, "output", "load_mode: replace would keep only the changed records, because the input has "+source.OnlyChanges,
				"remove load_mode, and update rows by key")
		}

		if sink.Repeat == RepeatByTransaction || sink.Repeat == RepeatByName {
			d.warnUnusedMiddlewares(leg)
		}

		if sink.OnlyAnswers && !source.Callers {
			d.warnAt(output, fmt.Sprintf("route %s discards each record whose sender wants no reply: this %s only answers queries (to keep the answers, put it into request.to or the step lookup)", d.route, leg.Endpoint.Type))
		}

		d.warnBinaryLines(leg)
		if sink.Repeat == RepeatByTruncation || sink.Repeat == RepeatByName {
			d.refuseSharedFiles(leg, legs[:i], output)
		}

		d.refuseLoop(spec, leg, output)
		d.checkDeadLetters(leg, output)
		d.askOutput(spec, leg, output)
	}

	if err := spec.CheckStepOrder(d.types); err != nil {
		d.warnings = append(d.warnings, err.Error())
	}

	d.checkCodecs(spec)
	d.askSteps(spec)
	d.warnOfChanges(spec, source, output)
	d.warnUnusedNotation(spec, output)
	for _, conflict := range Infer(spec, d.types).Conflicts {
		d.failAt(output.line, output.col, "output", conflict, "")
	}
}

// askSteps is askOutput for middlewares.
func (d *decoder) askSteps(spec *Spec) {
	for _, m := range slices.Concat(spec.Input.Middlewares, spec.Output.nestedMiddlewares()) {
		if checker, ok := m.Config.(RouteChecker); ok {
			for _, problem := range checker.CheckRoute(spec) {
				d.configError(&entry{line: m.source.line, col: m.source.col, value: m.source}, m.Type, problem)
			}
		}
	}
}

// askOutput reports what a RouteChecker has against its route.
func (d *decoder) askOutput(spec *Spec, leg OutputLeg, output *entry) {
	if checker, ok := leg.Endpoint.Config.(RouteChecker); ok {
		for _, problem := range checker.CheckRoute(spec) {
			d.failAt(output.line, output.col, joinPath("output."+leg.Endpoint.Type, problem.Field), problem.Msg, problem.Hint)
		}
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
		d.fail(place, "on_error", "dlq needs a dlq", "output: {…, steps: [{dlq: {endpoint: {file: {path: dead.jsonl}}}}]}")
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
	in, ok := spec.Input.Config.(LoopDetector)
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

	if t, ok := d.types.Endpoint(dlq.Type); ok && t.Sink != nil && t.Sink(dlq.Config).OnlyAnswers {
		d.warnAt(output, fmt.Sprintf("route %s discards its dead letters: this %s only answers queries (use a file, a table or a topic as the dlq)", d.route, dlq.Type))
	}

	if c, ok := dlq.Config.(LetterTaker); ok {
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
	if output, ok := leg.Endpoint.Config.(RawReporter); !ok || !output.IsRaw() || leg.HasRequest() {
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
		if isListKey(e.key) || e.value.kind != mappingNode {
			continue
		}

		own := e.value.takeEntry("checkpoint_store")
		if read := e.value.findEntry("read"); own == nil && read != nil { // the dialect has it there for paged inputs
			own = read.value.takeEntry("checkpoint_store")
		}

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
