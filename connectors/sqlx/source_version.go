package sqlx

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
)

// lowestVersions are the oldest servers that a feature works with, such as "10.6".
type lowestVersions struct {
	feature                  string
	postgres, mysql, mariadb string
}

var (
	cursorVersions = lowestVersions{feature: "the sqlx input", postgres: "11", mysql: "5.7", mariadb: "10.3"}
	// queueVersions have SKIP LOCKED.
	queueVersions = lowestVersions{feature: "a queue table", postgres: "11", mysql: "8.0", mariadb: "10.6"}
)

// versionSQL gives the text for lowestVersions.check, in PostgreSQL, MySQL and MariaDB.
const versionSQL = "SELECT version()"

// versionPattern skips the number that MariaDB puts before its own for old clients.
var versionPattern = regexp.MustCompile(`^(PostgreSQL |5\.5\.5-)?(\d+(?:\.\d+)?)`)

// check returns a permanent error if the server is too old. It accepts a server that it doesn't know.
func (v lowestVersions) check(version string) error {
	match := versionPattern.FindStringSubmatch(version)
	if match == nil {
		return nil
	}

	server, lowest := "MySQL", v.mysql
	if match[1] == "PostgreSQL " {
		server, lowest = "PostgreSQL", v.postgres
	} else if strings.Contains(version, "MariaDB") {
		server, lowest = "MariaDB", v.mariadb
	}

	if slices.Compare(versionNumbers(match[2]), versionNumbers(lowest)) >= 0 {
		return nil
	}

	return connectors.Permanent(fmt.Errorf("%s needs %s %s or later, and the server has version %s", v.feature, server, lowest, match[2]), "upgrade the server")
}

// checkServer asks the server for its version. SQLite is a part of this program.
func (v lowestVersions) checkServer(ctx context.Context, d dialect, db *sql.DB) error {
	if d == dialectSQLite {
		return nil
	}

	var version string
	if err := db.QueryRowContext(ctx, versionSQL).Scan(&version); err != nil {
		return err
	}

	return v.check(version)
}

func versionNumbers(version string) []int {
	first, second, _ := strings.Cut(version, ".")
	major, _ := strconv.Atoi(first)
	minor, _ := strconv.Atoi(second)
	return []int{major, minor}
}
