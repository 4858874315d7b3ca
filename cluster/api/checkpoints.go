package api

import (
	"bytes"
	"fmt"
	"net/http"
	"time"
)

// checkpointCalls answers the calls that show and move positions.
type checkpointCalls struct{ positions Positions }

func (c checkpointCalls) listCheckpoints(r *http.Request) (any, error) {
	return c.positions.Checkpoints(r.Context(), r.PathValue("route"))
}

func (c checkpointCalls) resetCheckpoints(r *http.Request, req ResetRequest) (any, error) {
	return c.positions.ResetCheckpoints(r.Context(), r.PathValue("route"), req.Partition)
}

func (c checkpointCalls) pruneCheckpoints(r *http.Request) (any, error) {
	prefixes, err := c.positions.Catalog.PruneCheckpoints(r.Context())
	addAuditAttrs(r, "routes", len(prefixes))
	return Pruned{Prefixes: append([]string{}, prefixes...)}, err
}

func (c checkpointCalls) setCheckpoint(r *http.Request, req SetRequest) (any, error) {
	return c.positions.SetCheckpoint(r.Context(), r.PathValue("route"), req)
}

func (c checkpointCalls) adoptCheckpoints(r *http.Request, req AdoptRequest) (any, error) {
	return c.positions.AdoptCheckpoints(r.Context(), r.PathValue("route"), req)
}

func (c checkpointCalls) estimateMove(r *http.Request, req CostRequest) (any, error) {
	return c.positions.MoveCost(r.Context(), r.PathValue("route"), req)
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
