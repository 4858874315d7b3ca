package route

import (
	"cmp"
	_ "embed" // for the start of the page
	"errors"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/expr"
)

// Summarizer is implemented by configs with an introduction in the documentation,
// in Markdown.
type Summarizer interface{ Summary() string }

// Document returns the reference pages by their paths in one folder: the keys of a route, the
// middlewares, expressions and their functions, and a page for each endpoint. They come from the types that the decoder uses.
// It fails if the decoder refuses an example.
func Document(types Types) (map[string]string, error) {
	shared := findSharedMappings(types)
	pages := map[string]string{
		"configuration.md": routePage(types, shared),
		"middlewares.md":   middlewarePage(types, shared),
		"expressions.md":   expr.SyntaxReference(generatedNote),
		"functions.md":     expr.Reference(generatedNote),
	}

	for _, name := range types.EndpointNames() {
		endpoint, _ := types.Endpoint(name)
		text, err := endpointPage(endpoint, types, shared)
		if err != nil {
			return nil, fmt.Errorf("example of %s: %w", name, err)
		}

		pages["connectors/"+name+".md"] = text
	}

	return pages, nil
}

const (
	generatedNote = "<!-- Generated from the Go types; see route.Document. -->"
	keysHeader    = "| Key | Takes | Default | Meaning |\n|---|---|---|---|"
)

func routePage(types Types, shared sharedMappings) string {
	p := page{shared: shared}
	p.text(documentHead)
	p.text("## Route keys\n\n" + keysHeader)
	p.row("`input`", "an endpoint", "required", "Where records come from: one of the [endpoints](#endpoints).")
	p.row("`handler`", "a name, or a name with its keys", "", handlerDoc+" See [handlers](../../guides/extend.md).")
	p.row("`output`", "an endpoint", "`null`", "Where records go. Without an output they are discarded.")
	p.writeFields(fieldsOf(reflect.TypeFor[routeKeys]()), "")
	p.writeIgnored(tuningRouteKeys)
	p.text("\n" + storesDocument(types))

	p.text("\n## Endpoints\n\n| Endpoint | Use |\n|---|---|")
	for _, name := range types.EndpointNames() {
		t, _ := types.Endpoint(name)
		p.row(fmt.Sprintf("[`%s`](connectors/%[1]s.md)", name), sidesText(t.Source != nil, t.Sink != nil))
	}

	p.writeUnsupported("Endpoints", missingNames(unbuiltEndpoints, types.EndpointNames()))
	p.writeSharedMappings()

	return p.b.String()
}

func middlewarePage(types Types, shared sharedMappings) string {
	p := page{shared: shared}
	p.text("# Steps\n\n" + generatedNote)
	p.text("\nList steps under `steps` next to the name of an endpoint, as in [this route](configuration.md). A record passes them from first to last: those of the input, then those of the output.")
	p.writeStepIndex(types.MiddlewareNames())
	p.text("\n`mqbctl help NAME` prints the reference of one step. Several steps take [expressions](expressions.md).")
	p.text("\n`retry` and `dlq` apply to the whole output, wherever you list them. So `steps: [retry, {dlq: …}]` retries a write, and then makes a dead letter.")
	p.text("\nA step is also called a middleware. The key `middlewares`, as in mq-bridge, takes the same list in reverse order, on both sides. An endpoint has only one of the two keys. " +
		"To switch, rename the key and reverse the list: the route keeps its position, its state and its ids.")
	for _, name := range types.MiddlewareNames() {
		t, _ := types.Middleware(name)
		p.text(fmt.Sprintf("\n## `%s`\n\n%s", name, sidesText(t.Input, t.Output)))
		p.writeConfig(name, t.NewConfig(), t.Reserved)
	}

	return p.b.String()
}

func endpointPage(t EndpointType, types Types, shared sharedMappings) (string, error) {
	p := page{shared: shared, docsDir: "../"}
	p.text(fmt.Sprintf("# `%s`\n\n%s", t.Name, generatedNote))
	if t.ManualPage != "" {
		p.text(fmt.Sprintf("\nThis page lists the keys. For common tasks and limits, see [%s](../%s).", path.Base(t.ManualPage), t.ManualPage))
	}

	err := errors.Join(p.writeExamples(Input, t.Inputs, types), p.writeExamples(Output, t.Outputs, types))

	p.text("\n## Reference\n\n" + sidesText(t.Source != nil, t.Sink != nil) +
		" See also the [keys of a route](../configuration.md), and the [guarantees](../ratings.md) with other endpoints.")
	if t.TestedAgainst != "" {
		p.text("\nTested against " + t.TestedAgainst + ".")
	} else {
		p.text("\nIt needs no server, and is tested as it is.")
	}

	reserved := t.Reserved
	if t.Source != nil {
		reserved = withoutStoreKey(reserved)
	}

	p.writeConfig(t.Name, t.NewConfig(), reserved)
	if len(reserved) < len(t.Reserved) {
		p.text("\nOn an input, `checkpoint_store` sets that of the route.")
	}

	return p.b.String(), err
}

// withoutStoreKey removes the reserved key that every input takes, see liftCheckpointStore.
func withoutStoreKey(reserved []string) []string {
	return slices.DeleteFunc(slices.Clone(reserved), func(key string) bool { return key == "checkpoint_store" })
}

