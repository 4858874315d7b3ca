package connectors

// ForPreview returns a registry whose middlewares can change nothing outside of their Env.Scope. It has no
// endpoints, and lacks the middlewares that have New without NewPreview, such as handlers.
func (r *Registry) ForPreview() *Registry {
	isolated := NewRegistry(nil, nil).WithAccess(r.access)
	for name, t := range r.middlewares {
		if t.New == nil || t.NewPreview != nil {
			t.New = t.NewPreview
			isolated.middlewares[name] = t
		}
	}

	return isolated
}
