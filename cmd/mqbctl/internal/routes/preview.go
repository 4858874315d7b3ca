package routes

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// maxPreviewRecords bounds --limit, because all records are in memory.
const maxPreviewRecords = 1000

type previewOptions struct {
	limit   int
	since   cli.TimeFlag
	timeout time.Duration
	lookups bool
}

// PreviewCommand returns mqbctl preview.
func PreviewCommand(c *cli.App) *cobra.Command {
	var o previewOptions
	cmd := &cobra.Command{
		Use:   "preview FILE [ROUTE]",
		Short: "Show real records before and after the steps, and change nothing",
		Long: `Show the first records of a route's input, and what its steps make of them. Name
the ROUTE if the file has several. The command needs no cluster.

A preview acknowledges nothing, stores nothing and opens no output, so the route may
run at the same time. It starts at the oldest records, or at --since. Inputs that can't
be read without taking a record, such as most queues, are refused.

Steps with a state, such as deduplication, start with an empty one in memory.
Records stop before a lookup, whose requests may have effects, unless you add --lookups.`,
		Example: `  mqbctl preview routes.yaml
  mqbctl preview routes.yaml orders --since 15m --limit 3 -o json`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.check(); err != nil {
				return err
			}

			spec, err := readOneRoute(c, args[0], strings.Join(args[1:], ""))
			if err != nil {
				return err
			}

			return runPreview(cmd.Context(), c, spec, o)
		},
	}
	cmd.Flags().IntVarP(&o.limit, "limit", "n", 10, "show at most `n` records")
	cmd.Flags().Var(&o.since, "since", "start at this time: "+catalog.TimeForms)
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Second, "stop waiting for records, and for each step, after this long")
	cmd.Flags().BoolVar(&o.lookups, "lookups", false, "send the requests of lookup, with any effects that they have")
	return cmd
}

func (o *previewOptions) check() error {
	problem := ""
	if err := catalog.CheckSince(o.since.Time, time.Now()); err != nil {
		problem = "--since " + err.Error()
	} else if o.limit < 1 || o.limit > maxPreviewRecords {
		problem = fmt.Sprintf("--limit must be from 1 to %d", maxPreviewRecords)
	} else if o.timeout <= 0 {
		problem = "--timeout must be positive"
	} else {
		return nil
	}

	return &api.Error{Message: problem, Code: api.CodeUsage}
}

// readOneRoute returns the route with a name, or the only one of the file.
func readOneRoute(c *cli.App, path, name string) (*route.Spec, error) {
	file, text, err := c.ReadFile(path)
	if err != nil {
		return nil, err
	}

	list, warnings, err := catalog.Explain(builtin.Registry(), text, file, codestep.Beside(path).LookupEnv, route.OverridesFrom(os.Environ()))
	if err != nil {
		return nil, err
	}

	c.Warn(warnings)
	list = slices.DeleteFunc(list, func(e catalog.Explanation) bool { return e.Spec.IsDrainer() })
	names := lists.Map(list, func(e catalog.Explanation) string { return e.Spec.Name })
	if at := slices.Index(names, name); at >= 0 || name == "" && len(list) == 1 {
		return list[max(at, 0)].Spec, nil
	}

	problem := file + " has " + wording.Count(len(list), "route")
	if name != "" {
		problem = file + " has no route " + name
	}

	return nil, &api.Error{Message: problem, Code: api.CodeUsage, Hint: "name one of its routes: " + cmp.Or(strings.Join(names, ", "), "it has none")}
}

func runPreview(ctx context.Context, c *cli.App, spec *route.Spec, o previewOptions) error {
	log, _, err := c.NewLogger("off")
	if err != nil {
		return err
	}

	// The records before an error may explain it.
	report, err := preview.Run(ctx, spec, preview.Options{
		Registry: builtin.Registry(), Env: localEnv(), Log: log,
		Limit: o.limit, Since: o.since.Time, Timeout: o.timeout, Lookups: o.lookups, NamesFlags: true,
	})
	if err != nil && len(report.Records) == 0 {
		return err
	}

	for _, note := range report.Notes {
		fmt.Fprintln(c.Err, "note:", note)
	}

	return cmp.Or(c.Print(report, func(w io.Writer) { writePreview(w, report) }), err)
}

var outcomeLabels = map[preview.Outcome]string{
	preview.Passed: "after", preview.Filtered: "filtered", preview.Merged: "merged", preview.DeadLetter: "dead letter",
	preview.Dropped: "dropped", preview.Stops: "stops route", preview.NotRun: "so far",
}

// maxShownBytes is how much of a value the text shows. JSON has all of it.
const maxShownBytes = 2000

func previewText(value preview.Bytes) string {
	text, rest := string(value.Start(maxShownBytes)), ""
	if len(text) < len(value) {
		rest = fmt.Sprintf("… (%d bytes; -o json shows all)", len(value))
	}

	if text == "" || !utf8.ValidString(text) || strings.ContainsFunc(text, cli.IsControl) {
		text = fmt.Sprintf("%q", text)
	}

	return text + rest
}

func writePreview(w io.Writer, v preview.Report) {
	for _, record := range v.Records {
		fmt.Fprintf(w, "%s, record %d\n", cli.SafeText(record.Partition), record.Ordinal)
		writePreviewMessage(w, record.Before, "before", preview.Message{})
		for _, result := range record.Results {
			writePreviewResult(w, result, record.Before)
		}

		fmt.Fprintln(w)
	}

	fmt.Fprintf(w, "%s of route %s; nothing was acknowledged or written\n", wording.Count(len(v.Records), "record"), cli.SafeText(v.Route))
}

func writePreviewLine(w io.Writer, label, text string) { fmt.Fprintf(w, "  %-12s %s\n", label, text) }

func writePreviewResult(w io.Writer, r preview.Result, before preview.Message) {
	if r.Output != "" {
		writePreviewLine(w, "output", cli.SafeText(r.Output))
	}

	label := outcomeLabels[r.Outcome]
	if r.After != nil {
		writePreviewMessage(w, *r.After, label, before)
		label = "not run"
	}

	switch {
	case r.By == "":
	case r.Reason == "":
		writePreviewLine(w, label, "by "+r.By)
	default:
		writePreviewLine(w, label, r.By+": "+cli.SafeText(r.Reason))
	}
}

// writePreviewMessage shows the payload, and what else differs from an earlier message.
func writePreviewMessage(w io.Writer, m preview.Message, label string, earlier preview.Message) {
	writePreviewLine(w, label, previewText(m.Payload))
	if m.Key != earlier.Key {
		writePreviewLine(w, "  key", previewText(m.Key))
	}

	if !maps.Equal(m.Metadata, earlier.Metadata) {
		pairs := lists.Map(slices.Sorted(maps.Keys(m.Metadata)), func(name string) string { return cli.SafeText(name) + "=" + previewText(m.Metadata[name]) })
		writePreviewLine(w, "  metadata", cmp.Or(strings.Join(pairs, " "), "none"))
	}
}
