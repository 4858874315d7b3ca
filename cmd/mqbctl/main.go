// Mqbctl operates an mqb cluster, or runs routes without one.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/consolecmd"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/copycmd"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/dlqcmd"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/help"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/inspect"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/oncecmd"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/operate"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/positions"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/routes"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/synccmd"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
)

func main() {
	// The first signal ends the command gracefully, the second one kills the process. timeout(1) signals
	// the process and then its group, so a second signal that follows at once is ignored.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { time.AfterFunc(signalGap, stop) })
	os.Exit(execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// signalGap is the longest time between two signals that count as one.
const signalGap = 500 * time.Millisecond

// execute runs one command line and returns its exit code (see api.Error).
func execute(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	c := &cli.App{In: in, Out: out, Err: cli.SafeWriter{Writer: errOut}}
	root := rootCommand(c)
	root.SetArgs(moveVerboseFlag(root, args))
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}

	if !c.Began {
		err = &api.Error{Message: err.Error(), Code: api.CodeUsage, Hint: usageHint(cmd, args)}
	}

	e := api.AsError(err)
	if !errors.As(err, &cli.ReportedError{}) {
		fmt.Fprintln(c.Err, "mqbctl:", c.BriefFailure(e))
	}

	return e.ExitCode()
}

// usageHint shows the usage of a command, or how to list the commands.
func usageHint(cmd *cobra.Command, args []string) string {
	if !slices.Contains(args, "--") && slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-|") }) {
		return "an argument that begins with - needs -- before it; put all flags first: mqbctl copy -- in.csv '-|filter?…'"
	}

	if !cmd.HasParent() {
		return "mqbctl help lists the commands"
	}

	return fmt.Sprintf("%s (see %s --help)", strings.TrimSuffix(cmd.UseLine(), " [flags]"), cmd.CommandPath())
}

func rootCommand(c *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "mqbctl",
		Short: "Operate an mqb cluster, or run routes without one",
		Long: `Operate an mqb cluster, or run routes without one.

"mqbctl help NAME" also explains each step, input and output.
To find one, try "mqbctl help steps" or "mqbctl help inputs".

Errors show their cause and the next step. Add -v to a command to see their whole chain.

Exit codes:
  0  success
  1  failure
  2  wrong usage
  3  invalid configuration
  4  the cluster or another system is unreachable
  5  refused: not allowed, or it could lose or repeat records`,
		SilenceUsage:  true,
		SilenceErrors: true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.CheckFormat(c.Format); err != nil {
				return err
			}

			if err := applyProxyFlag(cmd.Root().PersistentFlags()); err != nil {
				return err
			}

			c.Began, c.Verbose = true, isVerbose(cmd) || c.Format != "table"
			return nil
		},
	}
	root.Version = cluster.Version
	root.SetVersionTemplate("mqbctl {{.Version}}\n")
	server := os.Getenv("MQBCTL_SERVER")
	root.PersistentFlags().StringVar(&c.Server, "server", server, "`address` of any node, as host:port or URL (MQBCTL_SERVER; default "+client.DefaultServer+")")
	root.PersistentFlags().Lookup("server").DefValue = "" // the text above names it
	root.PersistentFlags().StringVar(&c.Access.CAFile, "ca", os.Getenv("MQBCTL_CA"), "`file` with the CA of the nodes' certificates (MQBCTL_CA)")
	root.PersistentFlags().StringVar(&c.Access.TokenFile, "token-file", os.Getenv("MQBCTL_TOKEN_FILE"), "`file` with a token (MQBCTL_TOKEN_FILE; default for a node on this machine: your user's token)")
	root.PersistentFlags().StringVar(&c.Access.CertFile, "cert", os.Getenv("MQBCTL_CERT"), "`file` with a client certificate (MQBCTL_CERT)")
	root.PersistentFlags().StringVar(&c.Access.KeyFile, "key", os.Getenv("MQBCTL_KEY"), "`file` with the key of the client certificate (MQBCTL_KEY)")
	root.PersistentFlags().Bool("use-proxy", false, "send the HTTP requests of routes through HTTPS_PROXY or HTTP_PROXY, except to the hosts in NO_PROXY (MQBCTL_USE_PROXY)")
	root.PersistentFlags().StringVarP(&c.Format, "output", "o", "table", "output `format`: table, json or yaml")

	addCommands(c, root)
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]cobra.Completion{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))
	addCompletions(c, root)
	addVerboseFlags(root)
	root.SetHelpCommand(help.Command(builtin.Registry()))
	root.SetFlagErrorFunc(flagError)
	return root
}

