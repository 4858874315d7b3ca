package mysqlschema

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// Inventory names what the databases of some tables have besides tables, for a move into another system. hidden has the kinds
// of which the user may not see all. It changes the settings of the connection.
func Inventory(ctx context.Context, conn *sql.Conn, tables []db.Placement) (objects []string, hidden []db.Mismatch, err error) {
	s, err := openSide(ctx, conn, "source")
	if err != nil {
		return nil, nil, err
	}

	isSynced, hasTables := map[db.Name]bool{}, map[string]bool{}
	for _, table := range tables {
		isSynced[table.From.Name], hasTables[table.From.Name.Schema] = true, true
	}

	databases := slices.Sorted(maps.Keys(hasTables))
	if err := s.readPrivileges(ctx, databases); err != nil {
		return nil, nil, fmt.Errorf("read the rights: %w", err)
	}

	for _, database := range databases {
		listed, err := s.list(ctx, database)
		if err != nil {
			return nil, nil, err
		}

		for _, found := range listed {
			if found.kind != kindDatabase && found.kind != kindTable && (found.table == "" || isSynced[db.Name{Schema: database, Table: s.fold(found.table)}]) {
				objects = append(objects, found.String())
			}
		}

		hidden = append(hidden, s.listHidden(database)...)
	}

	return objects, hidden, nil
}

func (s *side) listHidden(database string) (hidden []db.Mismatch) {
	for _, kind := range [][2]string{{kindTable, "tables"}, {kindFunction, "routines"}, {kindTrigger, "triggers"}, {kindEvent, "events"}} {
		if found := s.hides(kind[0], database); found != (obstacle{}) {
			hidden = append(hidden, db.Mismatch{Object: "the " + kind[1] + " of " + databaseID(database).String(), What: notCompared + ": " + found.What, Fix: found.Fix})
		}
	}

	return hidden
}
