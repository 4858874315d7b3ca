package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// checkOwnState looks for state of mqb's own that is less durable than the data that it guards. It asks
// each server once, and has the time limits of checkStores.
func (s *Server) checkOwnState(ctx context.Context) (checks []Check) {
	ctx, cancel := context.WithTimeout(ctx, allStoresTimeout)
	defer cancel()

	list, err := s.cfg.Catalog.List(ctx)
	if err != nil {
		return nil // checkStores reports it
	}

	servers := s.cfg.Catalog.GroupByState(list)
	found := make([][]Check, len(servers))
	var inspections panics.Group
	inspections.SetLimit(parallelStores)
	for i, server := range servers {
		inspections.Go(func() error {
			found[i] = s.checkStateServer(ctx, server)
			return nil
		})
	}

	_ = inspections.Wait()

	// Several logins may lead to one server. It is fine only if none of them finds a fault.
	all := slices.Concat(found...)
	hasFault, isListed := map[string]bool{}, map[Check]bool{}
	for _, check := range all {
		hasFault[check.Subject] = hasFault[check.Subject] || check.Verdict != VerdictOK
	}

	for _, check := range all {
		if !isListed[check] && (check.Verdict != VerdictOK || !hasFault[check.Subject]) {
			isListed[check], checks = true, append(checks, check)
		}
	}

	return checks
}

func (s *Server) checkStateServer(ctx context.Context, server *catalog.StateGroup) (checks []Check) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	report, err := s.cfg.Catalog.InspectState(ctx, server)
	subject := cmp.Or(report.Address, server.FirstRoute())
	for _, weakness := range report.Weaknesses {
		checks = append(checks, Check{VerdictWarn, checkDurability, subject, weakness.Problem, weakness.Advice + ": " + weakness.Fix})
	}

	if err != nil {
		checks = append(checks, Check{VerdictWarn, checkDurability, subject, "not fully checked: " + err.Error(),
			"check that the server answers, and that the user of route " + server.FirstRoute() + " may read its settings"})
	}

	if checks == nil {
		return []Check{{VerdictOK, checkDurability, subject, "found no state of mqb that is less durable than its data", ""}}
	}

	return checks
}
