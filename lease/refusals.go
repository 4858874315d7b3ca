package lease

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const refusalsSuffix = "/refusals"

// Refusals holds the Refusals of a partition. They are not part of its History, because the owner
// overwrites that from memory. The key lies below the history's, so it is listed and deleted with it.
func (k Keys) Refusals(routeUID, p string) string { return k.History(routeUID, p) + refusalsSuffix }

// SplitRefusals returns the route's uid and the partition of a key of Refusals.
func (k Keys) SplitRefusals(key string) (routeUID, p string, ok bool) {
	historyKey, ok := strings.CutSuffix(key, refusalsSuffix)
	if !ok {
		return "", "", false
	}

	return k.SplitPartition(historyKey)
}

// Refusals lists the last runs of a partition that the fence refused. It is for people; no decision
// depends on it. It must not encode as an array, which older releases would take for a History.
type Refusals struct {
	// Runs has at most HistoryLength entries, in the order of their epochs.
	Runs []Refusal `json:"runs"`
}

// Refusal is a write of a stale owner that a store or an output refused.
type Refusal struct {
	// Epoch is that of the refused run.
	Epoch uint64 `json:"epoch"`
	// Stored is the higher epoch that the record held; 0 if unknown.
	Stored uint64 `json:"stored,omitempty"`
	// Time is by the clock of the refused node, for display only (invariant 7).
	Time time.Time `json:"time"`
}

// Find returns the refusal of the run with this epoch.
func (r Refusals) Find(epoch uint64) (refusal Refusal, ok bool) {
	i := slices.IndexFunc(r.Runs, func(run Refusal) bool { return run.Epoch == epoch })
	if i < 0 {
		return Refusal{}, false
	}

	return r.Runs[i], true
}

func (r Refusals) add(refusal Refusal) Refusals {
	runs := append(slices.Clone(r.Runs), refusal)
	slices.SortFunc(runs, func(a, b Refusal) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return Refusals{Runs: runs[max(0, len(runs)-HistoryLength):]}
}

// SaveRefusal adds a refusal to those of a partition. It needs neither the ownership nor a lease. It does
// nothing if the run has a refusal already, or if the route is deleted. After an error, call it again.
func (o *Owners) SaveRefusal(ctx context.Context, routeUID, partition string, refusal Refusal) error {
	historyKey, key := o.keys.History(routeUID, partition), o.keys.Refusals(routeUID, partition)
	refusal.Time = refusal.Time.UTC().Truncate(time.Millisecond)

	for {
		got, err := getKeys(ctx, o.coordinator, historyKey, key)
		if err != nil {
			return fmt.Errorf("read the refusals of %s partition %s: %w", routeUID, partition, err)
		}

		history, stored := got[0], got[1]
		refusals, _ := decodeKV[Refusals](stored) // replace a damaged value, which is only for display
		if _, isSaved := refusals.Find(refusal.Epoch); isSaved || history == nil {
			return nil
		}

		res, err := o.coordinator.Txn(ctx,
			[]Compare{CreateRevisionIs(historyKey, history.CreateRevision), ModRevisionIs(key, modRevision(stored))},
			[]Op{Put(key, Encode(refusals.add(refusal)))})
		if err != nil {
			return fmt.Errorf("save a refusal of %s partition %s: %w", routeUID, partition, err)
		}

		if res.Succeeded {
			return nil
		}
	}
}
