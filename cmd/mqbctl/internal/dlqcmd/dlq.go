// Package dlqcmd is the command mqbctl dlq.
package dlqcmd

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// letterQueue has the dead letters of a route: a node, or a dlq.Queue in this process.
type letterQueue interface {
	List(ctx context.Context, req dlq.ListRequest) (dlq.Listing, error)
	Show(ctx context.Context, req dlq.ShowRequest) (dlq.Shown, error)
	Replay(ctx context.Context, req dlq.ReplayRequest) (actors.ReplayResult, error)
	Edit(ctx context.Context, req dlq.EditRequest) (dlq.Changed, error)
	Purge(ctx context.Context, req dlq.PurgeRequest) (dlq.Changed, error)
}

// dlqCommands share the flags that name a dlq and select its letters.
type dlqCommands struct {
	*cli.App
	dlqTarget
	selection dlq.Selection
}

// Command returns mqbctl dlq.
func Command(c *cli.App) *cobra.Command {
	d := &dlqCommands{App: c}
	cmd := &cobra.Command{
		Use:   "dlq",
		Short: "List, fix, replay and remove dead letters",
		Long: `List, fix, replay and remove the dead letters in a file, a SQL table or a Kafka topic.

Name the dlq in one of three ways:

  ROUTE                 a route of the cluster
  [ROUTE] --file FILE   a route of mqbctl run
  --dlq DST             the --dlq of mqbctl copy

A command takes all letters, unless you select some with --reason, --filter or --id.

A route without a dlq stops at a bad record. In a cluster, set-aside makes a dead letter of it.`,
		Example: `  mqbctl dlq list orders
  mqbctl dlq show orders --filter 'amount == "lots"'
  mqbctl dlq replay orders --reason 'violates check constraint'
  mqbctl dlq replay --dlq rejected.jsonl --to 'postgres://localhost/shop?table=orders&columns=auto' --edit
  mqbctl dlq purge --file routes.yaml --id 3fa9c2d41b07`,
		RunE: func(*cobra.Command, []string) error {
			return dlqUsageError("dlq needs list, show, replay, purge, blocking or set-aside")
		},
	}

	f := cmd.PersistentFlags()
	f.StringVarP(&d.file, "file", "f", "", "the `file` with the route, instead of a cluster")
	f.StringVar(&d.uri, "dlq", "", "the `DST` that a copy had as --dlq")
	f.StringVar(&d.selection.Reason, "reason", "", "only letters whose error contains this `text`, or has this id in dlq list")
	f.StringVar(&d.selection.Filter, "filter", "", "only letters that match this `expression`")
	f.StringSliceVar(&d.selection.IDs, "id", nil, "only the letters with these `ids`; the first 6 digits are enough")
	cmd.AddCommand(d.listCommand(), d.showCommand(), d.replayCommand(), d.purgeCommand(), d.blockingCommand(), d.setAsideCommand())

	return cmd
}

func dlqUsageError(format string, args ...any) error {
	return &api.Error{Message: fmt.Sprintf(format, args...), Code: api.CodeUsage, Hint: "see mqbctl help dlq"}
}

func countLetters[N int | int64](n N) string { return wording.Count(n, "dead letter") }

func (d *dlqCommands) listCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list [ROUTE]",
		Short: "Count the dead letters for each reason",
		Args:  cobra.MaximumNArgs(1),
		RunE: d.withQueue(func(ctx context.Context, queue letterQueue) error {
			listing, err := queue.List(ctx, dlq.ListRequest{Selection: d.selection})
			if err != nil {
				return err
			}

			d.Warn(listing.Notes)
			return d.Print(listing, func(w io.Writer) { writeListing(w, listing) })
		}),
	}
}

func writeListing(w io.Writer, listing dlq.Listing) {
	if listing.Letters > 0 {
		cli.WriteTable(w, "LETTERS NEWEST STEP REASON-ID REASON", lists.Map(listing.Groups, func(g dlq.Group) []string {
			return []string{strconv.Itoa(g.Letters), formatLetterTime(g.Newest), g.Entry, g.ID, g.Reason}
		}))
	}

	fmt.Fprintln(w, countLetters(listing.Letters), "in", cli.SafeText(strings.Join(listing.DLQs, " and ")))
}

func formatLetterTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}

	return t.Format(time.RFC3339)
}

