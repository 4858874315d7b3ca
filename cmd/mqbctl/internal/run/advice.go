package run

import (
	"cmp"
	"io"

	"github.com/mqbridge/mqb/internal/failure/remedy"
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
