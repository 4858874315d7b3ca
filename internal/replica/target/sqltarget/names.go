package sqltarget

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
)

// MaxNameChars is the length of the longest name.
const MaxNameChars = 64

// ShortName returns a name that MySQL allows for an index.
func ShortName(name string) string {
	if utf8.RuneCountInString(name) <= MaxNameChars && !strings.EqualFold(name, "primary") {
		return name
	}

	hash := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%.55s_%x", name, hash[:4])
}

// SourceIndexName returns the name in the source of an index that was created for it. Tables and indexes
// of SQLite share their names, so the index by_name of the table people is called by_name@people.
func SourceIndexName(name string) string {
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		return name[:at]
	}

	return name
}

// FlatName returns the name of a table in a database without schemas.
func FlatName(name db.Name) string {
	if name.Schema == "" {
		return name.Table
	}

	return name.Schema + "_" + name.Table
}

// ContainsName ignores the letter case.
func ContainsName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
}

// SplitDetails returns the parts of "CHARACTER SET x COLLATE y". Older servers say utf8 for utf8mb3.
func SplitDetails(details string) (charset, collation string) {
	charset, collation, _ = strings.Cut(strings.TrimPrefix(details, "CHARACTER SET "), " COLLATE ")
	if charset == "utf8" {
		return "utf8mb3", "utf8mb3" + strings.TrimPrefix(collation, "utf8")
	}

	return charset, collation
}
