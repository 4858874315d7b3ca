package datadir

import (
	"errors"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// RewriteAdvice changes the commands in an error, which are written for a cluster, to those for a directory.
func RewriteAdvice(err error, run remedy.LocalRun) error {
	if failure, ok := errors.AsType[*api.Error](err); ok {
		failure.Message, failure.Hint = run.Rewrite(failure.Message), run.Rewrite(failure.Hint)
		failure.Details = lists.Map(failure.Details, run.Rewrite)
	} else if refusal, ok := errors.AsType[*catalog.Refusal](err); ok {
		refusal.Hint = run.Rewrite(refusal.Hint)
	}

	return err
}
