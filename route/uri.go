package route

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Copy is a route as it is written on a command line, one URI for each side:
//
//	orders.csv                              a file; - is standard input or output
//	kafka://broker:9092/topic?group_id=g    the scheme picks the endpoint
//	postgres://u:p@h/db?table=t&sslmode=require
//	sqlx:?url=postgres://…                  a whole driver URL
//	….csv|filter?a > 1|limiter?messages_per_second=10   filter runs first
//
// Query parameters that are keys of the endpoint go to its configuration. "a.b=x" sets a nested key,
// and lists and mappings may be JSON. Other parameters stay in a driver's URL, and are an error in any
// other. Values are percent-decoded ("+" is a plus), then ${VAR} is replaced.
type Copy struct {
	Name                string
	Source, Destination string
	// Filter is an expression for the last filter of the input, "" for none.
	Filter string
	// DeadLetters is the destination for bad records, "" for none. Files contain JSON
	// objects with the record and the reason, unless their name selects another format.
	DeadLetters string
	// Strict refuses records with fields that an endpoint would omit.
	Strict bool
	// Create makes each output create its table, with the types of the records. An output that can't is an error.
	Create bool
	// Keys of the route beside input and output.
	Keys map[string]string
	// LookupEnv replaces ${VAR} and ${VAR:-default}; nil leaves them.
	LookupEnv LookupEnv
}

// Errors of a Copy start with one of these names instead of a file name.
const (
	sourceName      = "source"
	destinationName = "destination"
	lettersName     = "--dlq"
)

// Spec builds and decodes the route. The error is an Errors.
func (c Copy) Spec(types Types) (*Spec, error) {
	d := &decoder{file: "copy", types: types, opts: Options{LookupEnv: c.LookupEnv}}
	uris := &uriParser{types: types, lookupEnv: c.LookupEnv, report: d.failAt, strict: c.Strict, createsTables: c.Create}

	source, destination := d.addOrigin(sourceName), d.addOrigin(destinationName)
	flags := d.addOrigin("copy")
	input, output := uris.parseURI(c.Source, Input, source), uris.parseURI(c.Destination, Output, destination)
	if c.Filter != "" {
		appendStep(input, mappingOf(filterShorthand, textNode(c.Filter, d.addOrigin("--filter"))))
	}

	if c.DeadLetters != "" {
		uris.deadLetters(output, c.DeadLetters, d.addOrigin(lettersName))
	}

	if len(d.errs) == 0 {
		root := &node{kind: mappingNode, line: flags, entries: []entry{
			{key: "input", line: source, value: input}, {key: "output", line: destination, value: output},
		}}
		for k, v := range c.Keys {
			root.entries = append(root.entries, entry{key: k, line: flags, value: textNode(v, flags)})
		}

		d.decodeRoute(c.Name, root)
	}

	if len(d.errs) > 0 {
		for _, e := range d.errs {
			e.Route = "" // nobody gave it a name
		}

		return nil, d.errs
	}

	// All releases store and print the same text for a command, so each can resume the copies of another.
	d.routes[0].source = d.routes[0].source.asMiddlewares()

	return d.routes[0], nil
}

// uriParser turns the URIs of one Copy into the nodes that a file would have.
type uriParser struct {
	types     Types
	lookupEnv LookupEnv
	// report takes each mistake, and failures counts them.
	report   func(line, col int, field, msg, hint string)
	failures int

	// strict: endpoints refuse records that don't match their columns.
	strict bool
	// createsTables is Copy.Create.
	createsTables bool
	// inDeadLetters: the URI is Copy.DeadLetters.
	inDeadLetters bool
}

func (p *uriParser) fail(line int, field, msg, hint string) {
	p.failures++
	p.report(line, 0, field, msg, hint)
}

