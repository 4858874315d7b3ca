package inspect

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
)

func briefProblems(c *cli.App, problems []api.Problem) []api.Problem {
	return lists.Map(problems, func(p api.Problem) api.Problem {
		p.Error = c.BriefError(p.Error, p.Route)
		return p
	})
}

func briefRoutes(c *cli.App, routes ...api.Route) []api.Route {
	return lists.Map(routes, func(r api.Route) api.Route {
		r.Error = c.BriefError(r.Error, r.Name)
		return r
	})
}

func briefTop(c *cli.App, top Top) Top {
	top.broken, top.Problems = c.BriefLeases(top.broken), briefProblems(c, top.Problems)
	return top
}

// briefEvent also removes the word "error", which the kind of the event says.
func briefEvent(c *cli.App, e events.Event) events.Event {
	if !c.Verbose {
		e.Text = wording.Brief(strings.TrimPrefix(e.Text, "error: "), e.Route, e.Partition)
	}

	return e
}

func briefHistory(c *cli.App, history api.History) api.History {
	return api.History{Runs: lists.Map(history.Runs, func(run api.Run) api.Run {
		run.End = c.BriefRecord(run.End, run.Route, run.Partition)
		return run
	})}
}

func briefReport(c *cli.App, report api.Report) api.Report {
	report.Checks = slices.Clone(report.Checks)
	for i, check := range report.Checks {
		report.Checks[i].Detail = c.BriefRecord(check.Detail, check.Subject)
	}

	return report
}
