package records

import "github.com/mqbridge/mqb/internal/flow/idle"

var (
	_ idle.Reader = (*Reader)(nil)
	_ idle.Reader = (*TypedReader)(nil)
)

// What keeps the rest of a file from being read.
const (
	waitsForLineEnd = "the last row has no line end, so it waits for its writer (if files are complete when they appear, set complete_files: true)"
	waitsForLines   = "the last record waits for more lines (to read it sooner, lower multiline.wait)"
	waitsForRest    = "the file is not complete, so it waits for its writer (if that has failed, send the file again)"
)

// IdleState implements idle.Reader.
func (r *Reader) IdleState() idle.State {
	switch {
	case r.hasRest && r.holdsLines: // no change of the file will announce the end of the wait
		return idle.State{IsBusy: true, Waits: waitsForLines}
	case r.AwaitsLineEnd():
		return idle.State{Waits: waitsForLineEnd}
	case r.hasRest: // a small growth is decompressed only at the second look
		return idle.State{IsBusy: r.content.BytesLeft(r.position.Offset) > 0, Waits: waitsForRest}
	}

	return idle.State{}
}

// AwaitsLineEnd reports whether the last Read has left a row that lacks only its line end.
func (r *Reader) AwaitsLineEnd() bool { return r.hasRest && !r.IsTorn() }

// IsTorn reports whether the last Read has ended inside compressed or encrypted data.
func (r *Reader) IsTorn() bool { return r.content.EndError(true) != nil }

// IdleState implements idle.Reader.
func (r *TypedReader) IdleState() idle.State {
	if r.isIncomplete {
		return idle.State{Waits: waitsForRest}
	}

	return idle.State{}
}
