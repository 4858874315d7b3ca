package api

import (
	"bytes"
	"fmt"
	"net/http"
	"time"
)

// SetRequest is the body of POST /v1/routes/{route}/checkpoints/set.
type SetRequest struct {
	// Partition may be "" if Value is a time. All partitions then start a new series there.
	Partition string `json:"partition"`
	// Value is earliest, latest, a time (catalog.ParseTime), or a position as Lease shows it.
	Value  string `json:"value"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// SetResult is the answer to a SetRequest: the earlier records and the new position.
type SetResult struct {
	Before   []Checkpoint `json:"before"`
	Position string       `json:"position"`
	DryRun   bool         `json:"dry_run,omitempty"`
}

// CostRequest is the body of POST /v1/routes/{route}/checkpoints/cost, which changes nothing.
type CostRequest struct {
	// Partitions is empty for the whole route.
	Partitions []string `json:"partitions,omitempty"`
	// Value is that of a SetRequest, or "" for a reset.
	Value string `json:"value,omitempty"`
}

// CostResult is the answer to a CostRequest.
type CostResult struct {
	// Cost is a sentence for people. It says which records the move would skip or repeat.
	Cost string `json:"cost"`
}

// AdoptRequest is the body of POST /v1/routes/{route}/checkpoints/adopt.
type AdoptRequest struct {
	// Store is the checkpoint_store to move the records to; "" adopts them in place.
	Store  string `json:"store,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// Adoption describes the adoption of one record.
type Adoption struct {
	Partition string `json:"partition"`
	Leg       string `json:"leg"`
	Finding   string `json:"finding"`
	Action    string `json:"action"`
	Position  string `json:"position"`
}

// AdoptResult is the answer to an AdoptRequest. Adoptions is empty if no record was refused.
type AdoptResult struct {
	Adoptions []Adoption `json:"adoptions"`
	DryRun    bool       `json:"dry_run,omitempty"`
}

func (s *Server) setCheckpoint(r *http.Request, req SetRequest) (any, error) {
	return Positions{s.cfg.Catalog}.SetCheckpoint(r.Context(), r.PathValue("route"), req)
}

func (s *Server) adoptCheckpoints(r *http.Request, req AdoptRequest) (any, error) {
	return Positions{s.cfg.Catalog}.AdoptCheckpoints(r.Context(), r.PathValue("route"), req)
}

func (s *Server) estimateMove(r *http.Request, req CostRequest) (any, error) {
	return Positions{s.cfg.Catalog}.MoveCost(r.Context(), r.PathValue("route"), req)
}

// writeBackup sends the coordinator's state. It reads all of it first, so that a failure is an
// error and not an incomplete file.
func (s *Server) writeBackup(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Backup == nil {
		writeError(w, &Error{Message: "the cluster uses etcd, so mqb has no coordinator state to back up", Code: CodeRefused,
			Hint: "back up etcd with etcdctl snapshot save"})
		return
	}

	var b bytes.Buffer
	_, err := s.callWatched(r, func(r *http.Request) (any, error) { return nil, s.cfg.Backup(r.Context(), &b) })
	if err != nil {
		writeError(w, AsError(err))
		return
	}

	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", "mqb-"+time.Now().UTC().Format("20060102T150405Z")+".backup"))
	_, _ = w.Write(b.Bytes())
}
