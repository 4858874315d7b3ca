// Package oncecmd is the command mqbctl once.
package oncecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// effectKeeper has the keys of Once: a node, or the directory of a stopped program.
type effectKeeper interface {
	Doubts(ctx context.Context, route string) (api.Doubts, error)
	ResolveDoubt(ctx context.Context, route string, req api.ResolveRequest) error
	ForgetEffects(ctx context.Context, route string) error
}

// onceCommands share --data-dir.
type onceCommands struct {
	*cli.App
	dataDir string
}

// Command returns mqbctl once.
func Command(c *cli.App) *cobra.Command {
	o := &onceCommands{App: c}
	cmd := &cobra.Command{
		Use:   "once",
		Short: "Decide about effects of a handler that are in doubt",
		Long: `A handler runs effects, such as payments, with mqb.Once. If its node dies during one,
nobody knows whether it happened. The partition then stops, until you look it up in the
other system and store the answer.`,
		RunE: func(*cobra.Command, []string) error {
			return &api.Error{Message: "once needs list, resolve or forget", Code: api.CodeUsage, Hint: "see mqbctl help once"}
		},
	}
	cmd.PersistentFlags().StringVar(&o.dataDir, "data-dir", "", "`directory` of a stopped program that embeds a node without Listen")
	cmd.AddCommand(o.listCommand(), o.resolveCommand(), o.forgetCommand())

	return cmd
}

func (o *onceCommands) listCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list ROUTE",
		Short: "List the keys whose effects are in doubt",
		Args:  cli.ExactArgs(1),
		RunE: o.withKeeper(func(ctx context.Context, args []string, keeper effectKeeper) error {
			v, err := keeper.Doubts(ctx, args[0])
			if err != nil {
				return err
			}

			return o.Print(v, func(w io.Writer) {
				cli.WriteTable(w, "KEY PARTITION STARTED CAUSE", lists.Map(v.Doubts, func(d api.Doubt) []string {
					return []string{d.Key, d.Partition, d.Started.Format(time.RFC3339), d.Cause}
				}))
			})
		}),
	}
}

func (o *onceCommands) resolveCommand() *cobra.Command {
	var req api.ResolveRequest
	cmd := &cobra.Command{
		Use:   "resolve ROUTE KEY --as (done | repeat | skip)",
		Short: "Store what became of an effect",
		Long: `Store what became of an effect in doubt.

  done    it happened; the handler gets --result
  repeat  it didn't happen, and runs again; a node that froze during it must be dead
  skip    it never runs again; the record goes to the dlq, or is dropped

The partition then continues at once.`,
		Args: cli.ExactArgs(2),
		RunE: o.withKeeper(func(ctx context.Context, args []string, keeper effectKeeper) error {
			req.Key = args[1]
			if err := keeper.ResolveDoubt(ctx, args[0], req); err != nil {
				return err
			}

			return o.Print(map[string]string{"route": args[0], "key": req.Key, "as": req.As}, func(w io.Writer) {
				fmt.Fprintf(w, "%s: resolved as %s\n", cli.SafeText(req.Key), req.As)
			})
		}),
	}
	cmd.Flags().StringVar(&req.As, "as", "", "the `decision`: done, repeat or skip")
	cmd.Flags().StringVar(&req.Result, "result", "", "the `text` that Once returns for an effect that is done")

	return cmd
}

func (o *onceCommands) forgetCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "forget ROUTE",
		Short: "Remove the keys of a deleted route",
		Long:  "Remove the keys of a deleted route. A new route with its name then runs all effects again.",
		Args:  cli.ExactArgs(1),
		RunE: o.withKeeper(func(ctx context.Context, args []string, keeper effectKeeper) error {
			if err := keeper.ForgetEffects(ctx, args[0]); err != nil {
				return err
			}

			return o.Print(map[string]string{"route": args[0], "done": "forget"}, func(w io.Writer) {
				fmt.Fprintf(w, "%s: keys removed\n", cli.SafeText(args[0]))
			})
		}),
	}
}

func (o *onceCommands) withKeeper(run func(ctx context.Context, args []string, keeper effectKeeper) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if o.dataDir == "" {
			cl, err := o.Connect()
			if err != nil {
				return err
			}
			defer cl.Close()

			return run(cmd.Context(), args, cl)
		}

		if !datadir.HasState(o.dataDir) {
			return &api.Error{Message: o.dataDir + " has no state of a node", Code: api.CodeNotFound, Hint: "use the DataDir of the program"}
		}

		// Open ends the lease of a killed program. Its effects would count as running otherwise.
		node, err := host.Open(cmd.Context(), host.Config{Registry: builtin.Registry(), DataDir: o.dataDir, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			return fmt.Errorf("--data-dir: %w", err)
		}
		defer node.Close()

		effects := localEffects{node.Catalog()}
		if err = run(cmd.Context(), args, effects); errors.Is(err, catalog.ErrNotFound) {
			return &api.Error{Message: err.Error(), Code: api.CodeNotFound, Hint: effects.describeRoutes(cmd.Context())}
		}

		return err
	}
}

// localEffects is the effectKeeper of a directory.
type localEffects struct{ catalog *catalog.Catalog }

// describeRoutes is the hint for an unknown route. The command routes can't help, since it needs a running node.
func (l localEffects) describeRoutes(ctx context.Context) string {
	entries, err := l.catalog.List(ctx)
	switch {
	case err != nil:
		return ""
	case len(entries) == 0:
		return "the directory has no routes"
	}

	return "the directory has these routes: " + strings.Join(lists.Map(entries, func(e catalog.Entry) string { return e.Name }), ", ")
}

func (l localEffects) Doubts(ctx context.Context, route string) (api.Doubts, error) {
	doubts, err := l.catalog.Doubts(ctx, route)
	return api.NewDoubts(route, doubts), err
}

func (l localEffects) ResolveDoubt(ctx context.Context, route string, req api.ResolveRequest) error {
	state, err := req.State()
	if err != nil {
		return err
	}

	return l.catalog.ResolveDoubt(ctx, route, req.Key, state, []byte(req.Result))
}

func (l localEffects) ForgetEffects(ctx context.Context, route string) error {
	return l.catalog.ForgetEffects(ctx, route)
}
