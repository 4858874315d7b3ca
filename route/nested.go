package route

import "reflect"

// InputEndpoint is an input inside another endpoint, such as those of sequence.
type InputEndpoint struct {
	Endpoint
	// Capabilities is what the input, as configured, declares.
	Capabilities SourceCapabilities
}

var inputEndpointType = reflect.TypeFor[InputEndpoint]()

// InputWrapper is the config of an endpoint whose value is itself an input, such as
// reader: {file: {path: …}}.
type InputWrapper interface{ WrappedInput() *InputEndpoint }

func (d *decoder) decodeInput(n *node, path string) (out InputEndpoint) {
	out.Endpoint = d.decodeEndpoint(n, Input, path)
	if t, ok := d.types.Endpoint(out.Type); ok && t.Source != nil && out.Config != nil {
		out.Capabilities = t.Source(out.Config)
	}

	if out.Capabilities.Split != "" {
		d.fail(n, path, "cannot be split into partitions inside of another endpoint", "remove partitions, or use a route of its own")
	}

	if len(out.Middlewares) > 0 {
		d.fail(n, joinPath(path, n.findList().key), "cannot be used on an input inside of another endpoint", "list them beside the outer endpoint")
	}

	return out
}
