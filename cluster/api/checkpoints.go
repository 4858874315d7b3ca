package api

import (
	"bytes"
	"fmt"
	"net/http"
	"time"
)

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
