package operate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/wording"
)

const (
	// copyCheckTimeout is short, because the consumers of a group are stopped during its hand-over.
	copyCheckTimeout = 15 * time.Second
	maxCopyWarnings  = 5
)

// handOver runs the quick check of the copy beside a hand-over. Its findings are only warnings.
func handOver(ctx context.Context, c *cli.App, cl *client.Client, route string, req api.HandOverRequest) (connectors.Group, error) {
	checking, cancel := context.WithTimeout(ctx, copyCheckTimeout)
	defer cancel()

	warnings := make(chan []string, 1)
	go func() { warnings <- checkCopy(checking, cl, route) }()

	moved, err := cl.HandOver(ctx, route, req)
	if err == nil {
		c.Warn(<-warnings)
	}

	return moved, err
}

func checkCopy(ctx context.Context, cl *client.Client, route string) (warnings []string) {
	report, err := cl.Verify(ctx, route, api.VerifyRequest{Quick: true, SkipLag: true})
	switch failure := api.AsError(err); {
	case err == nil:
	case failure.Code == api.CodeRefused, failure.Code == api.CodeNotFound: // a route with steps, or an older node
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return []string{fmt.Sprintf("the quick check of the copy took more than %v (run mqbctl verify)", copyCheckTimeout)}
	default:
		return []string{"the copy was not checked: " + cli.SafeText(failure.Message)}
	}

	for _, difference := range report.Differences[:min(len(report.Differences), maxCopyWarnings)] {
		warnings = append(warnings, cli.SafeText(difference.String()))
	}

	if len(warnings) > 0 {
		warnings = append(warnings, fmt.Sprintf("the copy has %s: keep the source, and run mqbctl verify", wording.Count(len(report.Differences), "difference")))
	}

	return warnings
}
