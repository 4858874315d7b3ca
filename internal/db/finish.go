package db

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// ErrNoProgram means that this machine lacks a program that a Preparer runs.
var ErrNoProgram = errors.New("a program is missing")

// MissingPrograms returns a problem if an error is ErrNoProgram with a hint.
func MissingPrograms(err error) Problems {
	if missing, ok := errors.AsType[*fault.Error](err); ok && errors.Is(err, ErrNoProgram) {
		return Problems{{What: missing.Err.Error(), Fix: "-- On this machine, " + missing.Hint + "."}}
	}

	return nil
}

// Finisher is a Source that can hand its database over to a target of the same system. Its methods change nothing, and
// keep no application of the source waiting.
type Finisher interface {
	// FinishingSteps returns what brings the schema of the target up to date, in order. It leaves out what the target has.
	FinishingSteps(ctx context.Context, target Session, handover Handover) ([]Step, error)
	// CompareSchemas returns each object that only one side has, or whose definitions differ. It leaves out mqb's own
	// objects, and the values of sequences.
	CompareSchemas(ctx context.Context, target Session, handover Handover) ([]Mismatch, error)
}

// Preparer is a Finisher with work before the first copy, if Handover.IsFull is set.
type Preparer interface {
	// CheckSchema returns what would keep the schemas from becoming equal, such as a missing role. Nodes call it too, so
	// it runs no other program.
	CheckSchema(ctx context.Context, target Session, handover Handover) ([]Problem, error)
	// PreparingSteps returns what the copies of the tables need and the target lacks, such as types. It fails if a
	// program for FinishingSteps is missing. Only commands call it.
	PreparingSteps(ctx context.Context, target Session, handover Handover) ([]Step, error)
}

// Handover is what a Finisher needs to know about a sync.
type Handover struct {
	// Tables has the selected tables as they are now. The target may not have all of them yet.
	Tables []Placement
	// Schemas has the target's name for a schema of the source, if the user has chosen one.
	Schemas map[string]string
	// Owned has the tables that the sync writes or has written, by Placement.Name. It is empty after the sync has ended.
	Owned map[Name]OwnedTable
	// IsFull asks for all objects of the source, and for no others in the tables that the sync owns.
	IsFull bool
	// IsMasked means that no rows may be copied outside of the sync, since they would miss its masks.
	IsMasked bool
}

// OwnedTable is the history of a table in the target.
type OwnedTable struct {
	// From is the last name that it had in the source.
	From Name
	// IsCreated means that the sync has created it, and IsGone that it is no longer among the selected tables of the source.
	IsCreated, IsGone bool
	// Kept has the columns that the source has dropped.
	Kept []string
	// ObsoleteIndexes has those that the sync has created, and that the source has dropped or redefined since.
	ObsoleteIndexes []string
}

// Step is a change of the target. After a crash at any point, the next plan has what is left of it.
type Step struct {
	// Statement is shown to the user. An Executor runs it, unless Run is set.
	Statement string
	// Run is for a step that is more than a statement, such as one that copies rows.
	Run func(ctx context.Context) error
	// IsFinal means that it has to wait for the last change of the source, as triggers and sequences do. Applications are
	// paused meanwhile. After all other steps, the sync can still follow and verify.
	IsFinal bool
	// Undo is a statement that lets the sync follow again after a final step, if it needs one. It also works if the step
	// has not run, or was undone already.
	Undo string
}

// StepsOf returns a plain step for each statement.
func StepsOf(statements ...string) []Step {
	steps := make([]Step, len(statements))
	for i, statement := range statements {
		steps[i].Statement = statement
	}

	return steps
}

// Mismatch is a difference between the schemas of both sides.
type Mismatch struct {
	// Object has the kind and the name, such as "trigger audit on public.orders".
	Object string `json:"object"`
	// What continues the sentence, such as Missing.
	What string `json:"what"`
	// Source and Target are the parts of the definitions that differ, if both sides have the object.
	Source string `json:"source,omitempty"`
	Target string `json:"target,omitempty"`
	// Fix is as in Problem.
	Fix string `json:"fix,omitempty"`
	// IsPlanned means that the FinishingSteps remove it.
	IsPlanned bool `json:"planned,omitempty"`
}

// The common values of Mismatch.What.
const (
	Missing   = "is missing in the target"
	Extra     = "is only in the target"
	Different = "differs"
)

// Executor is the Session of a target whose system has a Finisher.
type Executor interface {
	// Execute runs the statement of a Step, and commits it.
	Execute(ctx context.Context, statement string) error
}
