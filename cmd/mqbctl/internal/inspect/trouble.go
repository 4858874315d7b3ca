package inspect

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// printHeadline counts the routes with trouble, as the console does.
func printHeadline(w io.Writer, routes []api.Route) {
	counts := lists.Map(api.CountTroubles(routes), func(count api.StateCount) string { return fmt.Sprint(count.Routes, " ", count.State) })
	if len(counts) > 0 && len(routes) > 1 {
		fmt.Fprintf(w, "\n%d routes: %s\n", len(routes), cli.SafeText(strings.Join(counts, ", ")))
	}
}

// printTrouble prints why a route fails, its error, and the next step. Older nodes send only the error.
func printTrouble(w io.Writer, r api.Route, now time.Time) {
	since, detail := r.FailingSince, r.Error
	if r.Trouble == nil {
		if detail != "" {
			fmt.Fprintf(w, "\n%s: %s%s\n", cli.SafeText(r.Name), cli.SafeText(detail), cli.FailureTimes(since, time.Time{}, now))
		} else if found := r.Bottleneck; found != nil {
			fmt.Fprintf(w, "\nnote: %s: %s\n  next:  %s\n", cli.SafeText(r.Name), cli.SafeText(found.Cause), cli.SafeText(found.Next))
		} else if r.Note != "" {
			fmt.Fprintf(w, "\nnote: %s: %s\n", cli.SafeText(r.Name), cli.SafeText(r.Note))
		}

		return
	}

	summary := "it makes no progress"
	switch r.Trouble.Kind {
	case actors.CausePartial:
		summary = "some tables are only partly synced"
	case string(cause.Unread):
		summary = "some data waits"
	case string(cause.Throttled):
		summary = "a quota slows it down"
	case string(cause.NoMemory), string(cause.NoConnection):
		summary = "it waits for another route"
	case actors.CauseDiffers:
		summary = "the target differs from the source"
	}

	// The error comes first, as with older nodes, because scripts look for it there.
	since, detail = cmp.Or(r.Trouble.Since, since), cmp.Or(detail, r.Trouble.Detail, summary)
	fmt.Fprintf(w, "\n%s: %s%s\n", cli.SafeText(r.Name), cli.SafeText(detail), cli.FailureTimes(since, time.Time{}, now))
	fmt.Fprintf(w, "  cause: %s\n  next:  %s\n", cli.SafeText(r.Trouble.Cause), cli.SafeText(r.Trouble.Next))
}
