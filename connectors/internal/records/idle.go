package records

import "github.com/mqbridge/mqb/internal/idle"

var (
	_ idle.Reader = (*Reader)(nil)
	_ idle.Reader = (*TypedReader)(nil)
)

// What keeps the rest of a file from being read.
const (
	waitsForLineEnd = "the last row has no line end, so it waits for its writer (if files are complete when they appear, set complete_files: true)"
	waitsForRest    = "the file is not complete, so it waits for its writer (if that has failed, send the file again)"
)

// IdleState implements idle.Reader.
func (r *Reader) IdleState() idle.State {
	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()

	state := idle.State{IsBusy: r.deletion.ended && !r.deletion.deleted}
	switch {
	case !r.hasRest:
	case r.content.EndError(true) != nil:
		state.Waits = waitsForRest
	default:
		state.Waits = waitsForLineEnd
	}

	return state
}

// IdleState implements idle.Reader.
func (r *TypedReader) IdleState() idle.State {
	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()

	state := idle.State{IsBusy: r.input.Config.Delete && r.deletion.finished != nil && r.deletion.records > 0}
	if r.isIncomplete {
		state.Waits = waitsForRest
	}

	return state
}