func (d *dlqCommands) showCommand() *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:   "show [ROUTE]",
		Short: "Print dead letters with their reason, key and metadata",
		Args:  cobra.MaximumNArgs(1),
		RunE: d.withQueue(func(ctx context.Context, queue letterQueue) error {
			shown, err := queue.Show(ctx, dlq.ShowRequest{Selection: d.selection, Limit: limit})
			if err != nil {
				return err
			}

			d.Warn(shown.Notes)
			return d.Print(shown, func(w io.Writer) {
				for _, l := range shown.Letters {
					writeLetter(w, l)
				}

				if shown.More {
					fmt.Fprintln(d.Err, "there are more: raise --limit, or select with --reason or --filter")
				} else if len(shown.Letters) == 0 {
					fmt.Fprintln(d.Err, "no dead letters")
				}
			})
		}),
	}
	cmd.Flags().IntVar(&limit, "limit", 10, fmt.Sprintf("print at most `n` letters, up to %d", dlq.MaxShown))

	return cmd
}

func writeLetter(w io.Writer, l dlq.Letter) {
	field := func(name, value string) {
		if value != "" {
			fmt.Fprintf(w, "%-9s %s\n", name+":", cli.ReplaceControls([]byte(strings.ReplaceAll(value, "\n", "\n          "))))
		}
	}

	field("id", l.ID.String())
	field("time", formatLetterTime(l.Time))
	field("place", l.Place)
	field("step", l.Entry)
	field("reason", l.Reason)
	field("damage", l.Damage)
	field("row", strings.TrimSpace(l.Operation+" "+l.Table))
	if l.Key != nil {
		field("key", FormatValue(*l.Key))
	}

	for _, pair := range l.Metadata {
		field("metadata", pair.Name+"="+FormatValue(pair.Value))
	}

	field("payload", FormatValue(l.Payload))
	fmt.Fprintln(w)
}

// FormatValue returns a payload or a key for people.
func FormatValue(v dlq.Value) string {
	switch {
	case v.Text == nil:
		return "(base64) " + base64.StdEncoding.EncodeToString(v.Base64)
	case *v.Text == "":
		return "(empty)"
	}

	return *v.Text
}

