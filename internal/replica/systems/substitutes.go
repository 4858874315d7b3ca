package systems

import (
	"errors"
	"log/slog"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// checkSubstitutes refuses a choice about values that the source can't have, or that the target holds as they are.
func checkSubstitutes(source, target message.System, choices db.Choices) error {
	isFromMySQL, isToPostgres := source == message.SystemMySQL, target == message.SystemPostgres
	switch {
	case choices.ZeroDates != "" && (!isFromMySQL || !isToPostgres && target != message.SystemClickHouse):
		return errors.New("--zero-dates (zero_dates) is only for a sync from MySQL to PostgreSQL or ClickHouse")
	case choices.NULChars != "" && (!isFromMySQL || !isToPostgres):
		return errors.New("--nul-chars (nul_chars) is only for a sync from MySQL to PostgreSQL")
	}

	return nil
}

// warnOfSubstitutes returns a db.Options.OnSubstitute that warns once for each column.
func warnOfSubstitutes(log *slog.Logger) func(table db.Name, column, change string) {
	type tableColumn struct {
		table  db.Name
		column string
	}

	var mu sync.Mutex
	hasWarned := map[tableColumn]bool{}

	return func(table db.Name, column, change string) {
		mu.Lock()
		defer mu.Unlock()

		if key := (tableColumn{table, column}); !hasWarned[key] {
			hasWarned[key] = true
			log.Warn(change, "table", table.String(), "column", column)
		}
	}
}
