package route

import "strings"

// EndpointImplier is a config in which a URL may stand for a whole endpoint.
type EndpointImplier interface {
	// ImplyEndpoints is called before Validate. decode returns the output whose only setting is url, or nil if
	// no type has its scheme.
	ImplyEndpoints(decode func(url string) *Endpoint)
}

// implyEndpoints reports the errors of these endpoints at the entry of the config.
func (d *decoder) implyEndpoints(config EndpointImplier, e *entry, path string) {
	config.ImplyEndpoints(func(url string) *Endpoint {
		scheme, _, _ := strings.Cut(url, "://")
		t := schemesOf(d.types)[scheme]
		if !t.uri.Driver {
			return nil
		}

		return new(d.decodeEndpoint(mappingOf(t.endpoint.Name, mappingOf("url", textNode(url, e.line))), Output, path))
	})
}
