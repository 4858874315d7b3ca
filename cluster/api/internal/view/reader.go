package view

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/etcd"
)

// Reader reads views of a cluster, and keeps what makes the next ones cheaper or better. Safe for concurrent use.
type Reader struct {
	Catalog     *catalog.Catalog
	Coordinator lease.Coordinator
	Keys        lease.Keys
	// Pulses and Rates may be nil.
	Pulses *lease.PulseWatch
	Rates  *RateWatch

	about   aboutCache
	details detailCache
	lags    lagMeter
}

// aboutCache keeps decoded specs, so that a view that is polled every second does not
// decode every route each time.
type aboutCache struct {
	mu sync.Mutex
	// entries are by route name.
	entries map[string]aboutEntry
}

type aboutEntry struct {
	spec   string
	format int
	about  About
}

func (c *aboutCache) describeRoutes(cat *catalog.Catalog, routes map[string]lease.Route) map[string]About {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := make(map[string]aboutEntry, len(routes)) // without deleted routes
	out := make(map[string]About, len(routes))
	for name, r := range routes {
		if err := r.CheckFormat(name); err != nil {
			out[name] = About{Enabled: true, Error: err.Error()}
			continue
		}

		e, ok := c.entries[name]
		if !ok || e.spec != r.Spec || e.format != r.Format {
			e = aboutEntry{spec: r.Spec, format: r.Format, about: describeRoute(cat, catalog.Entry{Name: name, Route: r})}
		}

		known[name], out[name] = e, e.about
	}

	c.entries = known
	return out
}

func describeRoute(cat *catalog.Catalog, entry catalog.Entry) About {
	explained, err := cat.ExplainStored(entry)
	if err != nil {
		return About{Enabled: true, Error: err.Error()}
	}

	registry, _ := cat.Connectors()
	spec, inferred := explained.Spec, explained.Inference
	return About{
		Enabled: spec.Enabled, Input: spec.Input.Type, Output: spec.Output.Type, InputTitle: spec.Input.Title(), OutputTitle: spec.OutputTitle(),
		Guarantee: string(inferred.Guarantee), LagInBytes: cat.LagInBytes(spec), HoldsLog: cat.HoldsLog(spec),
		HasDLQ: spec.HasAnyDLQ(), IsSync: cat.IsSync(spec), HasGroups: catalog.HasGroups(spec), Schedule: spec.Schedule,
		tuning: words.NewTuning(spec, registry),
	}
}

// ReadCluster reads a Snapshot with the ages of its statuses. It is redacted unless the client may see records.
func (r *Reader) ReadCluster(ctx context.Context) (*Snapshot, error) {
	snap, err := Read(ctx, r.Coordinator, r.Keys)
	if err == nil && !redact.HasFullText(ctx) {
		snap.Redact()
	}

	if err != nil || r.Pulses == nil {
		return snap, err
	}

	for node, pulse := range snap.pulses {
		pulse.age = r.Pulses.Age(pulse.kv)
		snap.pulses[node] = pulse
	}

	return snap, nil
}

// DescribeRoutes returns what the views need to know about stored routes, by name.
func (r *Reader) DescribeRoutes(routes map[string]lease.Route) map[string]About {
	return r.about.describeRoutes(r.Catalog, routes)
}

// ReadSnapshot is ReadCluster that also describes the routes.
func (r *Reader) ReadSnapshot(ctx context.Context) (*Snapshot, map[string]About, error) {
	snap, err := r.ReadCluster(ctx)
	if err != nil {
		return nil, nil, err
	}

	snap.details, snap.About = &r.details, r.DescribeRoutes(snap.Routes)
	return snap, snap.About, nil
}

// ViewRoutes adds to Snapshot.RoutesView what this node has measured over time.
func (r *Reader) ViewRoutes(snap *Snapshot, about map[string]About) wire.Routes {
	view := snap.RoutesView(about)
	r.Rates.fill(view.Routes, snap)
	r.lags.fill(view.Routes, snap, time.Now())
	return view
}

