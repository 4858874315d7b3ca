package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/text/wording"
)

const (
	// maxQuickChecks is how many quick checks of copies run on a node at a time.
	maxQuickChecks = 4
	// maxCopyWarnings is how many differences doctor shows for a route.
	maxCopyWarnings = 3
)

// checkCopies runs the quick check on each mirror and backup of Kafka. It has the time limits of checkStores.
func (s *Server) checkCopies(ctx context.Context) []Check {
	ctx, cancel := context.WithTimeout(ctx, allStoresTimeout)
	defer cancel()

	list, err := s.cfg.Catalog.List(ctx)
	if err != nil {
		return nil // checkStores reports it
	}

	found := make([][]Check, len(list))
	var checks panics.Group
	checks.SetLimit(maxQuickChecks)
	for i, entry := range list {
		checks.Go(func() error {
			// A route that ends makes no promise about what its sides do later.
			if _, spec, err := s.cfg.Catalog.Spec(ctx, entry.Name); err == nil && spec.Enabled && !spec.ExitOnEmpty && copycheck.Refusal(spec) == nil {
				found[i] = s.checkCopy(ctx, entry.Name)
			}

			return nil
		})
	}

	_ = checks.Wait()
	return slices.Concat(found...)
}

func (s *Server) checkCopy(ctx context.Context, name string) (checks []Check) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	report, err := s.verifyRoute(ctx, name, VerifyRequest{Quick: true, SkipLag: true}, false)
	if err != nil && AsError(err).Code == CodeRefused {
		return nil
	}

	for _, difference := range report.Differences[:min(len(report.Differences), maxCopyWarnings)] {
		checks = append(checks, Check{VerdictWarn, checkCopy, name, difference.String(), "mqbctl verify " + name + " compares all records, and says what to do"})
	}

	if more := len(report.Differences) - maxCopyWarnings; more > 0 {
		checks = append(checks, Check{VerdictWarn, checkCopy, name, wording.Count(more, "more difference"), "run mqbctl verify --quick " + name})
	}

	if err != nil {
		checks = append(checks, Check{VerdictWarn, checkCopy, name, "not fully checked: " + err.Error(), "run mqbctl verify --quick " + name})
	}

	if checks == nil {
		detail := fmt.Sprintf("found no difference at the start of %s; mqbctl verify compares all records", wording.Count(report.Partitions, "partition"))
		return []Check{{VerdictOK, checkCopy, name, detail, ""}}
	}

	return checks
}
