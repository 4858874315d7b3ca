package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// maxCopyWarnings is how many differences doctor shows for a route.
const maxCopyWarnings = 3

// checkCopies runs the quick check on each mirror and backup of Kafka. It has the time limits of checkStores.
func (d *Doctor) checkCopies(ctx context.Context) []wire.Check {
	ctx, cancel := context.WithTimeout(ctx, allStoresTimeout)
	defer cancel()

	list, err := d.Catalog.List(ctx)
	if err != nil {
		return nil // checkStores reports it
	}

	found := make([][]wire.Check, len(list))
	var checks panics.Group
	checks.SetLimit(wire.MaxQuickChecks)
	for i, entry := range list {
		checks.Go(func() error {
			// A route that ends makes no promise about what its sides do later.
			if _, spec, err := d.Catalog.Spec(ctx, entry.Name); err == nil && spec.Enabled && !spec.ExitOnEmpty && copycheck.Refusal(spec) == nil {
				found[i] = d.checkCopy(ctx, entry.Name)
			}

			return nil
		})
	}

	_ = checks.Wait()
	return slices.Concat(found...)
}

func (d *Doctor) checkCopy(ctx context.Context, name string) (checks []wire.Check) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	report, err := d.Verify(ctx, name, wire.VerifyRequest{Quick: true, SkipLag: true})
	if err != nil && wire.AsError(err).Code == wire.CodeRefused {
		return nil
	}

	for _, difference := range report.Differences[:min(len(report.Differences), maxCopyWarnings)] {
		checks = append(checks, warned(checkCopy, name, difference.String(), "mqbctl verify "+name+" compares all records, and says what to do"))
	}

	if more := len(report.Differences) - maxCopyWarnings; more > 0 {
		checks = append(checks, warned(checkCopy, name, wording.Count(more, "more difference"), "run mqbctl verify --quick "+name))
	}

	if err != nil {
		checks = append(checks, warned(checkCopy, name, "not fully checked: "+err.Error(), "run mqbctl verify --quick "+name))
	}

	if checks == nil {
		detail := fmt.Sprintf("found no difference at the start of %s; mqbctl verify compares all records", wording.Count(report.Partitions, "partition"))
		return []wire.Check{passed(checkCopy, name, detail)}
	}

	return checks
}
