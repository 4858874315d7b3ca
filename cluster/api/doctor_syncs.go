package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// checkSyncs checks that each sync can follow all changes of its tables.
func (s *Server) checkSyncs(ctx context.Context, about map[string]About) []Check {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	names := slices.DeleteFunc(slices.Collect(maps.Keys(about)), func(name string) bool { return !about[name].IsSync || !about[name].Enabled })
	found := make([][]Check, len(names))
	var reads panics.Group
	reads.SetLimit(maxSyncReads)
	for i, name := range names {
		reads.Go(func() error {
			found[i] = s.checkSync(ctx, name)
			return nil
		})
	}

	_ = reads.Wait()
	return slices.Concat(found...)
}

// checkSync redacts its checks itself, since their advice comes from a connector.
func (s *Server) checkSync(ctx context.Context, name string) (checks []Check) {
	progress, err := s.askSync(ctx, name)
	if err != nil {
		if !hasFullText(ctx) {
			err = redactError(err)
		}

		return []Check{{VerdictWarn, checkTables, name, "not checked: " + AsError(err).Message, "check that the target of the sync answers"}}
	}

	for _, table := range progress.Tables {
		if table.Audit != nil && table.Audit.Difference != "" {
			advice := cmp.Or(table.Audit.Fix, "run mqbctl verify SOURCE TARGET, which lists the rows") // a node of an older release sends no fix
			if !hasFullText(ctx) {
				advice = "the role operate sees the fix"
			}

			checks = append(checks, Check{VerdictWarn, checkTables, name, table.Name + " differs from the source", advice})
		}

		if table.Unlogged == "" {
			continue
		}

		detail, advice := table.Unlogged, "in the source, run: "+table.Fix
		if !hasFullText(ctx) {
			detail, advice = "some changes of "+table.Name+" are not synced", "the role operate sees the fix"
		} else if comment, isComment := strings.CutPrefix(table.Fix, "-- "); isComment {
			advice = comment
		}

		checks = append(checks, Check{VerdictWarn, checkTables, name, detail, advice})
	}

	if len(checks) == 0 {
		return []Check{{VerdictOK, checkTables, name, wording.Count(len(progress.Tables), "table") + ", none of them partial", ""}}
	}

	return checks
}