// addCommands adds the commands in the groups that the help shows. The others come last, with help and completion.
func addCommands(c *cli.App, root *cobra.Command) {
	addGroup := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + " Commands:"})
		for _, command := range commands {
			command.GroupID = title
		}

		root.AddCommand(commands...)
	}

	nodes := inspect.NodesCommand(c)
	nodes.AddCommand(operate.NodesRemoveCommand(c))

	addGroup("Data",
		copycmd.Command(c), run.Command(c), synccmd.Command(c), routes.WithRouteForm(c, synccmd.VerifyCommand(c)), demo.Command(c))
	addGroup("Route File",
		routes.ValidateCommand(c), routes.ExplainCommand(c), routes.PreviewCommand(c), routes.TestCommand(c), routes.SchemaCommand(c))
	addGroup("Route Management",
		routes.ApplyCommand(c), routes.DeleteCommand(c), routes.VersionsCommand(c), routes.RollbackCommand(c),
		operate.PauseCommand(c), operate.ResumeCommand(c), operate.TriggerCommand(c), operate.GroupsCommand(c))
	addGroup("Status",
		inspect.RoutesCommand(c), inspect.LeasesCommand(c), nodes, inspect.EventsCommand(c), inspect.TopCommand(c), consolecmd.Command(c))
	addGroup("Troubleshooting", inspect.DoctorCommand(c), dlqcmd.Command(c), positions.Command(c), oncecmd.Command(c))
	addGroup("Node Maintenance",
		operate.DrainCommand(c), operate.UndrainCommand(c), operate.ExcludeCommand(c), operate.IncludeCommand(c),
		operate.MoveCommand(c), operate.BackupCommand(c))
	root.AddCommand(versionCommand(c), demo.HiddenCommand())
}

// applyProxyFlag turns on the proxy if --use-proxy or its variable asks for it.
func applyProxyFlag(flags *pflag.FlagSet) error {
	if value := os.Getenv("MQBCTL_USE_PROXY"); value != "" && !flags.Changed("use-proxy") {
		if err := flags.Set("use-proxy", value); err != nil {
			return fmt.Errorf("MQBCTL_USE_PROXY: %q is not true or false", value)
		}
	}

	if isOn, err := flags.GetBool("use-proxy"); !isOn {
		return err
	}

	return httpclient.UseProxy()
}

// flagError explains a value that is not a number, and suggests flags with names similar to an
// unknown one.
func flagError(cmd *cobra.Command, err error) error {
	var invalid *pflag.InvalidValueError
	var number *strconv.NumError
	if errors.As(err, &invalid) && errors.As(err, &number) {
		return fmt.Errorf("--%s: %q is not a valid number", invalid.GetFlag().Name, invalid.GetValue())
	}

	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) || len(unknown.GetSpecifiedName()) < 2 {
		return err
	}

	// cobra suggests only commands, so the flags pose as commands.
	words := &cobra.Command{SuggestionsMinimumDistance: 2}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			words.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
		}
	})
	if near := words.SuggestionsFor(unknown.GetSpecifiedName()); len(near) > 0 {
		return fmt.Errorf("%w (did you mean --%s?)", err, strings.Join(near, " or --"))
	}

	return err
}

func versionCommand(c *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of mqbctl",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return c.Print(api.Version{Version: cluster.Version}, func(w io.Writer) { fmt.Fprintln(w, "mqbctl", cluster.Version) })
		},
	}
}
