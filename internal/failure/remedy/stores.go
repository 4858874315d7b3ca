package remedy

import (
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// adopt returns the command that accepts the positions of the route.
func (p Partition) adopt() string { return mqbctl("checkpoint", "adopt", p.Spec.Name) }

// StoreRestored is for a stored position that is older than one that a run has seen.
func StoreRestored(p Partition) string {
	if p.AdoptReusesIDs() {
		return DropFolderRestored(p)
	}

	if p.Spec.InputCapabilities().HoldsLog {
		return "restore the newer store; otherwise run " + p.adopt() + ", and since the source has released that part of its log, the route then says how to get the lost changes"
	}

	return "restore the newer store; or continue from the older position with " + p.adopt() + ", which " + AdoptsOlder
}

// AdoptReusesIDs reports whether an older position would lose records. The next file of a drop folder would get the
// numbers of one that was loaded and removed, and the output would take its records for repeats.
func (p Partition) AdoptReusesIDs() bool {
	return p.Spec.InputCapabilities().Consumes && (p.DropsKnownIDs() || !p.RestartsAlone())
}

// AdoptsOlder is the cost of continuing from an older position.
const AdoptsOlder = "reads the records after it again, and the output gets them twice unless it was restored too"

// StoreEmptied is for a store that has lost the position. It doesn't advise to adopt that, since
// an input without a position may start after records that the output has lost.
func StoreEmptied(p Partition) string {
	return "restore the store that had the position; otherwise " + p.restart(p.resetCost())
}

// RecordDamaged is for a record that can't be read. No command replaces one, since it would have to know its version.
func RecordDamaged(p Partition) string {
	return "restore the store; otherwise delete from it only what this error names as damaged, and " + p.restart(p.resetCost())
}

// OutputRestored is for one of several outputs whose store went back. position is where that output is now, or "".
// The command adopt takes all partitions, so it must come after the last move.
func OutputRestored(p Partition, position string) string {
	advice := "restore the newer store of this output; or "
	switch input := p.Spec.InputCapabilities(); {
	case position != "" && p.CanSeek && !input.Versioned:
		advice += "to give only this output the records that it has lost, run " + p.set(position) +
			", then the same advice for each other partition that has stopped, and only after the last one " + p.adopt() + "; or "
	case input.Resume == route.ResumeAtPosition && input.Start == "":
		advice += StartOver(Partition{Spec: p.Spec}) + "; or "
	}

	return advice + "run only " + p.adopt() + ", which " + Unknown.SkipsLost()
}

// SkipsLost is the cost of continuing a restored output at the position of its route.
func (c Count) SkipsLost() string {
	if c < 0 {
		return "skips the records that this output has lost"
	}

	return "skips up to " + wording.Count(int64(c), "record") + " that this output has lost"
}

// OtherCluster is for a position that a cluster with another uid has written.
func OtherCluster(p Partition) string {
	return "if no other cluster still runs this route, take the position over with " + p.adopt() + ", which continues there"
}

// OtherStore is for a route whose store isn't the one that had its position last.
func OtherStore(p Partition) string {
	return "name the previous store in the route again; if you have copied its records to this one, accept them with " + p.adopt()
}

// DropFolderRestored is StoreRestored if an older position would reuse ids. See AdoptReusesIDs.
func DropFolderRestored(p Partition) string {
	return "restore the newer store, since the older position would lose records of the next file; otherwise " +
		Partition{Spec: p.Spec}.restartRoute("reads the waiting files from their start, also records that the output has already")
}
