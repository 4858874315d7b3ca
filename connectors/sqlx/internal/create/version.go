package create

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
)

// textType matches the types of new columns that compare as text.
var textType = regexp.MustCompile(`(?i)^$|text|char|json`)

// checkVersion refuses a new table that the output couldn't use, since it can't compare its versions.
func checkVersion(cfg *config.Endpoint, columns []inferredColumn, typeOf func(*inferredColumn) string) error {
	if cfg.Version == "" {
		return nil
	}

	i := slices.IndexFunc(columns, func(column inferredColumn) bool { return changes.SameName(column.name, cfg.Version) })
	if i < 0 {
		return fmt.Errorf("no message of the first transaction has the field %q of the version", cfg.Version)
	}

	if columns[i].name = cfg.Version; textType.MatchString(typeOf(&columns[i])) {
		return fmt.Errorf(`the version %q would get a text column, in which "9" comes after "10"; give it the type int, decimal or timestamptz with the step cast`, cfg.Version)
	}

	return nil
}
