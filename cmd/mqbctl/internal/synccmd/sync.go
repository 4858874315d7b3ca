// Package synccmd has the commands mqbctl sync and verify.
package synccmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v6"
	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// Command returns mqbctl sync.
func Command(c *cli.App) *cobra.Command {
	var o syncOptions
	var drains, onlyChecks, printsConfig bool
	cmd := &cobra.Command{
		Use:   "sync SOURCE TARGET",
		Short: "Keep a whole database in sync",
		Long: `Create the tables of SOURCE in TARGET, copy them, and follow their changes until you
interrupt the command. Run it again to continue, from any machine: TARGET keeps the position.

  SOURCE   postgres://, mysql://, mariadb:// or mongodb://
  TARGET   the same, or sqlite:///path or clickhouse://

Write ${NAME} for a variable, to keep passwords off the command line.

After the first copy, a reader of PostgreSQL, MySQL or SQLite sees only states that SOURCE
had at one commit, across all tables. New tables and columns are followed.

PostgreSQL keeps its log for a sync until it is read. End one that you no longer need with
sync finish or sync drop, or the disk of SOURCE fills up.`,
		Example: `  mqbctl sync postgres://app@old/shop postgres://app@new/shop
  mqbctl sync mysql://app@db/shop sqlite:///tmp/shop.db --tables 'order*' --drain
  mqbctl sync postgres://app@prod/shop postgres://app@staging/shop --where 'orders: tenant == 7' --mask users.email=hash
  mqbctl sync postgres://app@old/shop postgres://app@new/shop --print-config > sync.yaml`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.checkAudit(drains); err != nil {
				return err
			}

			if printsConfig {
				return printSyncConfig(c, &o, args, drains)
			}

			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				inner.Warn(o.unusedPatterns(cmd.Context()))
				check := checkSync
				if onlyChecks {
					check = o.checkAhead
				}

				if err := check(cmd.Context(), inner, sync); err != nil {
					return err
				}

				// This follows the check: with a wrong URL, it would name the slot of the right sync.
				writeUnreadSlots(inner.Err, findUnreadSlots(cmd.Context(), sync))
				if onlyChecks {
					return trySync(cmd.Context(), inner, sync)
				}

				if err := sync.Schema().Prepare(cmd.Context(), printSteps(inner, o.isVerbose)); err != nil {
					return explainSyncError(inner, err)
				}

				return runSync(cmd.Context(), inner, sync, drains)
			})
		},
	}
	o.addFlags(cmd)
	o.addScopeFlags(cmd)
	o.addRuleFlags(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&o.CopyExcluded, "copy-excluded", nil, "copy `columns` that an earlier --exclude-columns has left out; repeat its pattern")
	f.BoolVar(&drains, "drain", false, "end when TARGET has caught up")
	f.BoolVar(&onlyChecks, "check", false, "print all problems of both sides and a script that fixes them, and change nothing")
	f.BoolVar(&printsConfig, "print-config", false, "print the same sync as a route for a cluster, with masked passwords")
	f.BoolVar(&o.Overwrite, "overwrite", false, "replace the rows of tables that TARGET had before")
	f.BoolVar(&o.SetsIdentity, "set-replica-identity", false, "alter tables without a key in a PostgreSQL SOURCE, so that their updates and deletes are synced")
	f.StringVar(&o.Choices.Schema, "schema", "", "`extent` of the schema that sync finish gives TARGET: tables or full (default tables; TARGET remembers your choice)")
	f.IntVar(&o.Connections, "connections", defaultConnections, "how many ranges of rows are copied at the same time")
	f.DurationVar(&o.VerifyEvery, "verify-every", 0, "compare each table in the background this often, such as 24h, at --max-rate or else 10MB per second")
	cmd.AddCommand(syncStatusCommand(c), syncRecopyCommand(c), syncFinishCommand(c), syncSwitchCommand(c), syncDropCommand(c))
	return cmd
}

// syncSummary is the result of a sync that has ended.
type syncSummary struct {
	Rows     int64   `json:"rows"`
	Seconds  float64 `json:"seconds"`
	CaughtUp bool    `json:"caught_up"`
	// Unlogged has an entry for each table whose changes can't all be followed.
	Unlogged []db.Problem `json:"unlogged,omitempty"`
}

// lastLookTimeout limits the wait for the target after a sync has ended, even by an interrupt.
const lastLookTimeout = 5 * time.Second

