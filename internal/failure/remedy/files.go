package remedy

import (
	"fmt"

	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// FileChanged is for an input file that was changed, replaced or deleted before its end was read. read is the number
// of its records that are done, or Unknown. A corrected file usually begins with these.
func FileChanged(read Count) Advice {
	return func(p Partition) string {
		hint := "to lose nothing, move the original file back (a copy of it is refused), and give a new one another name; "
		if read > 0 && p.CanSeek {
			hint = fmt.Sprintf("if the new file begins with the %s that mqb has read, run %s to continue there; or move the original file back, not a copy; ",
				wording.Count(int64(read), "record"), p.set(fmt.Sprint(read)))
		}

		return hint + "otherwise " + p.renumber(p.ReplacedCost())
	}
}

// FileDeleted is for a file that has gone with unread records. Without a file, its partition would stop again after a reset.
func FileDeleted(p Partition) string {
	return "to lose nothing, move the original file back, not a copy; otherwise create an empty file in its place, and " + p.renumber(p.ReplacedCost())
}

// FinishedFileReplaced is for on_replace: fail. If the output refuses the reset of one partition, that setting is the narrower change.
func FinishedFileReplaced(p Partition) string {
	if p.rewindsAlone() {
		return "to read the file that has the name now, " + p.renumber(p.ReplacedCost())
	}

	return "to read the file that has the name now, set on_replace: warn and run " + mqbctl("apply", "FILE", "--position", "keep") +
		", which reads each replaced file from its start, also records that the output has already"
}

// RotatedFileLost is for a log whose rotated file has gone or is cut off.
func RotatedFileLost(p Partition) string {
	return "to lose nothing, put the whole file back; otherwise " + p.renumber(restartedLogCost)
}

// RotatedFileUnmatched is for a file that may be a rotated copy of a log, and that no partition reads.
func RotatedFileUnmatched(p Partition) string {
	return "to read it, let path match it and run " + mqbctl("apply", "FILE", "--position", "keep") + "; otherwise " + p.renumber(restartedLogCost)
}

const restartedLogCost = "skips the unread records of all rotated files that are gone or that path doesn't match, and reads the other files of the log again"

// FileMayBeLoaded is for a file in a drop folder that can't be told from the one that was loaded last.
func FileMayBeLoaded() string {
	return "if it is new, copy it to a hidden name and rename the copy over it, which reads all of it, also records that the output has already; " +
		"if it is loaded, move it out of the folder, which skips any new records in it"
}

// JoinedFilesChanged is for files that are read one after another as one partition.
func JoinedFilesChanged(p Partition) string {
	hint := "to repeat nothing, restore the files as they were; "
	if p.Spec.Output.SinkCapabilities().Repeat == route.RepeatByTruncation {
		hint += "a copy can start again with --overwrite, which deletes the records that DST has; "
	}

	return hint + "otherwise " + p.restart(Unknown.Repeats(p.name()))
}
