package run

import (
	"context"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// useKeptDefaults replaces the routes of list that keep defaults of the first release by their stored form.
// It names these defaults, since doctor needs a cluster.
func (l *LocalRun) useKeptDefaults(ctx context.Context, cat *catalog.Catalog, list []catalog.Explanation) error {
	for i := range list {
		entry, err := cat.Get(ctx, list[i].Spec.Name)
		if err != nil {
			return err
		}

		if !entry.Route.HasFirstDefaults() {
			continue
		}

		if list[i], err = cat.ExplainStored(entry); err != nil {
			return err
		}

		if kept := list[i].Spec.KeptDefaults(); len(kept) > 0 {
			fmt.Fprintf(l.Err, "note: %sthese defaults of release ec8e20a still apply: %s\n", l.routePrefix(entry.Name), cli.SafeText(strings.Join(kept, "; ")))
		}
	}

	return nil
}