func runSync(ctx context.Context, c *cli.App, sync *replica.Sync, drains bool) error {
	started := time.Now()
	rows, err := followSource(ctx, c, sync, drains)
	if err != nil && ctx.Err() == nil {
		return err
	}

	summary := syncSummary{Rows: rows, Seconds: time.Since(started).Round(time.Millisecond).Seconds(), CaughtUp: err == nil}

	looking, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastLookTimeout)
	defer cancel()

	status, err := sync.Status(looking)
	if err != nil && summary.CaughtUp {
		sync.Log.Warn("can't tell whether all tables are fully synced", "error", err)
	}

	summary.Unlogged = unloggedChanges(status)
	printErr := c.Print(summary, func(w io.Writer) {
		end := "stopped; run the same command to continue"
		if summary.CaughtUp {
			end = "the target has caught up"
		}

		fmt.Fprintf(w, "%s copied or changed in %.1f s; %s\n", wording.Count(rows, "row"), summary.Seconds, end+partialNote(len(summary.Unlogged)))
	})
	if drains && !summary.CaughtUp {
		return &api.Error{Message: "interrupted before the target had caught up", Code: api.CodeFailed}
	}

	return printErr
}

// drainPatience is how long a sync that should end waits for a database that is away.
const drainPatience = 30 * time.Second

// loginPatience is how long a running sync repeats a refused login. A rotated password may reach the password file
// later than the server.
const loginPatience = 10 * time.Minute

// followSource runs a sync with its progress, and starts it again after errors that may pass. It returns the rows
// that were copied or changed.
func followSource(ctx context.Context, c *cli.App, sync *replica.Sync, drains bool) (int64, error) {
	var rows atomic.Int64
	job := replica.Job{Owner: state.Owner{ID: rand.Text()}, Drains: drains, IsChecked: true}
	hasClaimed := false
	job.OnClaim = func() { hasClaimed = true }
	job.OnCommit = func(committed int64, _ db.Position) { rows.Add(committed) }

	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval, pace.MaxInterval = 100*time.Millisecond, 5*time.Second
	for failingSince := time.Now(); ; job.Yields = hasClaimed {
		job.Owner.Epoch++
		before, began := rows.Load(), time.Now()
		err := runWithProgress(ctx, c, sync, job, &rows)
		if rows.Load() > before || time.Since(began) > drainPatience {
			failingSince = time.Now()
			pace.Reset()
		}

		refusal := cause.Of(err).Kind
		awaitsPassword := hasClaimed && (refusal == cause.Password || refusal == cause.Login) && time.Since(failingSince) < loginPatience
		if err == nil || ctx.Err() != nil || !mayPass(err) && !awaitsPassword || drains && time.Since(failingSince) > drainPatience {
			return rows.Load(), explainSyncError(c, err)
		}

		sync.Log.Warn("trying again", "error", err)
		if err := wait.Sleep(ctx, pace.NextBackOff()); err != nil {
			return rows.Load(), err
		}
	}
}

// mayPass reports whether another run is worth it. After a fence, that run finds out who has taken over.
func mayPass(err error) bool {
	return slices.Contains([]connectors.Class{connectors.ClassConnection, connectors.ClassRetryable, connectors.ClassFenced, connectors.ClassSuspect}, connectors.Classify(err))
}

// explainSyncError prints the problems of an error, if it has any, and returns the error for the last line.
func explainSyncError(c *cli.App, err error) error {
	if stop, ok := errors.AsType[*check.ProblemsError](err); ok {
		grave := writeProblems(c.Err, stop.Problems)
		return &api.Error{Message: "the sync has stopped for " + wording.Count(grave, "problem"), Code: api.AsError(err).Code, Hint: "apply each fix above, and run the same command again"}
	}

	if errors.Is(err, state.ErrTakenOver) || errors.Is(err, state.ErrFinished) {
		return &api.Error{Message: err.Error(), Code: api.CodeRefused}
	}

	return err
}

// expandVariables replaces each ${NAME} in a URL.
func expandVariables(url string) (string, error) {
	if strings.Contains(url, "${secret:") {
		return "", &api.Error{Message: "only routes can refer to a ${secret:…}", Code: api.CodeUsage, Hint: "put the password into a variable, and write ${NAME}"}
	}

	var err error
	expanded := variable.ReplaceAllStringFunc(url, func(match string) string {
		value, ok := os.LookupEnv(match[2 : len(match)-1])
		if !ok {
			err = &api.Error{Message: "the variable " + match + " is not set", Code: api.CodeUsage}
		}

		return value
	})
	return expanded, err
}