// deadLetters adds a dlq to the steps of an output.
func (p *uriParser) deadLetters(output *node, uri string, line int) {
	p.strict, p.inDeadLetters = false, true
	endpoint := p.parseURI(uri, Output, line)
	appendStep(output, mappingOf(dlqShorthand, mappingOf("endpoint", endpoint)))
}

// textNode returns text from a URI or a flag, which has no quotes to tell its type.
func textNode(text string, line int) *node {
	return &node{kind: scalarNode, text: text, replaced: true, line: line}
}

// mappingOf returns a mapping with one key.
func mappingOf(key string, value *node) *node {
	return &node{kind: mappingNode, line: value.line, entries: []entry{{key: key, line: value.line, value: value}}}
}

// child returns the value of a key. If the key is missing, it adds an empty value of this kind.
func (n *node) child(key string, kind nodeKind, line int) *node {
	if n.findEntry(key) == nil {
		n.entries = append(n.entries, entry{key: key, line: line, value: &node{kind: kind, line: line}})
	}

	return n.findEntry(key).value
}

func appendStep(endpoint, step *node) {
	list := endpoint.child(stepsKey, sequenceNode, step.line)
	list.items = append(list.items, step)
}

// schemesOf lists the URI schemes of the built endpoints, with the endpoint of each.
func schemesOf(types Types) map[string]schemeType {
	out := map[string]schemeType{}
	for _, name := range types.EndpointNames() {
		t, _ := types.Endpoint(name)
		out[name] = schemeType{t, URI{Scheme: name}}
	}

	for _, name := range types.EndpointNames() {
		t, _ := types.Endpoint(name)
		for _, u := range t.URIs {
			out[u.Scheme] = schemeType{t, u}
		}
	}

	return out
}

type schemeType struct {
	endpoint EndpointType
	uri      URI
}