// ReadRetired returns the retired partitions, by the uid of their route.
func (r *Reader) ReadRetired(ctx context.Context) (map[string]lease.Retired, error) {
	retired, err := ListByName[lease.Retired](ctx, r.Coordinator, r.Keys, r.Keys.AllRetired())
	if err != nil {
		return nil, fmt.Errorf("read retired partitions: %w", err)
	}

	return retired, nil
}

// Etcd is a coordinator that tells how full it is. *etcd.Coordinator implements it.
type Etcd interface {
	Storages(ctx context.Context) []etcd.Storage
	History(ctx context.Context, key string) (etcd.History, error)
}

// QuotaOf returns the quota of a member of etcd, or the default if the member hides it.
func QuotaOf(storage etcd.Storage) int64 { return cmp.Or(storage.Quota, etcd.DefaultQuota) }

// ProbeTimeout is how long the coordinator may take for a read before it counts as away.
const ProbeTimeout = 3 * time.Second

// OutageError means that the coordinator has not answered a read.
type OutageError struct{ err error }

func (e *OutageError) Error() string {
	return fmt.Sprintf("the coordinator does not answer: %v", e.err)
}

// ProbeCoordinator reads one key. It returns an *OutageError if the coordinator doesn't answer in time.
func ProbeCoordinator(ctx context.Context, c lease.Coordinator, keys lease.Keys, timeout time.Duration) error {
	reading, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	_, _, err := c.Get(reading, keys.ClusterUID())
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}

	return &OutageError{err}
}

// ReadHistory lists two prefixes, and returns the runs of the routes in names, which maps uids to names.
// It skips values that it cannot decode.
func (r *Reader) ReadHistory(ctx context.Context, names map[string]string, historyPrefix, ownerPrefix string) (wire.History, error) {
	keys := r.Keys
	kvs, _, err := r.Coordinator.List(ctx, historyPrefix)
	if err != nil {
		return wire.History{}, fmt.Errorf("read history: %w", err)
	}

	owners, err := ListByPartition[lease.Owner](ctx, r.Coordinator, keys, ownerPrefix)
	if err != nil {
		return wire.History{}, fmt.Errorf("read owners: %w", err)
	}

	histories, refusals := map[Key]lease.History{}, map[Key]lease.Refusals{}
	for _, kv := range kvs {
		if uid, partition, ok := keys.SplitRefusals(kv.Key); ok && names[uid] != "" {
			refusals[Key{names[uid], partition}], _ = lease.Decode[lease.Refusals](kv.Value)
		} else if uid, partition, ok := keys.SplitPartition(kv.Key); ok && names[uid] != "" {
			if history, err := lease.Decode[lease.History](kv.Value); err == nil {
				histories[Key{names[uid], partition}] = history
			}
		}
	}

	out := wire.History{Runs: []wire.Run{}}
	for key, history := range histories {
		for i, t := range history {
			run := wire.WithCause(wire.Run{Route: key.Route, Partition: key.Partition, Epoch: t.Epoch, Node: t.Node, From: t.From, Until: t.Until, End: t.End}, t.Cause)
			if i == len(history)-1 && run.End == "" && owners[key].Epoch != t.Epoch {
				run.End = lease.EndLost // the next owner will record it
			}

			if refusal, ok := refusals[key].Find(t.Epoch); ok {
				run.Refusal = &wire.Refusal{Time: refusal.Time, Epoch: refusal.Stored}
			}

			out.Runs = append(out.Runs, run)
		}
	}

	slices.SortFunc(out.Runs, func(a, b wire.Run) int {
		if a.Route != b.Route {
			return cmp.Compare(a.Route, b.Route)
		}

		return cmp.Or(ComparePartitions(a.Partition, b.Partition), cmp.Compare(a.Partition, b.Partition), cmp.Compare(b.Epoch, a.Epoch))
	})
	return out, nil
}
