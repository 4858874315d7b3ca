package remedy

import (
	"fmt"

	"github.com/mqbridge/mqb/message"
)

// FileOfAnotherRoute is for an output file that another route, copy or series has written.
func FileOfAnotherRoute() string {
	return "write to another file; or add to this one with copy --append or existing_parts: skip, which writes all records, also those that it has already; " +
		"or replace it with copy --overwrite, which deletes its records"
}

// PartsOfAnotherRoute is for a directory with the parts of another route, copy or series.
func PartsOfAnotherRoute() string {
	return "write to another directory; or, if the input still has the same records in the same partitions, use copy --append or existing_parts: skip, " +
		"which skips all records at the positions of these parts, even if they differ"
}

// OutputFileChanged is for an output file that isn't what was committed at the position. A copy of it counts as another file.
func OutputFileChanged(at message.Position) Advice {
	return func(p Partition) string {
		proceed := "give the output a new path and run " + mqbctl("apply", "FILE", "--position", "keep")
		input := p.Spec.InputCapabilities()
		if number, ok := at.Number(); ok && p.CanSeek && input.NumberedPosition && !input.Consumes {
			proceed = "run " + p.set(fmt.Sprint(number))
		}

		hint := "move the original file back; or, to continue at the position, " + proceed + ", and the records that the file has lost stay missing"
		if at.IsZero() || input.Consumes || !p.RestartsAlone() {
			return hint
		}

		return hint + "; or, to write the file anew, move it away and " + p.restart("reads all records that the input still has again")
	}
}

// PartsAhead is for parts from the position up to the record before next, as after the restore of a checkpoint store.
func PartsAhead(position, next int64) Advice {
	return func(p Partition) string {
		hint := fmt.Sprintf("move the parts of this partition from record %d on out of the directory, and the route writes their records again", position)
		if p.AdoptReusesIDs() { // the files of these parts are gone, and the next one would take their numbers
			return DropFolderRestored(p)
		}

		if !p.CanSeek || !p.Spec.InputCapabilities().NumberedPosition {
			return hint
		}

		return "if the parts are right, run " + p.set(fmt.Sprint(next)) + ", which skips the records that they cover; otherwise " + hint
	}
}

// FileUnfinished is for a Parquet or Avro file whose spool has records that another route, copy or series has committed.
func FileUnfinished(spool string) string {
	return "to lose nothing, resume that one; otherwise run `rm " + shellWord(spool) + "`, which deletes the records that it has committed but not added to the file"
}

// PreviousFileUnfinished is for a route whose output has changed while its Parquet or Avro file had records in the spool.
func PreviousFileUnfinished(p Partition) string {
	return "to repeat nothing, run the route once more with that output; otherwise " + p.restart(Unknown.Repeats(p.name()))
}