var (
	schemePattern = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9+._-]*):`)
	// A bar starts a middleware only if a complete name follows, so that expressions can contain bars.
	middlewarePattern = regexp.MustCompile(`\|([a-z_]+)(\?|\||$)`)
)

// parseURI makes the node of an endpoint with its middlewares.
func (p *uriParser) parseURI(text string, side Side, line int) *node {
	out := &node{kind: mappingNode, line: line}
	if !utf8.ValidString(text) {
		p.fail(line, "", "is not UTF-8", "")
		return out
	}

	text, stages := splitMiddlewares(text)
	if e, ok := p.uriEndpoint(text, side, line); ok {
		out.entries = append(out.entries, e)
	}

	for _, stage := range stages {
		appendStep(out, p.uriMiddleware(stage, line))
	}

	return out
}

func splitMiddlewares(text string) (endpoint string, stages []string) {
	var parts []string
	for m := middlewarePattern.FindStringIndex(text); m != nil; m = middlewarePattern.FindStringIndex(text) {
		parts, text = append(parts, text[:m[0]]), text[m[0]+1:]
	}

	parts = append(parts, text)
	return parts[0], parts[1:]
}

func (p *uriParser) uriMiddleware(text string, line int) *node {
	name, query, _ := strings.Cut(text, "?")
	config := &node{line: line}
	short, isShort := p.shortFieldOf(name)
	switch {
	case query == "":
	case isShort:
		config = p.shortQuery(short, query, line)
	case p.takesText(name, query):
		config.kind, config.text, config.replaced = scalarNode, p.uriValue(query, line), true
	default:
		config.kind = mappingNode
		for key, value := range queryParameters(query) {
			p.setParameter(config, key, value, line)
		}
	}

	return mappingOf(name, config)
}

// shortFieldOf is shortField for a middleware.
func (p *uriParser) shortFieldOf(name string) (f field, ok bool) {
	t, ok := p.types.Middleware(name)
	if !ok {
		return f, false
	}

	return shortField(reflect.TypeOf(t.NewConfig()).Elem())
}

// shortQuery reads the query of a URI, whose first value needs no key: card,phone&keep_last=4. A dot in a key
// doesn't nest, since the keys of a free mapping are paths.
func (p *uriParser) shortQuery(short field, query string, line int) *node {
	if first, _, _ := strings.Cut(query, "&"); short.typ != orderedType && !strings.Contains(first, "=") {
		query = short.name + "=" + query
	}

	config := &node{kind: mappingNode, line: line}
	for key, value := range queryParameters(query) {
		p.addParameter(config, p.uriValue(key, line), textNode(p.uriValue(value, line), line))
	}

	return config
}

// takesText reports whether the text after the name of a middleware is an expression or
// a template, not a list of keys.
func (p *uriParser) takesText(name, query string) bool {
	t, known := p.types.Middleware(name)
	if !known {
		return false
	}

	config := t.NewConfig()
	if _, ok := config.(ScalarConfig); !ok {
		return false
	}

	typ := reflect.TypeOf(config).Elem()
	key, _, _ := strings.Cut(query, "=")
	return typ.Kind() != reflect.Struct || !slices.Contains(keysOf(typ), key)
}

// keysOf lists the keys of a config, aliases too.
func keysOf(t reflect.Type) (keys []string) {
	for _, f := range fieldsOf(t) {
		keys = append(keys, f.name)
		if f.alias != "" {
			keys = append(keys, f.alias)
		}
	}

	return keys
}

func (p *uriParser) uriEndpoint(text string, side Side, line int) (entry, bool) {
	refuse := func(msg, hint string) (entry, bool) {
		p.fail(line, "", msg, hint)
		return entry{}, false
	}
	if text == "" {
		return refuse("is empty", "a path or a URI, see mqbctl help copy")
	}

	config := &node{kind: mappingNode, line: line}
	set := func(key, value string) {
		if value != "" {
			p.setParameter(config, key, value, line)
		}
	}
	schemes := schemesOf(p.types)
	m := schemePattern.FindStringSubmatch(text)
	if m == nil {
		s, ok := schemes[pathScheme]
		if !ok {
			return refuse("no endpoint takes a path", "use a URI with one of the schemes "+strings.Join(slices.Sorted(maps.Keys(schemes)), ", "))
		}

		// A path without decoding, up to the query. Write %3F for a ? in a glob, as in
		// file: URIs.
		path, query, _ := strings.Cut(text, "?")
		for key, value := range queryParameters(query) {
			p.setParameter(config, key, value, line)
		}

		config.entries = append(config.entries, entry{key: "path", line: line, value: textNode(p.expandVariables(path, line), line)})
		return p.completeURI(s.endpoint, config, side), true
	}

	name := strings.ToLower(m[1])
	rest, query, _ := strings.Cut(text[len(m[0]):], "?")
	authority, path := "", rest
	if after, ok := strings.CutPrefix(rest, "//"); ok {
		i := strings.IndexByte(after+"/", '/')
		authority, path = after[:i], after[i:]
	}

	if composedHints[name] != "" && side == Output && rest == "" {
		return p.composedURI(name, query, line)
	}

	s, built := schemes[name]
	switch {
	case built:
	case slices.Contains(unbuiltEndpoints, name):
		return refuse(fmt.Sprintf("endpoint %q is not built yet", name), "built are "+strings.Join(endpointNames(p.types, side), ", "))
	default:
		return refuse(fmt.Sprintf("unknown scheme %q", name), cmp.Or(didYouMean(name, slices.Sorted(maps.Keys(schemes))), "a file with a colon in its name is written with ./ before it"))
	}

	switch u := s.uri; {
	case u.Path != u.Host && loginLikePort.MatchString(":"+rest):
		return refuse(unescapedLogin, unescapedLoginHint) // the rest of a password would become a topic
	case u.Driver && u.Path != "" && authority != "":
		query = p.driverURL(config, s.endpoint, text[:len(m[0])]+"//"+authority, query, line)
		set(u.Path, strings.TrimPrefix(path, "/"))
	case u.Driver && rest != "":
		query = p.driverURL(config, s.endpoint, text[:len(m[0])]+rest, query, line)
	case u.Host != "" && u.Host == u.Path:
		set(u.Host, authority+path)
	case u.Host != "":
		if strings.Contains(authority, "@") {
			authority = u.Scheme + "://" + authority // MaskURL finds a password only after a scheme
		}

		set(u.Host, authority)
		set(u.Path, strings.TrimPrefix(path, "/"))
	case !u.Driver && rest != "":
		return refuse(fmt.Sprintf("%s: takes nothing before its query", name), name+":?key=value")
	}

	for key, value := range queryParameters(query) {
		p.setParameter(config, key, value, line)
	}

	return p.completeURI(s.endpoint, config, side), true
}

// driverURL sets url to the URL for the driver, and returns the parameters that are
// keys of the endpoint. It refuses misspelled keys, because the driver would treat them
// as its own options.
func (p *uriParser) driverURL(config *node, t EndpointType, base, query string, line int) (ours string) {
	var own []string
	if typ := reflect.TypeOf(t.NewConfig()).Elem(); typ.Kind() == reflect.Struct {
		own = keysOf(typ)
	}

	var mine, theirs []string
	for pair := range strings.SplitSeq(query, "&") {
		key, _, _ := strings.Cut(pair, "=")
		first, _, _ := strings.Cut(key, ".")
		switch {
		case pair == "":
		case slices.Contains(own, first), slices.Contains(reservedNames(t.Reserved), key):
			mine = append(mine, pair)
		case key == "sv": // the version of an Azure signature, not a misspelled csv
			theirs = append(theirs, pair)
		case nearestWord(key, own) != "" && !strings.HasPrefix(key, "ssl"): // sslpassword is not a misspelled password
			p.fail(line, "", fmt.Sprintf("unknown key %q", key), didYouMean(key, own))
		default:
			theirs = append(theirs, pair)
		}
	}

	if len(theirs) > 0 {
		base += "?" + strings.Join(theirs, "&")
	}

	config.entries = append(config.entries, entry{key: "url", line: line, value: textNode(p.expandVariables(base, line), line)})
	return strings.Join(mine, "&")
}

// queryParameters yields the pairs of a query in order. A key without a value is true.
func queryParameters(query string) func(yield func(key, value string) bool) {
	return func(yield func(key, value string) bool) {
		for pair := range strings.SplitSeq(query, "&") {
			if pair == "" {
				continue
			}

			key, value, ok := strings.Cut(pair, "=")
			if !ok {
				value = "true"
			}

			if !yield(key, value) {
				return
			}
		}
	}
}

// setParameter sets one key of a config; dots lead into mappings.
func (p *uriParser) setParameter(config *node, key, value string, line int) {
	v := textNode(p.uriValue(value, line), line)
	if first, rest, dotted := strings.Cut(key, "."); dotted {
		inner := config.child(first, mappingNode, line)
		inner.parseStructured()
		if inner.kind == mappingNode {
			config, key = inner, rest
		}
	}

	p.addParameter(config, key, v)
}

func (p *uriParser) addParameter(config *node, key string, value *node) {
	if config.findEntry(key) != nil {
		p.fail(value.line, key, "appears twice", "keep one of them")
		return
	}

	config.entries = append(config.entries, entry{key: key, line: value.line, value: value})
}

// uriValue decodes a part of a URI.
func (p *uriParser) uriValue(s string, line int) string {
	out, err := url.PathUnescape(s)
	if err != nil {
		// A percent sign that escapes nothing stands for itself.
		out = s
	}

	return p.expandVariables(out, line)
}

func (p *uriParser) expandVariables(s string, line int) string {
	out, _, err := expandText(s, p.lookupEnv)
	if err != nil {
		p.fail(line, "", err.Error(), interpolationHint(err))
	}

	if !utf8.ValidString(out) {
		p.fail(line, "", "is not UTF-8", "")
	}

	return out
}
