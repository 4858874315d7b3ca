package remedy

import "github.com/mqbridge/mqb/route"

// CopyUnfinished is for a copy that has a position. resume says how to continue there.
func CopyUnfinished(spec *route.Spec, resume string) string {
	if (Partition{Spec: spec}).keepsFiles() {
		return resume + "; or start at the beginning with another DST, which copies all records again"
	}

	return resume + "; or start at the beginning with --no-resume, which copies all records again, so DST gets the earlier ones twice"
}

// QueueCopyUnfinished is for a copy from a queue, which resumes by itself.
func QueueCopyUnfinished() string {
	return "run the same command to continue; if DST was replaced, add --no-resume, which copies unacknowledged messages again, but no others"
}
