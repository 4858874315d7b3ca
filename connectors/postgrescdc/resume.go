package postgrescdc

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// A view continues after a table's name and a row's key. Migrations may have changed the order of both.

// keepOrder sorts tables by the names under which the copy first saw them. The position gets the names of those that
// were renamed or created since the last view, because their changes in the log may have other ones.
func (r *reader) keepOrder(tables []copiedTable) error {
	state, earlier := *r.next.backfill, r.copier.names
	state.Names = map[uint32]string{}
	maps.Copy(state.Names, r.next.backfill.Names)

	isTaken := map[string]bool{}
	for i := range tables {
		tables[i].copyName = cmp.Or(state.Names[tables[i].OID], earlier[tables[i].OID])
		isTaken[tables[i].copyName] = true
	}

	names := map[uint32]string{}
	for i := range tables {
		table := &tables[i]
		isNew := table.copyName == ""
		if isNew && isTaken[table.QuotedName] {
			table.copyName = fmt.Sprintf("%s %d", table.QuotedName, table.OID)
			if table.QuotedName == state.Table || r.config.Partitions > 1 {
				if err := r.reportReordered(table.catalogTable); err != nil {
					return err
				}
			}
		}

		table.copyName = cmp.Or(table.copyName, table.QuotedName)
		if names[table.OID] = table.copyName; table.copyName != table.QuotedName || isNew && earlier != nil {
			state.Names[table.OID] = table.copyName
		}
	}

	slices.SortFunc(tables, func(a, b copiedTable) int { return strings.Compare(a.copyName, b.copyName) })
	r.next.backfill, r.copier.names = &state, names
	return nil
}

func (t *catalogTable) keyStamp() changes.KeyStamp {
	writers := lists.Map(t.keyNames(), func(name string) uint32 { return t.column(name).Writer })
	return changes.KeyStamp{Order: hashText(fmt.Sprint(t.OID, t.keyOrder())), Columns: hashText(fmt.Sprint(writers)), Files: hashText(fmt.Sprint(t.Storage.Files))}
}

// checkLastKey checks that the key in the position still divides a table into the copied rows and the others.
func (r *reader) checkLastKey(table *copiedTable) error {
	state := r.next.backfill
	if table.copyName != state.Table {
		return nil
	}

	if _, _, ok := table.bindKey(state.Key); !ok {
		return r.copyGap(fmt.Errorf("the key of %s was changed during its first copy: %w", table.QuotedName, connectors.ErrGap))
	}

	was, is := state.Stamp, table.keyStamp()
	if was != (changes.KeyStamp{}) && (was.Order != is.Order || was.Columns != is.Columns && was.Files != is.Files) {
		return r.reportReordered(table.catalogTable)
	}

	return nil
}

func (r *reader) reportReordered(table *catalogTable) error {
	const event = "was replaced or had its key altered during its first copy, so rows may be missing or come twice"
	if r.config.Consume == "snapshot" {
		return r.copyGap(fmt.Errorf("table %s %s: %w", table.QuotedName, event, connectors.ErrGap))
	}

	return r.watcher.reportFact(cdc.Rewritten, table.QuotedName, event)
}
