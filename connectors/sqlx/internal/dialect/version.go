package dialect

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

// LowestVersions are the oldest servers that a feature works with, such as "10.6".
type LowestVersions struct {
	Feature                  string
	Postgres, MySQL, MariaDB string
}

var (
	CursorVersions = LowestVersions{Feature: "this input", Postgres: "11", MySQL: "5.7", MariaDB: "10.3"}
	// QueueVersions have SKIP LOCKED.
	QueueVersions = LowestVersions{Feature: "a queue table", Postgres: "11", MySQL: "8.0", MariaDB: "10.6"}
)

// VersionSQL gives the text for LowestVersions.check, in PostgreSQL, MySQL and MariaDB.
const VersionSQL = "SELECT version()"

// versionPattern skips the number that MariaDB puts before its own for old clients.
var versionPattern = regexp.MustCompile(`^(PostgreSQL |5\.5\.5-)?(\d+(?:\.\d+)?)`)

// Check returns a permanent error if the server is too old. It accepts a server that it doesn't know.
func (v LowestVersions) Check(version string) error {
	match := versionPattern.FindStringSubmatch(version)
	if match == nil {
		return nil
	}

	server, lowest := "MySQL", v.MySQL
	if match[1] == "PostgreSQL " {
		server, lowest = "PostgreSQL", v.Postgres
	} else if strings.Contains(version, "MariaDB") {
		server, lowest = "MariaDB", v.MariaDB
	}

	if slices.Compare(versionNumbers(match[2]), versionNumbers(lowest)) >= 0 {
		return nil
	}

	return connectors.Permanent(fmt.Errorf("%s needs %s %s or later, and the server has version %s", v.Feature, server, lowest, match[2]), "upgrade the server")
}

// CheckServer asks the server for its version. SQLite is a part of this program.
func (v LowestVersions) CheckServer(ctx context.Context, d Dialect, db *sql.DB) error {
	if d == SQLite {
		return nil
	}

	var version string
	if err := db.QueryRowContext(ctx, VersionSQL).Scan(&version); err != nil {
		return err
	}

	return v.Check(version)
}

func versionNumbers(version string) []int {
	first, second, _ := strings.Cut(version, ".")
	major, _ := strconv.Atoi(first)
	minor, _ := strconv.Atoi(second)
	return []int{major, minor}
}
