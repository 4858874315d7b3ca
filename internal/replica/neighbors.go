package replica

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

// side is a source or a target, with the syncs that write into it.
type side struct {
	db.Site
	locator   db.Locator
	neighbors []*neighbor
	// unread has a warning for each state that the user may not read.
	unread []db.Problem
}

// neighbor is what a database says about a sync that writes into it.
type neighbor struct {
	head
	schema, name string
	scope        Scope
	// tables has those that it owns, by their resolved names.
	tables map[db.Name]*tableState
	// likeness compares its source with the opposite side.
	likeness db.Likeness
}

// readSide finds the owners of some tables at least.
func readSide(ctx context.Context, locator db.Locator, tables []db.Name) (*side, error) {
	site, err := locator.Locate(ctx)
	if err != nil {
		return nil, err
	}

	names := []string{headItem, scopeItem}
	for _, table := range tables {
		for _, schema := range []string{"", cmp.Or(table.Schema, site.DefaultSchema)} {
			names = append(names, tablePrefix+(&tableState{Name: db.Name{Schema: schema, Table: table.Table}}).hash())
		}
	}

	found := map[string]*neighbor{}
	unread, err := locator.ReadSyncs(ctx, names, func(item db.SyncItem) {
		key := item.Sync + " " + item.Schema
		if found[key] == nil {
			found[key] = &neighbor{schema: item.Schema, name: item.Sync, tables: map[db.Name]*tableState{}}
		}

		found[key].add(site, item)
	})

	read := &side{Site: site, locator: locator, unread: unread}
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
	case item.Name == headItem:
		_ = json.Unmarshal([]byte(item.Value), &n.head)
	case item.Name == scopeItem:
		_ = json.Unmarshal([]byte(item.Value), &n.scope)
	case strings.HasPrefix(item.Name, tablePrefix):
		var table tableState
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
func (s *side) isReadInto(name db.Name, owned *tableState) bool {
	if owned.Live == nil {
		return owned.Name.Table == name.Table
	}

	return s.Resolve(owned.Live.Name) == s.Resolve(name)
}

// recognizeAll asks whether this side is the source of the syncs that write into the opposite one.
func (s *side) recognizeAll(ctx context.Context, syncs []*neighbor) (err error) {
	for _, sync := range syncs {
		if sync.likeness, err = recognize(ctx, s.locator, s.Identity, sync.head, sync.tables); err != nil {
			return err
		}
	}

	return nil
}

// recognize compares a db.Source or a db.Session with the source of a sync.
func recognize(ctx context.Context, database any, identity string, sync head, tables map[db.Name]*tableState) (db.Likeness, error) {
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
