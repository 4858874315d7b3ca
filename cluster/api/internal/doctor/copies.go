package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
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

	return checkEach(ctx, list, wire.MaxQuickChecks, func(ctx context.Context, entry catalog.Entry) []wire.Check {
		// A route that ends makes no promise about what its sides do later.
		if _, spec, err := d.Catalog.Spec(ctx, entry.Name); err == nil && spec.Enabled && !spec.ExitOnEmpty && copycheck.Refusal(spec) == nil {
			return d.checkCopy(ctx, entry.Name)
		}

		return nil
	})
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

// checkSyncs checks that each sync can follow all changes of its tables.
func (d *Doctor) checkSyncs(ctx context.Context, about map[string]view.About) []wire.Check {
	ctx, cancel := context.WithTimeout(ctx, wire.SyncTimeout)
	defer cancel()

	names := slices.DeleteFunc(slices.Collect(maps.Keys(about)), func(name string) bool { return !about[name].IsSync || !about[name].Enabled })
	return checkEach(ctx, names, wire.MaxSyncReads, d.checkSync)
}

// checkSync redacts its checks itself, since their advice comes from a connector.
func (d *Doctor) checkSync(ctx context.Context, name string) (checks []wire.Check) {
	progress, err := d.AskSync(ctx, name)
	if err != nil {
		if !redact.HasFullText(ctx) {
			err = redact.Error(err)
		}

		return []wire.Check{warned(checkTables, name, "not checked: "+wire.AsError(err).Message, "check that the target of the sync answers")}
	}

	for _, table := range progress.Tables {
		if table.Audit != nil && table.Audit.Difference != "" {
			advice := cmp.Or(table.Audit.Fix, "run mqbctl verify SOURCE TARGET, which lists the rows") // a node of an older release sends no fix
			if !redact.HasFullText(ctx) {
				advice = "the role operate sees the fix"
			}

			checks = append(checks, warned(checkTables, name, table.Name+" differs from the source", advice))
		}

		if table.Unlogged == "" {
			continue
		}

		detail, advice := table.Unlogged, "in the source, run: "+table.Fix
		if !redact.HasFullText(ctx) {
			detail, advice = "some changes of "+table.Name+" are not synced", "the role operate sees the fix"
		} else if comment, isComment := strings.CutPrefix(table.Fix, "-- "); isComment {
			advice = comment
		}

		checks = append(checks, warned(checkTables, name, detail, advice))
	}

	if len(checks) == 0 {
		return []wire.Check{passed(checkTables, name, wording.Count(len(progress.Tables), "table")+", none of them partial")}
	}

	return checks
}
