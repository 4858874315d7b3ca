package run

import (
	"cmp"
	"errors"
	"io"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/remedy"
)

// adviceWriter rewrites the commands in messages, which are written for a cluster. Each message must be one Write.
type adviceWriter struct {
	out io.Writer
	run remedy.LocalRun
}

func (j Job) localRun() remedy.LocalRun {
	run := remedy.LocalRun{DataDir: cmp.Or(j.Options.DataDir, "."), File: j.Name}
	if j.Hidden != "" {
		run.File = ""
	}

	return run
}

// Write implements io.Writer.
func (w adviceWriter) Write(message []byte) (int, error) {
	_, err := io.WriteString(w.out, w.run.Rewrite(string(message)))
	return len(message), err
}

// rewriteError does the same for the error that ends a job.
func (w adviceWriter) rewriteError(err error) error {
	if failure, ok := errors.AsType[*api.Error](err); ok {
		failure.Message, failure.Hint = w.run.Rewrite(failure.Message), w.run.Rewrite(failure.Hint)
		failure.Details = lists.Map(failure.Details, w.run.Rewrite)
	} else if refusal, ok := errors.AsType[*catalog.Refusal](err); ok {
		refusal.Hint = w.run.Rewrite(refusal.Hint)
	}

	return err
}
