package inspect

import (
	"fmt"
	"io"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// printSchedules writes a second table with the routes that have a schedule.
func printSchedules(w io.Writer, routes []api.Route, now time.Time) {
	var rows [][]string
	for _, r := range routes {
		if r.Schedule != nil {
			rows = append(rows, []string{r.Name, r.Schedule.Times, r.Schedule.Reads, r.Schedule.DescribeLast(now.Location()), r.Schedule.DescribeNext(now)})
		}
	}

	if len(rows) > 0 {
		fmt.Fprintln(w)
		cli.WriteTable(w, "ROUTE SCHEDULE READS LAST_RUN NEXT_RUN", rows)
	}
}
