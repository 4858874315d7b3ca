package synccmd

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/message"
)

// unusedPatterns returns a warning for each pattern that matches nothing. A misspelt one would leave out a table,
// or copy a column that should stay private. It ignores errors, since the check of the sync reports them.
func (o *syncOptions) unusedPatterns(ctx context.Context) (warnings []string) {
	if reflect.ValueOf(o.Selection).IsZero() {
		return nil
	}

	config := o.Config
	config.Selection = db.Selection{Tables: o.Selection.Tables}
	unfiltered, err := systems.Open(config)
	if err != nil {
		return nil
	}
	defer unfiltered.Close()

	placements, err := unfiltered.Placements(ctx)
	if err != nil || len(placements) == 0 {
		return nil
	}

	// Only MySQL may ignore the case of names, and only MongoDB has no list of columns.
	var tables, columns [][]string
	fold := func(name string) string { return name }
	system := placements[0].From.System
	if system == message.SystemMySQL {
		fold = strings.ToLower
	}

	for _, placement := range placements {
		schema, table := fold(placement.From.Name.Schema), fold(placement.From.Name.Table)
		tables = append(tables, []string{schema, table})
		for _, column := range placement.From.Columns {
			columns = append(columns, []string{schema, table, fold(column.Name)})
		}
	}

	check := func(flag, kind string, patterns []string, names [][]string) {
		for _, pattern := range patterns {
			if !slices.ContainsFunc(names, func(name []string) bool { return db.Matches(fold(pattern), name...) }) {
				warnings = append(warnings, fmt.Sprintf("%s: %s matches no %s (check its spelling)", flag, pattern, kind))
			}
		}
	}
	check("--tables", "table", o.Selection.Tables, tables)
	check("--exclude-tables", "selected table", o.Selection.ExcludedTables, tables)
	if system != message.SystemMongoDB {
		check("--exclude-columns", "selected column", o.Selection.ExcludedColumns, columns)
	}

	return warnings
}
