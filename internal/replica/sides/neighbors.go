package sides

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// side is a source or a target, with the syncs that write into it.
type side struct {
	db.Site
	locator   db.Locator
	neighbors []*neighbor
	// Unread has a warning for each state that the user may not read.
	Unread []db.Problem
}

// neighbor is what a database says about a sync that writes into it.
type neighbor struct {
	state.Head
	schema, name string
	scope        state.Scope
	// tables has those that it owns, by their resolved names.
	tables map[db.Name]*state.Table
	// likeness compares its source with the opposite side.
	likeness db.Likeness
}

// readSide finds the owners of some tables at least.
func readSide(ctx context.Context, locator db.Locator, tables []db.Name) (*side, error) {
	site, err := locator.Locate(ctx)
	if err != nil {
		return nil, err
	}

	names := []string{state.HeadItem, state.ScopeItem}
	for _, table := range tables {
		for _, schema := range []string{"", cmp.Or(table.Schema, site.DefaultSchema)} {
			names = append(names, state.TablePrefix+(&state.Table{Name: db.Name{Schema: schema, Table: table.Table}}).Hash())
		}
	}

	found := map[string]*neighbor{}
	unread, err := locator.ReadSyncs(ctx, names, func(item db.SyncItem) {
		key := item.Sync + " " + item.Schema
		if found[key] == nil {
			found[key] = &neighbor{schema: item.Schema, name: item.Sync, tables: map[db.Name]*state.Table{}}
		}

		found[key].add(site, item)
	})

	read := &side{Site: site, locator: locator, Unread: unread}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if found[key].Slot != "" {
			read.neighbors = append(read.neighbors, found[key])
		}
	}

	return read, err
}

// add skips a damaged item, which stops only its own sync.
func (n *neighbor) add(site db.Site, item db.SyncItem) {
	switch {
	case item.Name == state.HeadItem:
		_ = json.Unmarshal([]byte(item.Value), &n.Head)
	case item.Name == state.ScopeItem:
		_ = json.Unmarshal([]byte(item.Value), &n.scope)
	case strings.HasPrefix(item.Name, state.TablePrefix):
		var table state.Table
		if json.Unmarshal([]byte(item.Value), &table) != nil || table.IsGone {
			return
		}

		if table.Base = nil; table.Live != nil { // the columns would only take memory
			table.Live = &db.Table{Name: table.Live.Name, Storage: table.Live.Storage}
		}

		site.DefaultSchema = n.schema
		n.tables[site.Resolve(table.Name)] = &table
	}
}

// isHome reports whether a sync keeps its state in the schema of the URL.
func (s *side) isHome(sync *neighbor) bool {
	return s.Resolve(db.Name{Schema: sync.schema}) == s.Resolve(db.Name{})
}

// isReadInto reports whether a table of this side is the one that a sync writes into one of its own.
func (s *side) isReadInto(name db.Name, owned *state.Table) bool {
	if owned.Live == nil {
		return owned.Name.Table == name.Table
	}

	return s.Resolve(owned.Live.Name) == s.Resolve(name)
}

// recognizeAll asks whether this side is the source of the syncs that write into the opposite one.
func (s *side) recognizeAll(ctx context.Context, syncs []*neighbor) (err error) {
	for _, sync := range syncs {
		if sync.likeness, err = recognize(ctx, s.locator, s.Identity, sync.Head, sync.tables); err != nil {
			return err
		}
	}

	return nil
}

// recognize compares a db.Source or a db.Session with the source of a sync.
func recognize(ctx context.Context, database any, identity string, sync state.Head, tables map[db.Name]*state.Table) (db.Likeness, error) {
	recognizer, ok := database.(db.Recognizer)
	switch {
	case sync.Identity != identity:
		return db.Foreign, nil
	case !ok:
		return db.Same, nil
	}

	origin := db.Origin{Server: sync.Server, Slot: sync.Slot, Position: sync.Position}
	for _, table := range tables {
		if table.Live != nil {
			origin.Tables = append(origin.Tables, table.Live)
		}
	}

	return recognizer.Recognize(ctx, origin)
}

// forgetInherited removes the syncs that two servers both have. One is a clone of the other, and nothing says which.
func forgetInherited(source, target *side) {
	count := map[string]int{}
	for _, sync := range slices.Concat(source.neighbors, target.neighbors) {
		count[sync.Slot]++
	}

	isInherited := func(sync *neighbor) bool { return count[sync.Slot] > 1 }
	source.neighbors, target.neighbors = slices.DeleteFunc(source.neighbors, isInherited), slices.DeleteFunc(target.neighbors, isInherited)
}

// DisownTaken forgets the gone tables that another sync writes now, so that no Finisher drops them.
func DisownTaken(ctx context.Context, session db.Session, owned map[db.Name]db.OwnedTable) error {
	var gone []db.Name
	for name, table := range owned {
		if table.IsGone {
			gone = append(gone, name)
		}
	}

	locator, ok := session.(db.Locator)
	if !ok || len(gone) == 0 {
		return nil
	}

	target, err := readSide(ctx, locator, gone)
	if err != nil {
		return err
	}

	for _, name := range gone {
		if slices.ContainsFunc(target.neighbors, func(other *neighbor) bool { return other.tables[target.Resolve(name)] != nil }) {
			delete(owned, name)
		}
	}

	return nil
}
