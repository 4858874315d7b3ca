package lease

// Once is the prefix of the keys under which a route remembers the effects of its handler.
func (k Keys) Once(route string) string { return k.routePrefix("once/", []string{route}) }

// Fence returns a comparison that holds while the run owns its partition. A transaction with it is
// refused once another run could have begun.
func (o *Owners) Fence(owned Owned) Compare {
	return ValueIs(o.keys.Owner(owned.Route, owned.Partition), owned.ownerValue)
}
