package route

// EndpointImplier is a config in which a URL may stand for a whole endpoint.
type EndpointImplier interface {
	// ImplyEndpoints is called before Validate. decode returns an output of a type whose only setting is url.
	ImplyEndpoints(decode func(endpointType, url string) *Endpoint)
}

// implyEndpoints reports the errors of these endpoints at the entry of the config.
func (d *decoder) implyEndpoints(config EndpointImplier, e *entry, path string) {
	config.ImplyEndpoints(func(endpointType, url string) *Endpoint {
		return new(d.decodeEndpoint(mappingOf(endpointType, mappingOf("url", textNode(url, e.line))), Output, path))
	})
}
