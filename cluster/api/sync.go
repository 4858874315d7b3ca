package api

import (
	"context"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	syncTimeout = 10 * time.Second
	// maxSyncReads limits the connections that clients with the role read can cause.
	maxSyncReads = 4
)

// SyncProgress is the answer of GET /v1/routes/{route}/sync.
type SyncProgress struct {
	Tables []SyncTable `json:"tables"`
	// SlotBytes is how much log the source keeps for the sync; -1 is unknown.
	SlotBytes int64 `json:"slot_bytes"`
	// Slot names the replication slot, if the source has one.
	Slot string `json:"slot,omitempty"`
}

// SyncTable is the progress of one table.
type SyncTable struct {
	Name string `json:"name"`
	// State is waiting, copying, indexing, catching up, following, partial, refused or gone.
	State string `json:"state"`
	// Rows have been copied, of an estimated Total. Each is -1 if it is unknown, as it is outside of a copy.
	Rows  int64  `json:"rows"`
	Total int64  `json:"total"`
	Error string `json:"error,omitempty"`
	// Unlogged says which of its changes can't be followed, in any state. Fix is SQL for the source, or a comment.
	Unlogged string `json:"unlogged,omitempty"`
	Fix      string `json:"fix,omitempty"`
	// Audit is nil unless the sync has verify_every, and the table was copied.
	Audit *SyncAudit `json:"audit,omitempty"`
}

// SyncAudit is what the comparisons of a table with its source have found.
type SyncAudit struct {
	// Rows is the last count in the source; -1 is unknown.
	Rows int64 `json:"rows"`
	// EqualAt is when it was last found equal. It is zero if that hasn't happened since its last copy or repair.
	EqualAt time.Time `json:"equal_at,omitzero"`
	// Difference says how the target differs, and Problem why the last comparison gave no result.
	Difference string `json:"difference,omitempty"`
	Problem    string `json:"problem,omitempty"`
	// Fix is the remedy for the Difference.
	Fix string `json:"fix,omitempty"`
}

// getSync asks a node that runs the sync, unless local=true.
func (s *Server) getSync(r *http.Request) (any, error) {
	ctx, name := r.Context(), r.PathValue("route")
	isLocal, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	if isLocal {
		return s.readSync(ctx, name)
	}

	return s.askSync(ctx, name)
}

func (s *Server) askSync(ctx context.Context, name string) (SyncProgress, error) {
	local := func() (SyncProgress, error) { return s.readSync(ctx, name) }
	return callAtRoute(ctx, s, name, routePath(name)+"/sync?local=true", syncTimeout+peerTimeout, local)
}

func (s *Server) readSync(ctx context.Context, name string) (SyncProgress, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	if wait.Send(ctx, s.syncSlots, struct{}{}) != nil {
		return SyncProgress{}, &Error{Message: "other requests for the progress of a sync wait for their databases", Code: CodeUnreachable, Hint: "try again"}
	}

	defer func() { <-s.syncSlots }()

	progress, err := s.cfg.Catalog.SyncProgress(ctx, name)
	out := SyncProgress{Tables: make([]SyncTable, 0, len(progress.Tables)), Slot: progress.Slot, SlotBytes: progress.SlotBytes}
	for _, table := range progress.Tables {
		out.Tables = append(out.Tables, SyncTable{
			Name: table.Name, State: table.Phase, Rows: table.Copied, Total: table.Estimate, Error: table.Reason, Unlogged: table.Unlogged, Fix: table.Fix,
			Audit: (*SyncAudit)(table.Audit),
		})
	}

	return out, err
}
