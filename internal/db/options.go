package db

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/security/access"
)

var (
	// ErrOrder means that a constraint refused changes, perhaps because they were reordered.
	ErrOrder = errors.New("a constraint of the target refuses a change")
	// ErrTouched means that a table can't be altered until the transaction ends.
	ErrTouched = errors.New("the transaction has changed the table, or one that a foreign key links to it")
	// ErrInterrupted means that a table has to be read again from its start, in a new Snapshot.
	ErrInterrupted = errors.New("reading was interrupted")
	// ErrDeadlock means that two loads have waited for each other. This one can be repeated after a Rollback.
	ErrDeadlock = errors.New("two loads have the same rows")
	// ErrValue means that the target can't hold a value.
	ErrValue = errors.New("a value doesn't fit")
	// ErrUnreadable means that no stream gets past a place in the log.
	ErrUnreadable = errors.New("the log can't be read")
)

// MissingError says that the target lacks a table, or one of its columns.
type MissingError struct {
	Table  Name
	Column string
}

func (e *MissingError) Error() string {
	if e.Column == "" {
		return "the target has no table " + e.Table.String()
	}

	return "the target's table " + e.Table.String() + " has no column " + e.Column
}

// Options configure a Source or a Target. Each system has the functions NewSource(Options) and
// NewTarget(Options), which don't connect.
type Options struct {
	URL string
	// Sync names the sync in its target. It has at most 40 lower-case letters, digits and underscores.
	Sync   string
	TLS    *tls.Config
	Access *access.Rules
	Log    *slog.Logger
	// Advice is how commands in advice name the sync.
	Advice remedy.Sync
	// Selection is for a source, and Values for a target.
	Selection Selection
	Values    colconv.Settings
	// SetsIdentity lets a source alter a table so that the log has its updates and deletes.
	SetsIdentity bool
	Choices      Choices
	// OnSubstitute gets each value that the Choices change, perhaps several times and from several goroutines. It may be nil.
	OnSubstitute func(table Name, column, change string)
}

// Problem is something that a check has found.
type Problem struct {
	// What is a sentence without its full stop, such as "wal_level is replica".
	What string `json:"what"`
	// Fix is SQL that can be run as it is, or a comment that begins with "-- ".
	Fix string `json:"fix,omitempty"`
	// IsWarning means that the sync can run.
	IsWarning bool `json:"warning,omitempty"`
	// SpoilsRows means that the target would get wrong rows without an error. That also stops a sync that has begun.
	SpoilsRows bool `json:"-"`
	// MayBeUndone means that a final Step may have caused it, although it spoils no rows.
	MayBeUndone bool `json:"-"`
	// IsPreparable means that the steps of a Preparer remove it. It stops only a run that begins without them.
	IsPreparable bool `json:"-"`
	// IsInSource means that the Fix is for the source's server, and not for the target's.
	IsInSource bool `json:"-"`
	// SparesOwners means that a role with the rights of the tables' owners wouldn't have it.
	SparesOwners bool `json:"-"`
	// StopsMove means that a warning has to be fixed before the end of a move.
	StopsMove bool `json:"-"`
}

// InSource sets IsInSource of some problems, and returns them.
func InSource(problems []Problem) []Problem {
	for i := range problems {
		problems[i].IsInSource = true
	}

	return problems
}

// Problems collects what a check finds. Each fix is listed once.
type Problems []Problem

// Add adds a problem if it is there.
func (p *Problems) Add(isThere bool, what, fix string) {
	if isThere && !slices.ContainsFunc(*p, func(other Problem) bool { return other.What == what }) {
		*p = append(*p, Problem{What: what, Fix: fix})
	}
}

// AddSpoiling adds a problem with SpoilsRows, if it is there.
func (p *Problems) AddSpoiling(isThere bool, what, fix string) {
	if isThere {
		*p = append(*p, Problem{What: what, Fix: fix, SpoilsRows: true})
	}
}

// Warn adds a warning if it is there.
func (p *Problems) Warn(isThere bool, what, fix string) {
	if isThere {
		*p = append(*p, Problem{What: what, Fix: fix, IsWarning: true})
	}
}

// Selection says which tables and columns are synced. In its patterns, * stands for any text.
type Selection struct {
	// Tables and ExcludedTables have patterns for "table" or "schema.table". Without Tables, all are included.
	Tables         []string `json:"tables,omitempty"`
	ExcludedTables []string `json:"exclude_tables,omitempty"`
	// ExcludedColumns has patterns for "table.column" or "schema.table.column". In MongoDB, the column may be a path.
	ExcludedColumns []string `json:"exclude_columns,omitempty"`
	// Remembered leaves out more columns. It may be nil.
	Remembered Excluder `json:"-"`
}

// HasTable reports whether a table is synced.
func (s Selection) HasTable(name Name) bool {
	if strings.HasPrefix(name.Table, OwnPrefix) || name.Table == "mqb_checkpoints" {
		return false
	}

	return (len(s.Tables) == 0 || matchesAny(s.Tables, name.Schema, name.Table)) && !matchesAny(s.ExcludedTables, name.Schema, name.Table)
}

// HasColumn reports whether a column of a synced table is synced.
func (s Selection) HasColumn(table Name, column string) bool {
	return !matchesAny(s.ExcludedColumns, table.Schema, table.Table, column) && (s.Remembered == nil || !s.Remembered.Excludes(table, column))
}

func matchesAny(patterns []string, names ...string) bool {
	for _, pattern := range patterns {
		if Matches(pattern, names...) {
			return true
		}
	}

	return false
}

// Matches reports whether a pattern matches a qualified name. The pattern may leave out the first of the names.
func Matches(pattern string, names ...string) bool {
	parts := strings.SplitN(pattern, ".", len(names))
	if len(parts) < len(names)-1 {
		return false
	}

	for i, part := range parts {
		if !MatchesName(part, names[len(names)-len(parts)+i]) {
			return false
		}
	}

	return true
}

// MatchesName reports whether a pattern matches a single name. A dot is an ordinary character.
func MatchesName(pattern, name string) bool {
	prefix, pattern, hasStar := strings.Cut(pattern, "*")
	name, ok := strings.CutPrefix(name, prefix)
	if !ok || !hasStar {
		return ok && name == ""
	}

	for {
		part, rest, hasStar := strings.Cut(pattern, "*")
		if !hasStar {
			return strings.HasSuffix(name, part)
		}

		if _, name, ok = strings.Cut(name, part); !ok {
			return false
		}

		pattern = rest
	}
}
