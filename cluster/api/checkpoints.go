package api

import (
	"bytes"
	"fmt"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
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
	list, err := s.cfg.Catalog.Adopt(r.Context(), r.PathValue("route"), catalog.AdoptOptions{Store: req.Store, DryRun: req.DryRun})
	if err != nil {
		return nil, err
	}

	out := AdoptResult{Adoptions: make([]Adoption, 0, len(list)), DryRun: req.DryRun}
	for _, a := range list {
		out.Adoptions = append(out.Adoptions, Adoption{Partition: a.Partition, Leg: a.Leg, Finding: a.Finding, Action: a.Action,
			Position: PositionText(a.Record.Position)})
	}

	return out, nil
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
