package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// Run is one epoch of a partition, with its owner and the reason why it ended.
type Run struct {
	Route     string `json:"route"`
	Partition string `json:"partition"`
	Epoch     uint64 `json:"epoch"`
	Node      string `json:"node"`
	// From and Until use the clocks of the nodes that wrote them.
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero"`
	// End is why the run ended; "" while it runs.
	End string `json:"end,omitempty"`
	// Refusal is set if the run tried to write after it had lost the partition.
	Refusal *Refusal `json:"refusal,omitempty"`

	cause cause.Cause
}

// Refusal is a write of a stale owner that a store or an output refused.
type Refusal struct {
	// Time uses the clock of the node that was refused.
	Time time.Time `json:"time"`
	// Epoch is the higher epoch that the record held; 0 if unknown.
	Epoch uint64 `json:"epoch"`
}

// History is the answer of GET /v1/history and GET /v1/routes/{route}/history: the last runs
// of each partition, newest first.
type History struct {
	Runs []Run `json:"runs"`
}

func (s *Server) listHistory(r *http.Request) (any, error) {
	name, only := r.PathValue("route"), r.URL.Query().Get("partition")
	e, err := s.cfg.Catalog.Get(r.Context(), name)
	if err != nil {
		return nil, err
	}

	out, err := s.readHistory(r.Context(), map[string]string{e.Route.UID: name}, s.cfg.Keys.Histories(e.Route.UID), s.cfg.Keys.Owners(name))
	if err != nil || only == "" {
		return out, err
	}

	out.Runs = slices.DeleteFunc(out.Runs, func(run Run) bool { return run.Partition != only })
	if len(out.Runs) == 0 {
		return nil, fmt.Errorf("route %s: history of partition %s: %w", name, only, catalog.ErrNotFound)
	}

	return out, nil
}

// listHistories returns the history of all routes, or of those in ?routes=a,b. It ignores unknown names,
// since a route may be deleted between two calls of a client.
func (s *Server) listHistories(r *http.Request) (any, error) {
	keys := s.cfg.Keys
	routes, err := listByName[lease.Route](r.Context(), s.cfg.Coordinator, keys, keys.Routes())
	if err != nil {
		return nil, fmt.Errorf("read routes: %w", err)
	}

	wanted := maps.Keys(routes)
	if filter := r.URL.Query().Get("routes"); filter != "" {
		wanted = strings.SplitSeq(filter, ",")
	}

	names := map[string]string{}
	for name := range wanted {
		if route, ok := routes[name]; ok {
			names[route.UID] = name
		}
	}

	return s.readHistory(r.Context(), names, keys.AllHistories(), keys.Owners())
}

// readHistory lists two prefixes, and returns the runs of the routes in names, which maps uids to names.
// It skips values that it cannot decode.
func (s *Server) readHistory(ctx context.Context, names map[string]string, historyPrefix, ownerPrefix string) (History, error) {
	keys := s.cfg.Keys
	kvs, _, err := s.cfg.Coordinator.List(ctx, historyPrefix)
	if err != nil {
		return History{}, fmt.Errorf("read history: %w", err)
	}

	owners, err := listByPartition[lease.Owner](ctx, s.cfg.Coordinator, keys, ownerPrefix)
	if err != nil {
		return History{}, fmt.Errorf("read owners: %w", err)
	}

	histories, refusals := map[partitionKey]lease.History{}, map[partitionKey]lease.Refusals{}
	for _, kv := range kvs {
		if uid, partition, ok := keys.SplitRefusals(kv.Key); ok && names[uid] != "" {
			refusals[partitionKey{names[uid], partition}], _ = lease.Decode[lease.Refusals](kv.Value)
		} else if uid, partition, ok := keys.SplitPartition(kv.Key); ok && names[uid] != "" {
			if history, err := lease.Decode[lease.History](kv.Value); err == nil {
				histories[partitionKey{names[uid], partition}] = history
			}
		}
	}

	out := History{Runs: []Run{}}
	for key, history := range histories {
		for i, t := range history {
			run := Run{Route: key.route, Partition: key.partition, Epoch: t.Epoch, Node: t.Node, From: t.From, Until: t.Until, End: t.End, cause: t.Cause}
			if i == len(history)-1 && run.End == "" && owners[key].Epoch != t.Epoch {
				run.End = lease.EndLost // the next owner will record it
			}

			if refusal, ok := refusals[key].Find(t.Epoch); ok {
				run.Refusal = &Refusal{Time: refusal.Time, Epoch: refusal.Stored}
			}

			out.Runs = append(out.Runs, run)
		}
	}

	slices.SortFunc(out.Runs, func(a, b Run) int {
		if a.Route != b.Route {
			return cmp.Compare(a.Route, b.Route)
		}

		return cmp.Or(comparePartitions(a.Partition, b.Partition), cmp.Compare(a.Partition, b.Partition), cmp.Compare(b.Epoch, a.Epoch))
	})
	return out, nil
}
