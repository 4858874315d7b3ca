package synccmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/switchover"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/internal/text/wording"
)

const defaultMaxPause = 10 * time.Second

func syncSwitchCommand(c *cli.App) *cobra.Command {
	o := syncOptions{inheritsScope: true}
	var with switchover.Options
	var acceptsDifferences bool
	cmd := &cobra.Command{
		Use:   "switch SOURCE TARGET",
		Short: "Move running applications to TARGET, with a short pause of their writes",
		Long: `End a sync within PostgreSQL while applications use SOURCE. Pause the route of the sync first,
if it has one. A running mqbctl sync ends by itself.

The command completes the schema and compares all rows. Then it fences the tables of SOURCE
against writes, catches up, sets the sequences, and says that TARGET is ready. Point the
applications to TARGET then. SOURCE stays fenced, and can still be read.

After an error, an interrupt or --max-pause, SOURCE is writable again, unless the command says
that TARGET may have taken over. In that case, or if it was killed, run it again.
The fence doesn't stop migrations, nextval or writes to large objects.

With --reverse, mqbctl sync TARGET SOURCE then keeps SOURCE up to date without a copy, and
mqbctl sync switch TARGET SOURCE goes back.`,
		Example: `  mqbctl sync switch postgres://mqb@old/shop postgres://mqb@new/shop --reverse`,
		Args:    cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if with.MaxPause < time.Second {
				return &api.Error{Message: "--max-pause must be at least 1s", Code: api.CodeUsage}
			}

			with.NeedsEqualSchemas = !acceptsDifferences
			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				with.OnStep = printSteps(inner, o.isVerbose)
				return switchSync(cmd.Context(), inner, sync, o.Config, with)
			})
		},
	}
	o.addFlags(cmd)
	o.addScopeFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&with.Reverses, "reverse", false, "prepare a sync from TARGET to SOURCE, so that you can switch back")
	f.DurationVar(&with.MaxPause, "max-pause", defaultMaxPause, "how long SOURCE may refuse writes before the switch is undone")
	f.BoolVar(&acceptsDifferences, "accept-differences", false, "switch even if differences remain between the schemas")
	return cmd
}

func switchSync(ctx context.Context, c *cli.App, sync *replica.Sync, config systems.Config, with switchover.Options) error {
	var readyErr error
	with.Drain = func(ctx context.Context) (int64, error) { return followSource(ctx, c, sync, true) }
	with.Verify = func(ctx context.Context) error { return verifyAside(ctx, *c, config) }
	with.OnPhase = func(text string) { fmt.Fprintln(c.Err, text) }
	with.OnReady = func(result switchover.Result) {
		readyErr = printSwitched(c, result)
		if with.Reverses && result.Reverse == "" {
			readyErr = &api.Error{Message: "the switch is done, but without a way back", Code: api.CodeFailed, Hint: "--reverse can't be added afterwards"}
		}
	}

	if err := sync.Switcher().Switch(ctx, with); err != nil {
		return explainSwitchError(ctx, c, err)
	}

	return readyErr
}

// verifyAside has its own connections, and leaves the standard output to the result of the switch.
func verifyAside(ctx context.Context, c cli.App, config systems.Config) error {
	sync, err := systems.Open(config)
	if err != nil {
		return err
	}
	defer sync.Close()

	c.Out = c.Err
	return runVerify(ctx, &c, sync, verify.Options{Values: config.Values})
}

// switchSummary is the result of sync switch.
type switchSummary struct {
	IsReady      bool          `json:"ready"`
	PauseSeconds float64       `json:"pause_seconds,omitempty"`
	Differences  []db.Mismatch `json:"differences,omitempty"`
	Reverse      string        `json:"reverse,omitempty"`
}

func printSwitched(c *cli.App, result switchover.Result) error {
	summary := switchSummary{IsReady: true, PauseSeconds: result.Pause.Round(time.Millisecond).Seconds(), Differences: result.Mismatches, Reverse: result.Reverse}
	return c.Print(summary, func(w io.Writer) {
		line := "the target is ready"
		if result.Pause > 0 {
			line += fmt.Sprintf(" after a pause of %.1f s", summary.PauseSeconds)
		}

		if len(result.Mismatches) > 0 {
			line += ", with " + wording.Count(len(result.Mismatches), "accepted difference")
		}

		writeMismatches(w, result.Mismatches)
		fmt.Fprintln(w, line+"; point the applications to it; the source stays fenced")
		if result.Reverse != "" {
			fmt.Fprintln(w, "now run mqbctl sync TARGET SOURCE with the flags of this sync; the target keeps its log until then")
		}
	})
}

// explainSwitchError prints the details of an error, and returns the error for the last line.
func explainSwitchError(ctx context.Context, c *cli.App, err error) error {
	if failed, ok := errors.AsType[*switchover.Error](err); ok {
		defer fmt.Fprintln(cli.SafeWriter{Writer: c.Err}, failed.Outcome)
		err = failed.Err
	}

	if ctx.Err() != nil {
		return &api.Error{Message: "the switch was interrupted", Code: api.CodeFailed}
	}

	if stop, ok := errors.AsType[*check.ProblemsError](err); ok {
		grave := writeProblems(cli.SafeWriter{Writer: c.Err}, stop.Problems)
		return &api.Error{Message: "the switch was refused for " + wording.Count(grave, "problem"), Code: api.CodeRefused, Hint: "apply each fix above, and run the same command again"}
	}

	return explainSchemaError(c, err)
}
