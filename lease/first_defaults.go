package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// HasFirstDefaults reports whether the route keeps the defaults of the first release, ec8e20a. That release
// stores no Format, and all later ones leave it as it is.
func (r *Route) HasFirstDefaults() bool { return r.Format == 0 }

// DefaultsSettled exists once SettleDefaults has finished.
func (k Keys) DefaultsSettled() string { return k.prefix + "defaults-settled" }

// SettleDefaults makes the Format of each route name the defaults that it last ran with. The releases ec8e20a
// and 93ac0d1 ran each other's routes with their own defaults, so the definition alone doesn't tell.
//
// Our runs leave the same traces as those of 93ac0d1. So this happens once in a cluster, before the first run.
func (k Keys) SettleDefaults(ctx context.Context, coordinator Coordinator) error {
	for {
		if err := k.settleRoutes(ctx, coordinator); err == nil {
			return nil
		} else if !errors.Is(err, errSettleRace) {
			return fmt.Errorf("find the routes of earlier releases: %w", err)
		}
	}
}

var errSettleRace = errors.New("another node was faster")

func (k Keys) settleRoutes(ctx context.Context, coordinator Coordinator) error {
	settled, _, err := coordinator.Get(ctx, k.DefaultsSettled())
	if err != nil || settled != nil {
		return err
	}

	routes, _, err := coordinator.List(ctx, k.Routes())
	if err != nil {
		return err
	}

	marks, err := k.readDecidingMarks(ctx, coordinator)
	if err != nil {
		return err
	}

	unsettled := Absent(k.DefaultsSettled())
	for _, kv := range routes {
		route, err := Decode[Route](kv.Value)
		if err != nil || route.CheckFormat("") != nil {
			continue // its status reports that
		}

		format, err := readRunFormat(ctx, coordinator, marks[route.UID], route.Format)
		if err != nil {
			return err
		}

		if format == route.Format {
			continue
		}

		route.Format = format
		res, err := coordinator.Txn(ctx, []Compare{unsettled, ModRevisionIs(kv.Key, kv.ModRevision)}, []Op{Put(kv.Key, Encode(route))})
		if err != nil {
			return err
		}

		if !res.Succeeded {
			return errSettleRace
		}
	}

	_, err = coordinator.Txn(ctx, []Compare{unsettled}, []Op{Put(k.DefaultsSettled(), []byte("1"))})
	return err
}

// decidingMark is the claimed mark that tells which release has run a route.
type decidingMark struct {
	Claimed
	revision   int64
	historyKey string
}

// readDecidingMarks returns the newest mark of each route, by its uid. The checkpoint records of both
// releases are alike, but only 93ac0d1 writes the series into a mark. Such a mark wins over all others.
func (k Keys) readDecidingMarks(ctx context.Context, coordinator Coordinator) (map[string]decidingMark, error) {
	stored, _, err := coordinator.List(ctx, k.allClaimed())
	if err != nil {
		return nil, err
	}

	marks := map[string]decidingMark{}
	for _, kv := range stored {
		uid, partition, _ := k.SplitPartition(kv.Key[:strings.LastIndexByte(kv.Key, '/')])
		mark, _ := Decode[Claimed](kv.Value) // a damaged value tells nothing
		if best := marks[uid]; best.Series == "" && (mark.Series != "" || kv.ModRevision > best.revision) {
			marks[uid] = decidingMark{mark, kv.ModRevision, k.History(uid, partition)}
		}
	}

	return marks, nil
}

// readRunFormat returns the Format that a route has run with, or else its stored one. It reads at most one
// history, since those of a large cluster are too much for one call, and the node can't start before.
func readRunFormat(ctx context.Context, coordinator Coordinator, mark decidingMark, stored int) (int, error) {
	if mark.Series != "" {
		return 1, nil
	}

	if stored == 0 || mark.historyKey == "" {
		return stored, nil
	}

	kv, _, err := coordinator.Get(ctx, mark.historyKey)
	if err != nil {
		return 0, err
	}

	// A reset or an adopt also leaves a mark without a series, but no run has its epoch.
	runs, _ := decodeKV[History](kv)
	if slices.ContainsFunc(runs, func(run Tenure) bool { return run.Epoch == mark.Epoch }) {
		return 0, nil
	}

	return stored, nil
}
