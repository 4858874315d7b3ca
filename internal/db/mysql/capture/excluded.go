package capture

import (
	"fmt"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/fault"
)

// refuseLeak stops at a statement that takes a column out of the reach of its pattern. Afterwards, nothing tells that
// column from a new one.
func (s *server) refuseLeak(statement *binlog.Alteration) error {
	table := statement.Table
	for _, rename := range statement.Renamed {
		if name := table.Table + "." + rename.To; !s.hasColumn(table, rename.From) && s.hasColumn(table, rename.To) {
			return fault.Permanent(fmt.Errorf("the excluded column %s.%s is %s now, so its values would be copied", table.Table, rename.From, name),
				"add "+name+" to --exclude-columns or exclude_columns; to copy it after all, remove that pattern once the sync has caught up")
		}
	}

	return nil
}
