package catalog

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// StoreGroup has the routes that reach one checkpoint store with the same login.
type StoreGroup struct {
	// Routes is never empty. If Err is set, it has one route, of which only the name may be known.
	Routes []*route.Spec
	// Err says why this node cannot open the store: the route is unreadable, or it is ErrLocalStore.
	Err error
	// Local is the name of the store with ErrLocalStore.
	Local string

	settings storeSettings
}

// storeSettings has either the checkpoint_store of a route, or the settings of its transactional output.
type storeSettings struct {
	url        string
	outputType string
	output     any
}

// GroupByStore groups routes by their checkpoint store. It opens no store.
func (c *Catalog) GroupByStore(entries []Entry) (groups []StoreGroup) {
	for _, entry := range entries {
		group := c.newStoreGroup(entry)
		at := slices.IndexFunc(groups, group.sharesStore)
		if at < 0 {
			groups = append(groups, group)
			continue
		}

		groups[at].Routes = append(groups[at].Routes, group.Routes...)
	}

	return groups
}

func (g StoreGroup) sharesStore(other StoreGroup) bool {
	return g.Err == nil && other.Err == nil && g.settings.url == other.settings.url &&
		g.settings.outputType == other.settings.outputType && reflect.DeepEqual(g.settings.output, other.settings.output)
}

func (c *Catalog) newStoreGroup(entry Entry) StoreGroup {
	group := StoreGroup{Routes: []*route.Spec{{Name: entry.Name}}}
	if group.Err = entry.Route.CheckFormat(entry.Name); group.Err != nil {
		return group
	}

	def, err := c.decodeStored(entry, entry.Route.Spec)
	if group.Err = err; err != nil {
		return group
	}

	spec := def.Spec
	group.Routes[0] = spec
	switch {
	case spec.StoreLocality() == route.NodeLocal:
		group.Local, group.Err = route.MaskURL(spec.CheckpointStore), ErrLocalStore
	case def.sink.Repeat != route.RepeatByTransaction:
		group.settings.url = cmp.Or(spec.CheckpointStore, "coordinator")
	case def.sink.Locality == route.NodeLocal && !spec.SharedStorage:
		group.Local, group.Err = spec.Output.Type, ErrLocalStore
	default:
		group.settings = storeSettings{outputType: spec.Output.Type, output: spec.Output.Config}
		if sharer, ok := spec.Output.Config.(connectors.StoreSharer); ok {
			group.settings.output = sharer.StoreSettings()
		}
	}

	return group
}
