// Package db has the contracts between the databases and their users, which are syncs and routes. Each database has
// a subpackage for its connections, quoting, types and catalog. Below that, capture reads its log.
// The Source and the Target of each database are below internal/replica.
package db

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// OwnPrefix begins the names of the tables that mqb keeps for itself. They are never synced.
const OwnPrefix = "__mqb_"

// Name is the name of a table or a collection. In a target, an empty Schema is the one of the URL.
type Name struct {
	Schema string `json:"schema,omitempty"`
	Table  string `json:"table"`
}

func (n Name) String() string {
	if n.Schema == "" {
		return n.Table
	}

	return n.Schema + "." + n.Table
}

// Compare orders names by schema, then by table.
func (n Name) Compare(other Name) int {
	if order := strings.Compare(n.Schema, other.Schema); order != 0 {
		return order
	}

	return strings.Compare(n.Table, other.Table)
}

// Table is one version of a table. It is immutable, so what is derived from it may be cached by its
// address. The target stores it as JSON.
type Table struct {
	// ID survives a rename if the system has such an id. Otherwise it is the name.
	ID     string         `json:"id"`
	Name   Name           `json:"name"`
	System message.System `json:"system"`
	// Columns are those that the Selection includes.
	Columns []Column `json:"columns"`
	// Excluded has the columns that the Selection leaves out.
	Excluded []ExcludedColumn `json:"excluded,omitempty"`
	// Key has the columns that identify a row, in the order of their index. Without a key, equal rows may
	// occur several times, and updates and deletes have the whole old row.
	Key     []int   `json:"key,omitempty"`
	Indexes []Index `json:"indexes,omitempty"`
	// Storage is what Source.Rewritten needs to know about this version.
	Storage string `json:"storage,omitempty"`
	// Partitions has those whose rows can be told by their values.
	Partitions []Partition `json:"partitions,omitempty"`
	// Unlogged says which changes of its rows the log lacks, or is nil.
	Unlogged *Problem `json:"unlogged,omitempty"`

	// WholeRowsFix is set if its updates are likely to have Unchanged values. It is the SQL after which they have none.
	WholeRowsFix string `json:"-"`
	// MissedRows says which of the rows that its readers see are kept where the sync doesn't get them, or is nil.
	MissedRows *Problem `json:"-"`
	// IsProtected means that row security hides some of its rows from some users.
	IsProtected bool `json:"-"`
	// Logged is what the log of a Surveyor says about the table, for its Trace.
	Logged any `json:"-"`
	// Definition is the source's own, for Stage in the same system. Only a Snapshot for the whole schema may have one.
	Definition string `json:"-"`
	// Rows is an estimate, for showing progress.
	Rows int64 `json:"-"`
	// IsReadWhole asks the Snapshot of a Cascader for the rows of one moment, although the table has a key.
	IsReadWhole bool `json:"-"`
	// Inherit is set if a log tells only the columns. It derives Indexes and Partitions from the previous version.
	Inherit func(changes *Difference) ([]Index, []Partition) `json:"-"`
	// Spell appends a value that isn't NULL as payloads spell it, which is JSON. It is nil if rows have
	// this form already.
	Spell func(dst []byte, column int, value []byte) []byte `json:"-"`
}

// Column is a column of a Table.
type Column struct {
	message.Column
	// Number identifies the column in all versions of its table. It is 0 if the system has no such numbers.
	Number int `json:"number,omitempty"`
	// FormerName is its name in the previous version, if a source without numbers has seen the rename.
	FormerName string `json:"-"`
	// Fill is the value that the existing rows got when the column was added, if HasFill is set. A
	// table is copied again if it gets a column without one.
	Fill    []byte `json:"-"`
	HasFill bool   `json:"-"`
	// IsGenerated means that a target may compute the values as Table.Definition says.
	IsGenerated bool `json:"generated,omitempty"`
	// Details are for a target of the same system, such as a collation.
	Details string `json:"details,omitempty"`
	// Unit is set if its values mean the same only in a column of the same type with the same Unit.
	Unit string `json:"unit,omitempty"`
}

// ExcludedColumn is what it takes to recognize a column that is left out.
type ExcludedColumn struct {
	Name string `json:"name"`
	// Number is as in Column.
	Number int `json:"number,omitempty"`
}

// Index is an index other than the key.
type Index struct {
	Name     string `json:"name"`
	IsUnique bool   `json:"unique,omitempty"`
	// Columns is nil if only the same system can have the index, such as one on an expression.
	Columns []string `json:"columns,omitempty"`
	// Native is the definition for a target of the same system, without the names of index and table.
	Native string `json:"native,omitempty"`
	// Rule differs between two indexes with the same Columns that refuse different rows, for example by a prefix or a
	// predicate. It should survive renames. It is empty if it isn't known.
	Rule string `json:"rule,omitempty"`
	// FirstName is the name under which the target got it, if it was renamed since.
	FirstName string `json:"first_name,omitempty"`
}

// Partition is a part of a table that can vanish without deletes in the log.
type Partition struct {
	ID string `json:"id"`
	// Conditions all hold for its rows, and for no others.
	Conditions []Condition `json:"conditions"`
}

// Condition is a list or a range of the values of a column, in the form that a Row has.
type Condition struct {
	Column int `json:"column"`
	// Values is the list, in which nil is NULL. Texts are compared byte by byte.
	Values [][]byte `json:"values,omitempty"`
	// Without Values, From <= value < To, where nil is no bound. Only integers, dates and times have ranges.
	From []byte `json:"from,omitempty"`
	To   []byte `json:"to,omitempty"`
}

// Find returns the index of the column with a name, or -1.
func (t *Table) Find(name string) int {
	return slices.IndexFunc(t.Columns, func(column Column) bool { return column.Name == name })
}

// NeedsOneSnapshot reports whether the log can't correct rows of different moments. That takes a key, and all changes.
func (t *Table) NeedsOneSnapshot() bool { return len(t.Key) == 0 || t.Unlogged != nil || t.IsReadWhole }
