package connectors

import "maps"

// NewSource is the type of Type.NewSource.
type NewSource func(config any, site Site) (Source, error)

// WithSources returns a registry in which wrap has replaced the constructor of each source. A
// wrapper of a source or of its readers needs the method Unwrap, see As.
func (r *Registry) WithSources(wrap func(build NewSource) NewSource) *Registry {
	out := *r
	out.endpoints = maps.Clone(r.endpoints)
	for name, t := range out.endpoints {
		if t.NewSource != nil {
			t.NewSource = wrap(t.NewSource)
			out.endpoints[name] = t
		}
	}

	return &out
}

// NewSink is the type of Type.NewSink.
type NewSink func(config any, site Site) (Sink, error)

// WithSinks returns a registry in which wrap has replaced the constructor of each sink. A run doesn't
// unwrap a sink, so the new constructor should return one of the same type.
func (r *Registry) WithSinks(wrap func(build NewSink) NewSink) *Registry {
	out := *r
	out.endpoints = maps.Clone(r.endpoints)
	for name, t := range out.endpoints {
		if t.NewSink != nil {
			t.NewSink = wrap(t.NewSink)
			out.endpoints[name] = t
		}
	}

	return &out
}
