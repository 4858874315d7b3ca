package synccmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// checkSync prints all problems with their fixes, and fails if one would stop the sync.
func checkSync(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	problems, err := sync.Check(ctx)
	if err != nil {
		return explainSyncError(c, err)
	}

	return refuseFor(writeProblems(c.Err, problems))
}

func refuseFor(problems int) error {
	if problems == 0 {
		return nil
	}

	return &api.Error{Message: wording.Count(problems, "problem") + "; nothing was changed", Code: api.CodeRefused}
}

// checkAhead is checkSync for --check. It also names what would stop the end of a move, and prints all fixes as a script.
func (o *syncOptions) checkAhead(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	problems, err := sync.Check(ctx)
	if err != nil {
		return explainSyncError(c, err)
	}

	// Any other error comes back in the last step.
	_, err = sync.Schema().IsPrepared(ctx)
	problems = append(problems, db.MissingPrograms(err)...)

	later, err := sync.Switcher().Check(ctx)
	problems = append(problems, newWarnings(problems, "sync switch would be refused: ", later.OfSwitch)...)
	ofReverse := newWarnings(problems, "sync switch --reverse would be refused: ", later.OfReverse)
	refusal := refuseFor(writeProblems(c.Err, slices.Concat(problems, ofReverse)))

	if c.Format == "table" {
		fixes := script{config: o.Config, isListed: map[db.Problem]bool{}}
		fixes.add("", problems)
		fixes.add(", only for sync switch --reverse", ofReverse)
		fixes.write(cli.SafeWriter{Writer: c.Out})
	}

	if err != nil && refusal == nil {
		c.Warn([]string{"sync switch was not checked: " + err.Error()})
	}

	return refusal
}

// newWarnings turns later problems into warnings, unless a known problem has the same fix.
func newWarnings(known []db.Problem, prefix string, later []db.Problem) (warnings []db.Problem) {
	for _, problem := range later {
		if !slices.ContainsFunc(known, func(other db.Problem) bool { return fixOf(other) == fixOf(problem) }) {
			problem.What, problem.IsWarning, problem.StopsMove = prefix+problem.What, true, true
			warnings = append(warnings, problem)
		}
	}

	return warnings
}

// trySync is the last step of --check.
func trySync(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	if err := sync.CheckLog(ctx); err != nil {
		return err
	}

	accepted, problems, err := sync.Try(ctx)
	if refusal := refuseFor(writeProblems(c.Err, problems)); refusal != nil {
		return refusal
	} else if err != nil {
		return err
	}

	trial := "no table definition was tried"
	if accepted > 0 {
		trial = "the target accepts " + wording.Count(accepted, "table definition")
	}

	fmt.Fprintf(c.Err, "the sync can start, as far as settings, rights and catalogs show; %s; values were not checked\n", trial)
	return nil
}
