package db

import (
	"context"
	"slices"
)

// Action is what a foreign key does to the rows that refer to a changed row. It is empty if it leaves them alone.
type Action string

// The actions that change rows.
const (
	ActionCascade Action = "cascade"
	ActionSetNull Action = "set null"
)

// Cascade is a foreign key that changes rows without a change in the log. Its columns have lower-case names.
// The target stores it as JSON.
type Cascade struct {
	Name          string   `json:"name"`
	Child         Name     `json:"child"`
	Columns       []string `json:"columns"`
	Parent        Name     `json:"parent"`
	ParentColumns []string `json:"parent_columns"`
	OnDelete      Action   `json:"on_delete,omitempty"`
	OnUpdate      Action   `json:"on_update,omitempty"`
	// FeedsGenerated means that a generated column of the child is computed from Columns.
	FeedsGenerated bool `json:"feeds_generated,omitempty"`
}

// Triggers reports whether the changes of this cascade can set off one whose parent is its child.
func (c *Cascade) Triggers(next *Cascade) bool {
	updates := c.OnDelete == ActionSetNull || c.OnUpdate != ""
	isReferenced := slices.ContainsFunc(c.Columns, func(name string) bool { return slices.Contains(next.ParentColumns, name) })
	return c.OnDelete == ActionCascade && next.OnDelete != "" || updates && isReferenced && next.OnUpdate != ""
}

// Folding says which different texts a column may take for equal. Each value includes the earlier ones.
type Folding uint8

const (
	// FoldsNothing is for values that are equal only if their bytes are.
	FoldsNothing Folding = iota
	// FoldsSpaces ignores spaces at the end.
	FoldsSpaces
	// FoldsCase ignores the case of ASCII letters. It has any rules for texts that aren't all printable ASCII.
	FoldsCase
	// FoldsAnything has any rules.
	FoldsAnything
)

// Cascader is a Source whose log may lack what foreign keys do. Its values are JSON, and its streams are CascadeStreams.
type Cascader interface {
	// Cascades returns those that can change each table now, by its ID: its own, and all that can set these off.
	Cascades(ctx context.Context, tables []*Table) (map[string][]Cascade, []Problem, error)
	FoldingOf(column *Column) Folding
	// KeepEqual returns the candidates that the server takes for equal to one of the wanted rows.
	KeepEqual(ctx context.Context, table *Table, candidates, wanted []Row) ([]Row, error)
}

// CascadeStream is the Stream of a Cascader.
type CascadeStream interface {
	// Watch asks for an EventReferenced for the parents of a table's cascades, whether these are synced or not. The table
	// gets an EventRewritten if its cascades change, or if the log hides such an event. Watch comes before the
	// first Next. It does nothing and returns false unless the table is selected.
	Watch(table Name, cascades []Cascade) bool
}

// Match stands for the rows of a table that equal one of Rows in Columns. These values are never NULL. A text
// is compared by the source's collation if the target's column has it, and otherwise exactly.
type Match struct {
	Placement
	Columns []int
	Rows    []Row
}

// Keyed returns From with Columns as its key.
func (m Match) Keyed() *Table {
	keyed := *m.From
	keyed.Key = m.Columns
	return &keyed
}

// Matcher is a Session that can find rows by other columns than their key.
type Matcher interface {
	// ScanMatching is Scan for a table that has at least the columns of the match.
	ScanMatching(ctx context.Context, table *Table, match Match, each func(Row) error) error
	// ChangeMatching gives the rows the values of a patch that aren't Unchanged, or deletes them if it is nil. It counts
	// them. It is a write like Apply, but only Rollback follows an ErrOrder.
	ChangeMatching(ctx context.Context, match Match, patch Row) (int64, error)
}