func (d *dlqCommands) purgeCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "purge [ROUTE]",
		Short: "Remove dead letters without replaying them",
		Long:  "Remove dead letters without replaying them. The command lists them and asks first.\nLetters that arrive meanwhile stay.",
		Args:  cobra.MaximumNArgs(1),
		RunE: d.withQueue(func(ctx context.Context, queue letterQueue) error {
			listing, err := queue.List(ctx, dlq.ListRequest{Selection: d.selection, WithIDs: true})
			if err != nil {
				return err
			}

			d.Warn(listing.Notes)
			if !yes && listing.Letters > 0 {
				cost := "That deletes " + wording.Count(listing.Letters, "record") + ", and cannot be undone."
				if writeListing(d.Err, listing); !d.Confirm("Remove " + countLetters(listing.Letters) + "? " + cost) {
					return cli.NotConfirmed()
				}
			}

			var total dlq.Changed
			for ids := range slices.Chunk(listing.IDs, dlq.MaxChanged) {
				purged, err := queue.Purge(ctx, dlq.PurgeRequest{IDs: ids})
				if err != nil {
					return err
				}

				total.Letters += purged.Letters
			}

			return d.Print(total, func(w io.Writer) { fmt.Fprintln(w, countLetters(total.Letters), "removed") })
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")

	return cmd
}

func (d *dlqCommands) replayCommand() *cobra.Command {
	var at string
	var edits bool
	cmd := &cobra.Command{
		Use:   "replay [ROUTE]",
		Short: "Send dead letters through the rest of their route",
		Long: `Send dead letters through the rest of their route, and remove them from the dlq.

Each letter enters at the step that refused it, so no step is applied twice and no
other output gets it again. A letter that fails again stays, with its new reason. The
route may keep running.

After an interrupt, run the command again. It first finishes the letters that were begun,
whatever you select. A transactional output gets each letter once.

The exit code is 1 if a selected letter is still in the dlq.`,
		Args: cobra.MaximumNArgs(1),
		RunE: d.withQueue(func(ctx context.Context, queue letterQueue) error {
			result, err := d.replay(ctx, queue, at, edits)
			if err != nil {
				return ReplayError(ctx, err, result)
			}

			return d.reportReplay(result)
		}),
	}

	f := cmd.Flags()
	f.BoolVar(&edits, "edit", false, "fix the payloads in $EDITOR first")
	f.StringVar(&at, "at", "", "enter at this `step` instead, such as input, output or output/archive")
	f.StringVar(&d.to, "to", "", "with --dlq: the `DST` of the copy")
	f.BoolVar(&d.allCopies, "all-copies", false, "with --dlq: send the letters of several copies to that DST")
	f.StringVar(&d.from, "from", "", "with --dlq: the `SRC` of the copy, for letters that haven't passed its steps; it is not read")
	f.StringVar(&d.copyFilter, "copy-filter", "", "with --from: the `expression` that the copy had as --filter")
	f.StringVar(&d.dataDir, "data-dir", datadir.Default, "with --file or --dlq: the `directory` of the run or copy")

	return cmd
}

func (d *dlqCommands) replay(ctx context.Context, queue letterQueue, at string, edits bool) (total actors.ReplayResult, err error) {
	// A wrong selection must change nothing.
	if _, err := queue.Show(ctx, dlq.ShowRequest{Selection: d.selection, Limit: 1}); err != nil {
		return total, err
	}

	if err := d.checkOneCopy(ctx, queue); err != nil {
		return total, err
	}

	// An interrupted replay comes first. Some of its letters are written already, so an edit would be lost.
	if total, err = queue.Replay(ctx, dlq.ReplayRequest{At: at}); err != nil {
		return total, err
	}

	total.Failed = 0 // those letters are in the dlq again, so the selection decides about them
	var ids []letter.Key
	if edits {
		ids, err = d.editLetters(ctx, queue)
	} else {
		var listing dlq.Listing
		listing, err = queue.List(ctx, dlq.ListRequest{Selection: d.selection, WithIDs: true})
		ids = listing.IDs
		d.Warn(listing.Notes)
	}

	for done := 0; err == nil && done < len(ids); done += dlq.MaxChanged {
		if done > 0 {
			fmt.Fprintf(d.Err, "%d of %s\n", done, countLetters(len(ids)))
		}

		var result actors.ReplayResult
		result, err = queue.Replay(ctx, dlq.ReplayRequest{IDs: ids[done:min(done+dlq.MaxChanged, len(ids))], At: at})
		total.Add(result)
	}

	return total, err
}

// checkOneCopy protects copies that share a --dlq, but not their DST. A letter doesn't name its destination.
func (d *dlqCommands) checkOneCopy(ctx context.Context, queue letterQueue) error {
	if d.uri == "" || d.allCopies {
		return nil
	}

	listing, err := queue.List(ctx, dlq.ListRequest{Selection: d.selection})
	if err != nil || len(listing.Routes) < 2 {
		return err
	}

	names := slices.Sorted(maps.Keys(listing.Routes))
	return &api.Error{
		Message: fmt.Sprintf("the letters are from %d copies, which may have had different destinations", len(names)), Code: api.CodeRefused,
		Details: lists.Map(names, func(name string) string { return name + ", such as " + listing.Routes[name] }),
		Hint:    fmt.Sprintf(`select one with --filter 'meta[%q] == %q', or add --all-copies`, letter.MetaRoute, names[0]),
	}
}

// ReplayError explains why a replay has ended early.
func ReplayError(ctx context.Context, err error, done actors.ReplayResult) error {
	failure := *api.AsError(api.DLQError(err))
	if ctx.Err() != nil {
		failure = api.Error{Message: "interrupted", Code: api.CodeFailed, Hint: keptEditsHint(err)}
	}

	if done.Replayed > 0 {
		failure.Message = fmt.Sprintf("after %s: %s", countLetters(done.Replayed), failure.Message)
	}

	if failure.Hint == "" && failure.Code != api.CodeUsage {
		failure.Hint = "no letter is lost; run mqbctl dlq replay again to continue"
	}

	return &failure
}

func (d *dlqCommands) reportReplay(result actors.ReplayResult) error {
	err := d.Print(result, func(w io.Writer) {
		fmt.Fprintln(w, describeReplay(result))
		for _, target := range result.Targets {
			fmt.Fprintf(w, "the records are in %s, since only the route itself can append to its file\n", cli.SafeText(target))
		}
	})

	left := &api.Error{Code: api.CodeFailed}
	count := result.Failed
	for _, reason := range slices.Sorted(maps.Keys(result.Held)) {
		left.Details = append(left.Details, fmt.Sprintf("%d not replayed: %s", result.Held[reason], reason))
		count += result.Held[reason]
	}

	if err != nil || count == 0 {
		return err
	}

	if result.Failed > 0 {
		left.Hint = "mqbctl dlq list shows the new reasons"
	}

	left.Message = "the dlq still has " + countLetters(count) + " of this replay"
	return left
}

// describeReplay returns the counts of a replay as one line.
func describeReplay(result actors.ReplayResult) string {
	line := countLetters(result.Replayed) + " replayed"
	if result.Resumed > 0 {
		line += fmt.Sprintf(" (%d from an interrupted replay)", result.Resumed)
	}

	var outcomes []string
	if result.Filtered > 0 {
		outcomes = append(outcomes, fmt.Sprintf("the route filtered out %d", result.Filtered))
	}

	if result.Failed > 0 {
		outcomes = append(outcomes, fmt.Sprintf("%d failed again", result.Failed))
	}

	if outcomes == nil {
		return line
	}

	if result.Filtered+result.Failed > result.Replayed { // a step has split the letters
		line += " as several messages"
	}

	return line + ", of which " + strings.Join(outcomes, " and ")
}
