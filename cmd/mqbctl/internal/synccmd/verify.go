package synccmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// VerifyCommand returns mqbctl verify.
func VerifyCommand(c *cli.App) *cobra.Command {
	o := syncOptions{inheritsScope: true}
	var options verify.Options
	cmd := &cobra.Command{
		Use:   "verify SOURCE TARGET",
		Short: "Compare two databases row by row, and repair the target",
		Long: `Compare the tables of SOURCE with those of TARGET, and print the keys of rows that are
changed, missing or extra. The exit code is 1 if there are any, or if a table can't be compared.

Both sides may be in use. A row that differs is read again after the sync has passed that
moment. Rows that change all the time are counted as too busy to compare.

Without flags for tables, verify takes those of the sync. It also works without a sync.
It ignores tables and columns that only TARGET has. It always applies the filters and masks of
the sync, and needs the same MQB_MASK_KEY for a hash.

A row that keeps flipping between two values can cause a false alarm. After about 160,000
differences in a table, or with swapped unique values, use sync recopy instead of --repair.
If the sync has --on-inexact round, give it here and to sync finish too.`,
		Example: `  mqbctl verify postgres://app@old/shop postgres://app@new/shop
  mqbctl verify mysql://app@db/shop postgres://app@new/shop --tables orders --repair`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if options.Listed < 1 || options.Patience <= 0 {
				return &api.Error{Message: "--limit and --patience must be more than 0", Code: api.CodeUsage}
			}

			options.Values = o.Values
			// The patterns of the sync may be about tables that the flags leave out.
			checksPatterns := len(o.Selection.ExcludedColumns) > 0 || len(o.Selection.Tables)+len(o.Selection.ExcludedTables) == 0
			excluded := o.Selection.ExcludedColumns
			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				for _, pattern := range excluded { // the advised repair must not write them
					sync.Advice.VerifyFlags = append(sync.Advice.VerifyFlags, "--exclude-columns", pattern)
				}

				if checksPatterns {
					warnOfColumnPatterns(cmd.Context(), sync)
				}

				return runVerify(cmd.Context(), inner, sync, options)
			})
		},
	}
	o.addFlags(cmd)
	o.addScopeFlags(cmd)
	o.addRuleFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&options.Repairs, "repair", false, "write and delete the rows of TARGET that differ, and compare them again")
	f.IntVar(&options.Listed, "limit", verify.DefaultListed, "how many keys to print for each table")
	f.DurationVar(&options.Patience, "patience", verify.DefaultPatience, "how long to wait for a sync or a route whose position doesn't move")
	return cmd
}

// VerifyResult is what verify prints.
type VerifyResult struct {
	IsClean bool `json:"clean"`
	verify.Report
}

// runVerify prints how the two sides differ, and fails unless they are equal in the end.
func runVerify(ctx context.Context, c *cli.App, sync *replica.Sync, options verify.Options) error {
	showLine := func(string) {}
	if screen, ok := c.Err.(*cli.Screen); ok && screen.Terminal {
		showLine = screen.ShowLine
	}

	options.OnTable = func(name db.Name, done, all int) {
		showLine(cli.SafeText(fmt.Sprintf("comparing %s, table %d of %d", name, done+1, all)))
	}

	options.OnRepair = func(table verify.TableReport) {
		fmt.Fprintf(c.Err, "the repair of %s %s\n", cli.SafeText(table.Name.String()), verify.Differences(table).Cost())
	}

	report, err := verify.Run(ctx, sync, options)
	if showLine(""); err != nil {
		return err
	}

	result := VerifyResult{IsClean: report.IsClean(), Report: report}
	if err := c.Print(result, result.write); err != nil || result.IsClean {
		return err
	}

	return result.failure(sync.Advice, options.Repairs)
}

func (r VerifyResult) write(w io.Writer) {
	var compared int
	var rows, found, repaired, busy int64
	for _, table := range r.Tables {
		WriteTableReport(w, table)
		rows, found, repaired, busy = rows+table.Rows, found+table.Found(), repaired+table.Repaired, busy+table.Busy
		if table.Problem == "" {
			compared++
		}
	}

	switch r.Sync {
	case verify.SyncStopped:
		fmt.Fprintln(w, "the sync is stopped or stuck, so the target may only lack its latest changes")
	case verify.SyncBehind:
		fmt.Fprintln(w, "the sync is behind, so the target may only lack its latest changes")
	}

	fmt.Fprintf(w, "compared %s in %s: %s", wording.Count(rows, "row"), wording.Count(compared, "table"), wording.Count(found, "difference"))
	fmt.Fprintln(w, countsText(", ", count{repaired, "repaired"}, count{busy, "too busy to compare"}))
}

type count struct {
	rows int64
	what string
}

// countsText leaves out the counts that are 0. The prefix comes only before a text.
func countsText(prefix string, counts ...count) (text string) {
	for _, next := range counts {
		if next.rows > 0 {
			text += fmt.Sprintf("%s%d %s", prefix, next.rows, next.what)
			prefix = ", "
		}
	}

	return text
}

// WriteTableReport writes nothing for a table that is equal.
func WriteTableReport(w io.Writer, table verify.TableReport) {
	name := cli.SafeText(table.Name.String())
	if table.Problem != "" {
		fmt.Fprintf(w, "%s: not compared: %s\n", name, cli.SafeText(table.Problem))
		return
	}

	counts := countsText(": ", count{table.Changed, "changed"}, count{table.Missing, "missing"}, count{table.Extra, "extra"},
		count{table.Repaired, "repaired"}, count{table.Busy, "too busy to compare"})
	if counts != "" {
		fmt.Fprintln(w, name+counts)
	}

	unlisted := table.Found()
	for _, row := range table.Differences {
		text := row.Key
		if len(row.Columns) > 0 {
			text += " (" + strings.Join(row.Columns, ", ") + ")"
		}

		if unlisted -= row.Rows; row.Rows > 1 {
			text += fmt.Sprintf(" (%d times)", row.Rows)
		}

		fmt.Fprintf(w, "  %-8s %s\n", row.Kind, cli.SafeText(text))
	}

	if unlisted > 0 {
		fmt.Fprintf(w, "  and %d more\n", unlisted)
	}

	if table.HasMore {
		fmt.Fprintf(w, "  too many rows differ to find them all: the limit is %s of memory\n", limit.Size(verify.DifferenceBytes))
	}

	if table.Refusal != "" {
		fmt.Fprintf(w, "  %s not repaired: %s\n", wording.Count(table.Found()-table.Repaired, "row"), cli.SafeText(table.Refusal))
	}
}

func (r VerifyResult) failure(sync remedy.Sync, hasRepaired bool) error {
	failure := &api.Error{Message: "some tables or rows could not be compared", Code: api.CodeFailed}
	var repairable []verify.TableReport
	for _, table := range r.Tables {
		if table.Problem == "" && !table.IsClean() {
			failure.Message = "the target differs from the source"
			if !hasRepaired || table.HasMore {
				repairable = append(repairable, table)
			}
		}
	}

	failure.Hint = verify.Advise(sync, r.Sync != verify.SyncNone, repairable...)
	if r.Sync == verify.SyncStopped || r.Sync == verify.SyncBehind {
		failure.Hint = "let the sync catch up, and verify again while it runs"
	}

	return failure
}
