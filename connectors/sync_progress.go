package connectors

import (
	"context"
	"time"
)

// SyncReporter is a Source that keeps whole tables in sync (route.SourceCapabilities.Direct).
type SyncReporter interface {
	// SyncProgress asks the systems how far the sync is, whether it runs or not. It changes nothing.
	SyncProgress(ctx context.Context) (SyncProgress, error)
}

// SyncProgress says how far a sync is. It has no tables before the first run.
type SyncProgress struct {
	Tables []SyncTable
	// Slot is the replication slot, or "" if the source has none.
	Slot string
	// SlotBytes is the log that the source keeps for the slot; -1 is unknown.
	SlotBytes int64
}

// SyncTable is one table of a sync.
type SyncTable struct {
	Name, Phase string
	// Copied of about Estimate rows are copied. Each is -1 if it is unknown, as it is outside of a copy.
	Copied, Estimate int64
	// Reason says why the table is refused, or why the others wait for it.
	Reason string
	// Unlogged says which changes of the table the log of the source lacks, and Fix what to do about it.
	Unlogged, Fix string
	// Audit is nil unless the sync audits this table.
	Audit *SyncAudit
}

// SyncAudit is what the comparisons of a table with its source have found.
type SyncAudit struct {
	// Rows is the last count in the source; -1 is unknown.
	Rows int64
	// EqualAt is when it was last found equal. It is zero if that hasn't happened since its last copy or repair.
	EqualAt time.Time
	// Difference says how the target differs, and Problem why the last comparison gave no result.
	Difference, Problem string
	// Fix is the remedy for the Difference.
	Fix string
}
