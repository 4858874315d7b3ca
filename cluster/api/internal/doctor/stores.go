package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/route"
)

const (
	// storeTimeout limits the test of one store, and allStoresTimeout the tests of all. The latter
	// is shorter than requestTimeout.
	storeTimeout, allStoresTimeout = 15 * time.Second, 25 * time.Second
	parallelStores                 = 8
)

// errNoTimeLeft means that the tests of other stores have used up allStoresTimeout.
var errNoTimeLeft = errors.New("not tested: the other stores took too long")

// checkStores tests each checkpoint store once, from this node. It returns a check for each route.
func (d *Doctor) checkStores(ctx context.Context) []wire.Check {
	ctx, cancel := context.WithTimeoutCause(ctx, allStoresTimeout, errNoTimeLeft)
	defer cancel()

	list, err := d.Catalog.List(ctx)
	if err != nil {
		return []wire.Check{failed(checkStore, "", "cannot read the routes: "+err.Error(), "")}
	}

	return checkEach(ctx, d.Catalog.GroupByStore(list), parallelStores, d.checkStore)
}

// checkEach checks up to limit items at a time, and returns the results in the order of the items.
func checkEach[T any](ctx context.Context, items []T, limit int, check func(context.Context, T) []wire.Check) []wire.Check {
	found := make([][]wire.Check, len(items))
	var group panics.Group
	group.SetLimit(limit)
	for i, item := range items {
		group.Go(func() error {
			found[i] = check(ctx, item)
			return nil
		})
	}

	_ = group.Wait()
	return slices.Concat(found...)
}

// checkStore probes a store with the first route that can open it, and gives the result to the others.
func (d *Doctor) checkStore(ctx context.Context, group catalog.StoreGroup) (checks []wire.Check) {
	if group.Err != nil {
		return storeChecks(group.Routes, group.Local, 0, group.Err)
	}

	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	for i, spec := range group.Routes {
		began := time.Now()
		store, err := d.Catalog.ProbeRoute(ctx, spec)
		if err != nil && errors.Is(context.Cause(ctx), errNoTimeLeft) {
			err = errNoTimeLeft
		}

		// The fault may be in this route alone, such as a secret of its input that is missing.
		if store == "" && connectors.Classify(err) == connectors.ClassPermanent {
			checks = append(checks, storeChecks(group.Routes[i:i+1], store, 0, err)...)
			continue
		}

		return append(checks, storeChecks(group.Routes[i:], store, time.Since(began), err)...)
	}

	return checks
}

// storeChecks returns the result of one probe for each of the routes.
func storeChecks(routes []*route.Spec, store string, took time.Duration, err error) (checks []wire.Check) {
	check := wire.Check{Verdict: wire.VerdictOK, Check: checkStore}
	switch {
	case err == nil:
		check.Detail = fmt.Sprintf("%s supports conditional writes (%s)", store, roundDuration(took))
	case errors.Is(err, catalog.ErrLocalStore):
		check.Detail = store + " is on the disk of one node, so it was not tested"
	case errors.Is(err, errNoTimeLeft):
		check.Verdict, check.Detail, check.Advice = wire.VerdictWarn, err.Error(), "fix the stores that fail, or let more routes share a store"
	case errors.As(err, new(*catalog.UnsafeStoreError)):
		check.Verdict, check.Detail, check.Advice = wire.VerdictFail, err.Error(), "this store cannot protect against old owners: upgrade it, or use another one"
	default:
		check.Verdict, check.Detail, check.Advice = wire.VerdictFail, wire.AsError(err).Message, "the route cannot commit until its store answers"
	}

	for _, spec := range routes {
		check.Subject = spec.Name
		checks = append(checks, check)
	}

	return checks
}

// checkOwnState looks for state of mqb's own that is less durable than the data that it guards. It asks
// each server once, and has the time limits of checkStores.
func (d *Doctor) checkOwnState(ctx context.Context) (checks []wire.Check) {
	ctx, cancel := context.WithTimeout(ctx, allStoresTimeout)
	defer cancel()

	list, err := d.Catalog.List(ctx)
	if err != nil {
		return nil // checkStores reports it
	}

	// Several logins may lead to one server. It is fine only if none of them finds a fault.
	all := checkEach(ctx, d.Catalog.GroupByState(list), parallelStores, d.checkStateServer)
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
