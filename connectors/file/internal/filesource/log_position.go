package filesource

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/message"
)

// logPosition is the position of a RotatedLog. Older releases ignore its member "log".
type logPosition struct {
	records.Position
	Log logMemory `json:"log"`

	id    records.Identity // of the file; zero before the first claim
	claim logClaim
	// lacksSum means that an older release has begun the file.
	lacksSum bool
}

// logMemory is what a run needs if its file has left the path. Times are the file system's, in
// nanoseconds, and 0 if they are unknown.
type logMemory struct {
	Born int64 `json:"born,omitempty"`
	// Modified is when the file was last written to. All later files of the log were written to after that.
	Modified int64 `json:"modified,omitempty"`
	// Shapes has the shapes of names under which the log has found its own file. Files that were last
	// written to before the time of their shape are from before the log was read, and aren't part of it.
	Shapes map[string]int64 `json:"shapes,omitempty"`
	// Renames means that the file was renamed to the last of these shapes, not copied.
	Renames bool `json:"renames,omitempty"`
	// Truncates means that the log was seen to be copied and emptied.
	Truncates bool `json:"truncates,omitempty"`
	// Finished has the last files that were read before this one. It has only one unless RotatedLog.mayBeAsked.
	Finished []fileTrace `json:"finished,omitempty"`
	// ListsAll means that Finished was kept since the first of Shapes was found.
	ListsAll bool `json:"lists_all,omitempty"`
}

// maxFinished limits logMemory.Finished.
const maxFinished = 8

func parseLogPosition(record checkpoint.Record) (at logPosition, err error) {
	if at.Position, err = records.ParsePosition(record.Position); err != nil {
		return at, err
	}

	if !record.Position.IsZero() {
		if err := json.Unmarshal(record.Position.Token, &at); err != nil {
			return at, fmt.Errorf("position %q of a log: %w", record.Position.Token, err)
		}
	}

	if at.claim, err = parseLogClaim(record.Source); err != nil {
		return at, err
	}

	at.lacksSum = at.Offset > 0 && at.Sum == records.Checksum{} || at.File == "" && !strings.Contains(record.Source, claimMark)
	if at.File == "" {
		at.Log.Born, at.Log.Modified = at.claim.Born, at.claim.Modified
	}

	if recorded := cmp.Or(at.File, record.Source); recorded != "" {
		at.id, err = records.ParseIdentity(recorded)
	}

	return at, err
}

// startAfter returns the first position of the file that follows the one that ends at end.
func startAfter(end records.Position) records.Position {
	return records.Position{Base: end.Base, Record: end.Record}
}

func (p logPosition) hasFile() bool { return p.id != records.Identity{} }

// wasEmpty reports whether the position is in a first file that had no content at a known time.
func (p logPosition) wasEmpty() bool { return p.id.HeadLen == 0 && p.Log.Modified > 0 }

func (p logPosition) trace() fileTrace {
	trace := fileTrace{ID: p.id, Born: p.Log.Born, Sum: p.Sum, TrustsHead: p.lacksSum, offset: p.Offset, isAfterRow: p.lacksSum && p.Offset > 0 && !p.Unterminated}
	if p.Record == 0 && p.Log.Born == p.claim.Born {
		trace.Sum = p.claim.Sum
	}

	return trace
}

func (m *logMemory) addFinished(file fileTrace, limit int) {
	m.Finished = append(m.Finished[max(len(m.Finished)+1-limit, 0):], file)
}

// isComplete reports whether Finished has all files of the log's shapes that it has left.
func (m logMemory) isComplete() bool { return m.ListsAll && len(m.Finished) < maxFinished }

// hasShape reports whether names of this shape are those of the log's files.
func (m logMemory) hasShape(name rotatedName) bool {
	_, isKnown := m.Shapes[name.shape]
	return isKnown || name.shape == ""
}

// addTo adds the memory to all positions of a batch.
func (m logMemory) addTo(batch *message.Batch) {
	encoded, _ := json.Marshal(m) // it has only numbers and text
	positions := &logPositioner{batch.Positions, `,"log":` + string(encoded) + "}"}
	batch.From, batch.End = positions.extend(batch.From), positions.extend(batch.End)
	if batch.Positions != nil {
		batch.Positions = positions
	}
}

// logPositioner is a message.Positioner.
type logPositioner struct {
	inner  message.Positioner
	ending string // replaces the closing brace of a token
}

func (p *logPositioner) After(m *message.Message) message.Position { return p.extend(p.inner.After(m)) }

func (p *logPositioner) extend(at message.Position) message.Position {
	if open := len(at.Token) - 1; open > 0 {
		at.Token = append(at.Token[:open:open], p.ending...)
	}

	return at
}
