package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wording"
)

const verboseFlag = "verbose"

// addVerboseFlags gives -v to each command below parent that doesn't have its own. It can't be a
// persistent flag of the root, where -v prints the version.
func addVerboseFlags(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		if own := cmd.Flags().Lookup(verboseFlag); own != nil {
			own.Usage = "show the whole chain of each error, and " + own.Usage
		} else {
			cmd.Flags().BoolP(verboseFlag, "v", false, "show the whole chain of each error")
		}

		addVerboseFlags(cmd)
	}
}

// isVerbose reports whether the command line has -v, which may be a switch or a count.
func isVerbose(cmd *cobra.Command) bool {
	flag := cmd.Flags().Lookup(verboseFlag)
	return flag != nil && flag.Value.String() != flag.DefValue
}

// moveVerboseFlag turns "-v COMMAND" into "COMMAND -v".
func moveVerboseFlag(root *cobra.Command, args []string) []string {
	flag := slices.IndexFunc(args, func(arg string) bool { return arg == "-v" || arg == "--"+verboseFlag })
	command := slices.IndexFunc(args, func(arg string) bool {
		return slices.ContainsFunc(root.Commands(), func(cmd *cobra.Command) bool { return cmd.Name() == arg || cmd.HasAlias(arg) })
	})
	if flag < 0 || command < flag {
		return args
	}

	return slices.Concat(args[:flag], args[flag+1:command+1], args[flag:flag+1], args[command+1:])
}

// briefError returns the cause and the next step of an error, unless the user wants its chain. shown has the
// names that are printed next to it.
func (c *cli) briefError(message string, shown ...string) string {
	if c.verbose {
		return message
	}

	return wording.WithNextStep(wording.Brief(message, shown...))
}

// briefFailure shortens the error of a command. Errors in a file or a command line have no chain.
func (c *cli) briefFailure(e *api.Error) *api.Error {
	if c.verbose || e.Code == api.CodeInvalid || e.Code == api.CodeUsage {
		return e
	}

	brief := *e
	brief.Message = wording.Brief(e.Message)
	if e.Hint == "" {
		brief.Message = wording.WithNextStep(brief.Message)
	}

	brief.Details = lists.Map(e.Details, func(detail string) string { return wording.Brief(detail) })
	return &brief
}

func (c *cli) briefLeases(leases []api.Lease) []api.Lease {
	return lists.Map(leases, func(l api.Lease) api.Lease {
		l.Reason = c.briefError(l.Reason, l.Route, l.Partition)
		return l
	})
}

func (c *cli) briefProblems(problems []api.Problem) []api.Problem {
	return lists.Map(problems, func(p api.Problem) api.Problem {
		p.Error = c.briefError(p.Error, p.Route)
		return p
	})
}

func (c *cli) briefRoutes(routes ...api.Route) []api.Route {
	return lists.Map(routes, func(r api.Route) api.Route {
		r.Error = c.briefError(r.Error, r.Name)
		return r
	})
}

func (c *cli) briefTop(top Top) Top {
	top.broken, top.Problems = c.briefLeases(top.broken), c.briefProblems(top.Problems)
	return top
}

// briefRecord is briefError for a text that needs no next step, such as the end of a past run.
func (c *cli) briefRecord(text string, shown ...string) string {
	if c.verbose {
		return text
	}

	return wording.Brief(text, shown...)
}

// briefEvent also removes the word "error", which the kind of the event says.
func (c *cli) briefEvent(e events.Event) events.Event {
	if !c.verbose {
		e.Text = wording.Brief(strings.TrimPrefix(e.Text, "error: "), e.Route, e.Partition)
	}

	return e
}

func (c *cli) briefHistory(history api.History) api.History {
	return api.History{Runs: lists.Map(history.Runs, func(run api.Run) api.Run {
		run.End = c.briefRecord(run.End, run.Route, run.Partition)
		return run
	})}
}

func (c *cli) briefReport(report api.Report) api.Report {
	report.Checks = slices.Clone(report.Checks)
	for i, check := range report.Checks {
		report.Checks[i].Detail = c.briefRecord(check.Detail, check.Subject)
	}

	return report
}
