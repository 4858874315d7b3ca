package inspect

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// fetchHistory fetches the last runs of a route's partitions, filtered by node.
func fetchHistory(ctx context.Context, cl *client.Client, route, partition, node string) (api.History, error) {
	if route == "" {
		return api.History{}, &api.Error{Message: "--history needs a route", Code: api.CodeUsage, Hint: "mqbctl leases --route ROUTE --history"}
	}

	v, err := cl.History(ctx, route, partition)
	if node != "" {
		v.Runs = slices.DeleteFunc(v.Runs, func(r api.Run) bool { return r.Node != node })
	}

	return v, err
}

// HistoryTable writes the output of mqbctl leases --history.
func HistoryTable(w io.Writer, v api.History, now time.Time) {
	rows := make([][]string, 0, len(v.Runs))
	for _, r := range v.Runs {
		until, held, end := formatTime(r.Until), cli.FormatAge(r.From, cmp.Or(r.Until, now)), r.End
		if end == "" {
			until, end = "", "(running)"
		} else if r.Until.IsZero() {
			held = ""
		}

		if r.Refusal != nil {
			end += "; " + describeRefusal(r.Refusal)
		}

		rows = append(rows, []string{r.Route, r.Partition, fmt.Sprint(r.Epoch), r.Node, formatTime(r.From), until, held, end})
	}

	cli.WriteTable(w, "ROUTE PARTITION EPOCH NODE FROM UNTIL HELD ENDED", rows)
}

func describeRefusal(refusal *api.Refusal) string {
	text := "write refused at " + formatTime(refusal.Time)
	if refusal.Epoch > 0 {
		text += fmt.Sprintf(", fenced by epoch %d", refusal.Epoch)
	}

	return text
}

// formatTime formats a time for tables; "" if there is none.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}

	return t.Local().Format("2006-01-02 15:04:05")
}