// writeExamples shows the first example as a whole route and the others in a table, each with
// its guarantee.
func (p *page) writeExamples(side Side, examples []Example, types Types) error {
	for i, example := range examples {
		text := example.routeText(side)
		spec, err := DecodeRoute("example", text, types)
		if err != nil {
			return err
		}

		guarantee := string(Infer(spec, types).Guarantee)
		switch i {
		case 0:
			p.text(fmt.Sprintf("\nAs an %s, in a route that is **%s**:\n\n```yaml\n%s```", side, guarantee, text))
			continue
		case 1:
			p.text(fmt.Sprintf("\n| Other %ss | Example | Guarantee |\n|---|---|---|", side))
		}

		p.row(example.Title, "`"+example.YAML+"`", guarantee)
	}

	return nil
}

// routeText returns a route with the example on one side.
func (e Example) routeText(side Side) string {
	input, output := e.YAML, cmp.Or(e.OtherSide, `file: {path: "/out/${partition}.jsonl"}`)
	if side == Output {
		input, output = cmp.Or(e.OtherSide, `file: {path: /in/orders.jsonl}`), e.YAML
	}

	return "input:\n  " + input + "\noutput:\n  " + output + "\n"
}

//go:embed document.md
var documentHead string

type page struct {
	b      strings.Builder
	shared sharedMappings
	// docsDir leads from the page to the folder of all generated pages, for links.
	docsDir string
}

func (p *page) text(s string) { p.b.WriteString(s + "\n") }

func (p *page) row(cells ...string) {
	for i, c := range cells {
		cells[i] = strings.ReplaceAll(c, "|", `\|`)
	}

	p.text("| " + strings.Join(cells, " | ") + " |")
}

func (p *page) writeConfig(name string, config any, reserved []string) {
	if s, ok := config.(Summarizer); ok {
		p.text("\n" + s.Summary())
	}

	t := reflect.TypeOf(config).Elem()
	if t.Kind() == reflect.Struct && len(fieldsOf(t)) > 0 && !isFreeMapping(t) {
		if _, ok := config.(ScalarConfig); ok {
			p.text(fmt.Sprintf("\nShort form: `%s: <%s>`", name, fieldsOf(t)[0].name))
		}

		p.text("\n" + keysHeader)
		p.writeFields(fieldsOf(t), "")
	}

	p.writeUnsupported("Keys", reservedNames(slices.DeleteFunc(slices.Clone(reserved), isIgnored)))
	p.writeIgnored(slices.DeleteFunc(slices.Clone(reserved), func(key string) bool { return !isIgnored(key) }))
}

func (p *page) writeIgnored(reserved []string) {
	if len(reserved) > 0 {
		p.text("\nKeys without an effect: " + codeList(reservedNames(reserved)) + ".")
	}
}

func (p *page) writeUnsupported(what string, names []string) {
	if len(names) > 0 {
		p.text("\n" + what + " that are not supported yet: " + codeList(names) + ".")
	}
}

func (p *page) writeMapping(f field, key string) {
	doc := endSentence(f.doc)
	sharedKey, fields := p.shared.split(indirect(f.typ))
	if sharedKey != "" {
		doc += fmt.Sprintf(" It takes the [shared keys of `%s`](%sconfiguration.md#%[1]s).", sharedKey, p.docsDir)
	}

	if doc != "" {
		p.row("`"+key+"`", "a mapping", "", strings.TrimSpace(doc))
	}

	p.writeFields(fields, key+".")
}

func (p *page) writeFields(fields []field, prefix string) {
	for _, f := range fields {
		key := prefix + f.name
		if len(nestedFields(f.typ)) > 0 {
			p.writeMapping(f, key)
			continue
		}

		takes := kindName(f.typ, f.name)
		if f.enum != nil {
			takes = codeList(f.enum)
		}

		if f.separator != "" {
			takes += " or a list"
		}

		takes += boundsText(f)
		doc := endSentence(f.doc)
		if f.alias != "" {
			doc += fmt.Sprintf(" Also written as `%s`.", f.alias)
		}

		if f.later != nil {
			doc += " Not supported yet: " + codeList(f.later) + "."
		}

		if f.secret {
			doc += " Hidden in all output."
		}

		p.row("`"+key+"`", takes, defaultText(f), strings.TrimSpace(doc))
	}
}

func defaultText(f field) string {
	switch {
	case f.required:
		return "required"
	case !f.hasDefault || f.def == "":
		return ""
	}

	return "`" + f.def + "`"
}

func boundsText(f field) string {
	show := func(s string) string {
		if f.typ == durationType {
			if d, err := time.ParseDuration(s); err == nil && durationUnit(f.name) == time.Millisecond {
				return fmt.Sprint(d.Milliseconds())
			}
		}

		return s
	}
	switch {
	case f.min != "" && f.max != "":
		return fmt.Sprintf(", %s to %s", show(f.min), show(f.max))
	case f.min != "":
		return ", at least " + show(f.min)
	case f.max != "":
		return ", at most " + show(f.max)
	}

	return ""
}

// endSentence adds the period to a doc tag. The first letter does not change, because
// it may belong to a value.
func endSentence(s string) string {
	if s == "" || strings.HasSuffix(s, ".") {
		return s
	}

	return s + "."
}

func sidesText(input, output bool) string {
	switch {
	case input && output:
		return "Input and output."
	case input:
		return "Input only."
	}

	return "Output only."
}

func codeList(names []string) string {
	if len(names) == 0 {
		return "nothing"
	}

	return "`" + strings.Join(names, "`, `") + "`"
}

// missingNames returns the names in all that are not in have.
func missingNames(all, have []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(have, name) })
}
