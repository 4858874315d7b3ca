package synccmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// schemaReport is the result of sync finish --check.
type schemaReport struct {
	// Differences remain after sync finish. Planned counts the others.
	Differences []db.Mismatch `json:"differences"`
	Planned     int           `json:"planned"`
}

func checkSchemas(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	all, err := sync.Schema().CompareSchemas(ctx)
	if err != nil {
		return err
	}

	if _, err := sync.Schema().IsPrepared(ctx); err != nil { // finds a missing program
		return err
	}

	remaining := finish.Unplanned(all)
	report := schemaReport{Differences: append([]db.Mismatch{}, remaining...), Planned: len(all) - len(remaining)}
	err = c.Print(report, func(w io.Writer) {
		writeMismatches(w, remaining)
		switch {
		case len(all) == 0:
			fmt.Fprintln(w, "the schemas have no differences; rows were not compared")
		case len(remaining) == 0:
			fmt.Fprintf(w, "sync finish has a step for each difference between the schemas (%d); rows were not compared\n", len(all))
		}
	})
	if err != nil || len(remaining) == 0 {
		return err
	}

	return &api.Error{Message: "the schemas have " + wording.Count(len(remaining), "difference") + " that sync finish doesn't remove", Code: api.CodeFailed}
}

func writeMismatches(w io.Writer, mismatches []db.Mismatch) {
	w = cli.SafeWriter{Writer: w}
	detail := func(label, text string) {
		if text != "" {
			fmt.Fprintf(w, "    %s%s\n", label, text)
		}
	}

	for _, mismatch := range mismatches {
		fmt.Fprintf(w, "difference: %s %s\n", mismatch.Object, mismatch.What)
		detail("source: ", strings.ReplaceAll(mismatch.Source, "\n", "\n            "))
		detail("target: ", strings.ReplaceAll(mismatch.Target, "\n", "\n            "))
		detail("", strings.TrimPrefix(mismatch.Fix, "-- "))
	}
}

// explainSchemaError prints the differences of an error, if it has any, and returns the error for the last line.
func explainSchemaError(c *cli.App, err error) error {
	stop, ok := errors.AsType[*finish.SchemaError](err)
	if !ok {
		return explainSyncError(c, err)
	}

	writeMismatches(c.Err, stop.Mismatches)
	return &api.Error{
		Message: stop.Error() + ", so the sync was not ended", Code: api.CodeRefused,
		Hint: "fix each one and run the command again, or add --accept-differences",
	}
}
