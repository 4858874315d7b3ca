// Package deleteguard limits the rows that a route with a filter or a switch may delete. Two rules apply:
//
//   - An output deletes only rows that could have passed the conditions before it. See Guard.
//   - No delete is derived for a table that the route may capture. See Capture.
package deleteguard

import (
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/rows/displaced"
)

// ExactKey is the metadata of a removal for a table that another route writes too. The output skips it
// unless it can apply its whole Guard.
const ExactKey = "mqb.removal_exact"

// MovedKeyWarning is logged on both sides of a broker.
const MovedKeyWarning = "a primary key has changed, and its old row may stay if the change passes a topic with several partitions " +
	"(set split_key_change: true on the input that captures the table, or use one partition)"

// Run is what the steps and the outputs of one run know about removals. Its zero value limits nothing.
type Run struct {
	// Output is nil for the steps.
	Output *Output
	// IsCaptured means that the input may capture the tables of all outputs.
	IsCaptured bool
	// Derived counts the removals. It is nil unless the run belongs to a partition.
	Derived *atomic.Int64

	displaced *displaced.Rows
}

// Displaced returns the rows whose delete or move must spare the row that has taken their key. It is nil for the steps.
// It is not a method, since Run has a public alias.
func Displaced(r Run) *displaced.Rows { return r.displaced }

// SetDisplaced sets what Displaced returns.
func SetDisplaced(r *Run, rows *displaced.Rows) { r.displaced = rows }

// ForTable returns the run of one table that a template names, which has a Capture of its own.
func (r Run) ForTable() Run {
	var own Output
	if r.Output != nil {
		own = *r.Output
	}

	r.Output = &own

	return r
}

// Output describes the way to one output. It doesn't change after the first write.
type Output struct {
	// SelectsRows means that a condition reads the rows. GetsRemovals means that it may turn changes into deletes.
	SelectsRows, GetsRemovals bool
	// MissesDeletes means that a condition rejects all deletes, as for an archive.
	MissesDeletes bool
	Guard         Guard
	// Keeps reports whether a field of the input arrives with its name and its value. hasColumn means that
	// it is still described in message.Row. Keeps may be nil.
	Keeps func(field string, hasColumn bool) bool
	// KeyFields has the fields of the input that the output's key may be made of. It is nil if anything else may count.
	KeyFields []string
	Capture   Capture
}

// Capture says how the table of an output relates to the input. Its zero value means that they are unrelated.
type Capture struct {
	Schema, Table string
	// IsCaptured means that the input may capture the table.
	IsCaptured bool
	// IsSameServer means that a change of a table with this name is certainly one of this table. That also holds
	// if the input begins to capture it later.
	IsSameServer bool
}

// FieldKeeper is the config of a step that edits messages, but may leave some fields alone.
type FieldKeeper interface {
	// FieldAfter returns the new name of a top-level field. ok is false if its value may change or go.
	FieldAfter(name string) (after string, ok bool)
}

// OldRowSender is the config of a step that may put the old row of a change into its message.
type OldRowSender interface {
	SendsOldRows() bool
}
