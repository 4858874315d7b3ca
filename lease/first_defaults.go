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

	formats, err := k.readRunFormats(ctx, coordinator)
	if err != nil {
		return err
	}

	unsettled := Absent(k.DefaultsSettled())
	for _, kv := range routes {
		route, err := Decode[Route](kv.Value)
		if err != nil || route.CheckFormat("") != nil {
			continue // its status reports that
		}

		format, hasRun := formats[route.UID]
		if !hasRun || format == route.Format {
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

// readRunFormats returns the Format that each route has run with, by its uid. The checkpoint records of both
// releases are alike, but only 93ac0d1 writes the series into a claimed mark. It decides if a route has marks
// of both, since the mark of a partition that has ended stays forever.
func (k Keys) readRunFormats(ctx context.Context, coordinator Coordinator) (map[string]int, error) {
	histories, _, historyErr := coordinator.List(ctx, k.AllHistories())
	marks, _, markErr := coordinator.List(ctx, k.allClaimed())
	if err := errors.Join(historyErr, markErr); err != nil {
		return nil, err
	}

	runs := map[string]History{}
	for _, kv := range histories {
		runs[kv.Key], _ = Decode[History](kv.Value) // a damaged value tells nothing
	}

	formats := map[string]int{}
	for _, kv := range marks {
		uid, partition, _ := k.SplitPartition(kv.Key[:strings.LastIndexByte(kv.Key, '/')])
		mark, _ := Decode[Claimed](kv.Value)

		// A reset or an adopt also leaves a mark without a series, but no run has its epoch.
		isOfRun := slices.ContainsFunc(runs[k.History(uid, partition)], func(run Tenure) bool { return run.Epoch == mark.Epoch })
		if mark.Series != "" {
			formats[uid] = 1
		} else if isOfRun && formats[uid] != 1 {
			formats[uid] = 0
		}
	}

	return formats, nil
}
