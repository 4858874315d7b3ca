package synccmd

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/wording"
)

// trySync is the last step of --check.
func trySync(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	accepted, problems, err := sync.Try(ctx)
	if grave := writeProblems(c.Err, problems); grave > 0 {
		return &api.Error{Message: wording.Count(grave, "problem") + "; nothing was changed", Code: api.CodeRefused}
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
