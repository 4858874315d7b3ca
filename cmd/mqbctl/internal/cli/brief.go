package cli

import (
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// BriefError returns the cause and the next step of an error, unless the user wants its chain. shown has the
// names that are printed next to it.
func (c *App) BriefError(message string, shown ...string) string {
	if c.Verbose {
		return message
	}

	return wording.WithNextStep(wording.Brief(message, shown...))
}

// BriefFailure shortens the error of a command. Errors in a file or a command line have no chain.
func (c *App) BriefFailure(e *api.Error) *api.Error {
	if c.Verbose || e.Code == api.CodeInvalid || e.Code == api.CodeUsage {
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

// BriefLeases shortens the reason of each lease.
func (c *App) BriefLeases(leases []api.Lease) []api.Lease {
	return lists.Map(leases, func(l api.Lease) api.Lease {
		l.Reason = c.BriefError(l.Reason, l.Route, l.Partition)
		return l
	})
}

// BriefRecord is BriefError for a text that needs no next step, such as the end of a past run.
func (c *App) BriefRecord(text string, shown ...string) string {
	if c.Verbose {
		return text
	}

	return wording.Brief(text, shown...)
}
