package route

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// HasCodec reports whether a middleware of the route declares Codec.
func (s *Spec) HasCodec() bool {
	return slices.ContainsFunc(slices.Concat(s.Input.Middlewares, s.Output.nestedMiddlewares()), func(m Middleware) bool { return m.capabilities.Codec })
}

// checkCodecs tells middlewares about their endpoints, and finds the parts of a route that look for
// fields in encoded payloads.
func (d *decoder) checkCodecs(spec *Spec) {
	var outputs []SinkCapabilities
	last := spec
	if spec.Output.sendsTo != nil {
		last = spec.Output.sendsTo
	}

	for _, leg := range last.Outputs() {
		outputs = append(outputs, leg.Endpoint.sink)
	}

	d.showEndpoint(&spec.Input, outputs)
	for i, m := range spec.Input.Middlewares {
		earlier := spec.Input.Middlewares[i+1:]
		if at := slices.IndexFunc(earlier, func(m Middleware) bool { return m.capabilities.ReadsFields }); at >= 0 && m.capabilities.Codec {
			d.warnEncoded(earlier[at].Where, earlier[at].Type, "before "+m.Type+" has decoded them")
		}
	}

	d.checkEncodedOutput(&spec.Output, "", outputs)
}

// checkEncodedOutput checks an output and its branches. encoder names the middleware above it that
// encodes payloads, or is "".
func (d *decoder) checkEncodedOutput(e *Endpoint, encoder string, outputs []SinkCapabilities) {
	d.showEndpoint(e, outputs)
	for _, m := range slices.Backward(e.Middlewares) {
		if encoder != "" && m.capabilities.ReadsFields {
			d.warnEncoded(m.Where, m.Type, "after "+encoder+" has encoded them")
		}

		if m.capabilities.Codec {
			encoder = m.Type
		}
	}

	composed, isComposed := e.Config.(Composed)
	if !isComposed {
		if encoder != "" {
			d.refuseFields(e, encoder)
		}

		return
	}

	if config, ok := composed.(*SwitchConfig); ok && len(config.When) > 0 && encoder != "" {
		d.warnEncoded(e.Where, e.Type, "after "+encoder+" has encoded them")
	}

	if request, ok := composed.(Requester); ok {
		d.checkEncodedOutput(request.Request(), encoder, outputs)
		encoder = "" // the branches get the reply
	}

	for _, branch := range composed.Branches() {
		d.checkEncodedOutput(branch.Endpoint, encoder, outputs)
	}
}

// warnEncoded only warns, since the step may need nothing but metadata.
func (d *decoder) warnEncoded(where, step, when string) {
	d.warnings = append(d.warnings, fmt.Sprintf("%s: route %s: %s can't see the fields of payloads %s (change their order, unless it uses only metadata)", where, d.route, step, when))
}

// refuseFields refuses the settings of an output that need the fields of a payload.
func (d *decoder) refuseFields(e *Endpoint, encoder string) {
	if e.source == nil {
		return
	}

	if e.isCSV() {
		d.fail(e.source, "output", "csv needs fields, but "+encoder+" has encoded the payload", "to decode, move "+encoder+" to the input")
	}

	if config := e.source.findEntry(e.Type); config != nil {
		for _, setting := range config.value.entries {
			if setting.value.hasPayloadToken() {
				d.fail(setting.value, "output."+e.Type+"."+setting.key, "reads a field, but "+encoder+" has encoded the payload by then",
					"in an earlier step, copy the field to the key, or to metadata for ${metadata:NAME}")
			}
		}
	}
}

func (n *node) hasPayloadToken() bool {
	return strings.Contains(strings.ReplaceAll(n.text, "$${", ""), "${payload:") || slices.ContainsFunc(n.items, (*node).hasPayloadToken) ||
		slices.ContainsFunc(n.entries, func(e entry) bool { return e.value.hasPayloadToken() })
}

func (d *decoder) showEndpoint(e *Endpoint, outputs []SinkCapabilities) {
	for _, m := range e.Middlewares {
		if user, ok := m.Config.(EndpointUser); ok && !d.lacksVariable(e.source) {
			if err := user.UseEndpoint(textSettings(e.Config), outputs); err != nil {
				d.configError(&entry{line: m.source.line, col: m.source.col, value: m.source}, m.Type, err)
			}
		}
	}
}

func textSettings(config any) map[string]string {
	settings := map[string]string{}
	if value := reflect.Indirect(reflect.ValueOf(config)); value.Kind() == reflect.Struct {
		for _, f := range fieldsOf(value.Type()) {
			if f.typ.Kind() == reflect.String && !f.secret {
				settings[f.name] = value.FieldByIndex(f.index).String()
			}
		}
	}

	return settings
}
