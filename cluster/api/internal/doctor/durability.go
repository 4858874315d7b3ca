package doctor

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// checkOwnState looks for state of mqb's own that is less durable than the data that it guards. It asks
// each server once, and has the time limits of checkStores.
func (d *Doctor) checkOwnState(ctx context.Context) (checks []wire.Check) {
	ctx, cancel := context.WithTimeout(ctx, allStoresTimeout)
	defer cancel()

	list, err := d.Catalog.List(ctx)
	if err != nil {
		return nil // checkStores reports it
	}

	servers := d.Catalog.GroupByState(list)
	found := make([][]wire.Check, len(servers))
	var inspections panics.Group
	inspections.SetLimit(parallelStores)
	for i, server := range servers {
		inspections.Go(func() error {
			found[i] = d.checkStateServer(ctx, server)
			return nil
		})
	}

	_ = inspections.Wait()

	// Several logins may lead to one server. It is fine only if none of them finds a fault.
	all := slices.Concat(found...)
	hasFault, isListed := map[string]bool{}, map[wire.Check]bool{}
	for _, check := range all {
		hasFault[check.Subject] = hasFault[check.Subject] || check.Verdict != wire.VerdictOK
	}

	for _, check := range all {
		if !isListed[check] && (check.Verdict != wire.VerdictOK || !hasFault[check.Subject]) {
			isListed[check], checks = true, append(checks, check)
		}
	}

	return checks
}

func (d *Doctor) checkStateServer(ctx context.Context, server *catalog.StateGroup) (checks []wire.Check) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	report, err := d.Catalog.InspectState(ctx, server)
	subject := cmp.Or(report.Address, server.FirstRoute())
	for _, weakness := range report.Weaknesses {
		checks = append(checks, warned(checkDurability, subject, weakness.Problem, weakness.Advice+": "+weakness.Fix))
	}

	if err != nil {
		checks = append(checks, warned(checkDurability, subject, "not fully checked: "+err.Error(),
			"check that the server answers, and that the user of route "+server.FirstRoute()+" may read its settings"))
	}

	if checks == nil {
		return []wire.Check{passed(checkDurability, subject, "found no state of mqb that is less durable than its data")}
	}

	return checks
}
