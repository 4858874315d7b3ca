package main

import (
	"cmp"
	"context"
	"encoding/base64"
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
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxPreviewRecords bounds --limit, because all records are in memory.
const maxPreviewRecords = 1000

type previewOptions struct {
	limit   int
	since   timeFlag
	timeout time.Duration
	lookups bool
}

func (c *cli) previewCommand() *cobra.Command {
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

			spec, err := c.readPreviewRoute(args[0], strings.Join(args[1:], ""))
			if err != nil {
				return err
			}

			return c.runPreview(cmd.Context(), spec, o)
		},
	}
	cmd.Flags().IntVarP(&o.limit, "limit", "n", 10, "show at most `n` records")
	cmd.Flags().Var(&o.since, "since", "start at this time: "+catalog.TimeForms)
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Second, "stop waiting for records, and for each middleware, after this long")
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

// readPreviewRoute returns the route with a name, or the only one of the file.
func (c *cli) readPreviewRoute(path, name string) (*route.Spec, error) {
	file, text, err := c.readFile(path)
	if err != nil {
		return nil, err
	}

	list, warnings, err := catalog.Explain(builtin.Registry(), text, file, os.LookupEnv, route.OverridesFrom(os.Environ()))
	if err != nil {
		return nil, err
	}

	c.warn(warnings)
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

func (c *cli) runPreview(ctx context.Context, spec *route.Spec, o previewOptions) error {
	log, _, err := c.newLogger("off")
	if err != nil {
		return err
	}

	p, err := newPreviewer(spec, o, log)
	if err != nil {
		return err
	}

	// The records before an error may explain it.
	err = p.run(ctx)
	if err != nil && len(p.view.Records) == 0 {
		return err
	}

	for _, note := range p.view.Notes {
		fmt.Fprintln(c.err, "note:", note)
	}

	return cmp.Or(c.print(p.view, p.view.writeText), err)
}

// previewView is the result of a preview.
type previewView struct {
	Route   string           `json:"route"`
	Records []*previewRecord `json:"records"`
	// Notes say how the preview differs from a run.
	Notes []string `json:"notes,omitempty"`
}

// previewRecord is a record of the input. It has several results if it is split, or has several outputs.
type previewRecord struct {
	Partition string          `json:"partition"`
	Ordinal   int64           `json:"ordinal"`
	Before    previewMessage  `json:"before"`
	Results   []previewResult `json:"results"`
}

type previewResult struct {
	Outcome previewOutcome `json:"outcome"`
	// Output names one of several outputs. By is the step that has decided the outcome.
	Output string          `json:"output,omitempty"`
	By     string          `json:"by,omitempty"`
	Reason string          `json:"reason,omitempty"`
	After  *previewMessage `json:"after,omitempty"`
}

type previewOutcome string

const (
	outcomePassed     previewOutcome = "passed"
	outcomeFiltered   previewOutcome = "filtered"
	outcomeMerged     previewOutcome = "merged" // into the message of another record
	outcomeDeadLetter previewOutcome = "dead_letter"
	outcomeDropped    previewOutcome = "dropped"
	outcomeStops      previewOutcome = "stops_route"
	outcomeNotRun     previewOutcome = "not_run" // After is the message before that step
)

var outcomeLabels = map[previewOutcome]string{
	outcomePassed: "after", outcomeFiltered: "filtered", outcomeMerged: "merged", outcomeDeadLetter: "dead letter",
	outcomeDropped: "dropped", outcomeStops: "stops route", outcomeNotRun: "so far",
}

type previewMessage struct {
	Payload  previewBytes            `json:"payload"`
	Key      previewBytes            `json:"key,omitempty"`
	Metadata map[string]previewBytes `json:"metadata,omitempty"`
}

// previewBytes is a string in JSON, or {"base64": …} if it isn't UTF-8.
type previewBytes string

// MarshalJSON implements json.Marshaler.
func (b previewBytes) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(b)) {
		return asJSON(string(b))
	}

	return asJSON(map[string]string{"base64": base64.StdEncoding.EncodeToString([]byte(b))})
}

// maxShownBytes is how much of a value the text shows. JSON has all of it.
const maxShownBytes = 2000

func (b previewBytes) String() string {
	text, rest := string(b), ""
	if len(text) > maxShownBytes {
		end := maxShownBytes
		for end > maxShownBytes-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}

		text, rest = text[:end], fmt.Sprintf("… (%d bytes; -o json shows all)", len(text))
	}

	if text == "" || !utf8.ValidString(text) || strings.ContainsFunc(text, isControl) {
		text = fmt.Sprintf("%q", text)
	}

	return text + rest
}

func newPreviewMessage(batch *message.Batch, i int) *previewMessage {
	m := &previewMessage{Payload: previewBytes(batch.Payload(i)), Key: previewBytes(batch.Key(i)), Metadata: map[string]previewBytes{}}
	for j := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, j)
		m.Metadata[string(name)] = previewBytes(value)
	}

	return m
}

func (v *previewView) writeText(w io.Writer) {
	for _, record := range v.Records {
		fmt.Fprintf(w, "%s, record %d\n", safeText(record.Partition), record.Ordinal)
		record.Before.writeText(w, "before", previewMessage{})
		for _, result := range record.Results {
			result.writeText(w, record.Before)
		}

		fmt.Fprintln(w)
	}

	fmt.Fprintf(w, "%s of route %s; nothing was acknowledged or written\n", wording.Count(len(v.Records), "record"), safeText(v.Route))
}

func writePreviewLine(w io.Writer, label, text string) { fmt.Fprintf(w, "  %-12s %s\n", label, text) }

func (r *previewResult) writeText(w io.Writer, before previewMessage) {
	if r.Output != "" {
		writePreviewLine(w, "output", safeText(r.Output))
	}

	label := outcomeLabels[r.Outcome]
	if r.After != nil {
		r.After.writeText(w, label, before)
		label = "not run"
	}

	switch {
	case r.By == "":
	case r.Reason == "":
		writePreviewLine(w, label, "by "+r.By)
	default:
		writePreviewLine(w, label, r.By+": "+safeText(r.Reason))
	}
}

// writeText shows the payload, and what else differs from an earlier message.
func (m *previewMessage) writeText(w io.Writer, label string, earlier previewMessage) {
	writePreviewLine(w, label, m.Payload.String())
	if m.Key != earlier.Key {
		writePreviewLine(w, "  key", m.Key.String())
	}

	if !maps.Equal(m.Metadata, earlier.Metadata) {
		pairs := lists.Map(slices.Sorted(maps.Keys(m.Metadata)), func(name string) string { return safeText(name) + "=" + m.Metadata[name].String() })
		writePreviewLine(w, "  metadata", cmp.Or(strings.Join(pairs, " "), "none"))
	}
}
