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
	"github.com/mqbridge/mqb/internal/wording"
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

// cli has the streams and global flags of all commands.
type cli struct {
	in       io.Reader
	out, err io.Writer
	server   string
	access   client.Access
	format   string
	verbose  bool // show the whole chain of each error
	// began is set once the command runs. Earlier errors are usage errors.
	began bool
}

// execute runs one command line and returns its exit code (see api.Error).
func execute(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	c := &cli{in: in, out: out, err: safeWriter{errOut}}
	root := c.rootCommand()
	root.SetArgs(moveVerboseFlag(root, args))
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}

	if !c.began {
		err = &api.Error{Message: err.Error(), Code: api.CodeUsage, Hint: usageHint(cmd, args)}
	}

	e := api.AsError(err)
	if !errors.As(err, &reportedError{}) {
		fmt.Fprintln(c.err, "mqbctl:", c.briefFailure(e))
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

// reportedError is an error that was already printed.
type reportedError struct{ error }

func (r reportedError) Unwrap() error { return r.error }

func (c *cli) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "mqbctl",
		Short: "Operate an mqb cluster, or run routes without one",
		Long: `Operate an mqb cluster, or run routes without one.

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
			if err := checkFormat(c.format); err != nil {
				return err
			}

			c.began, c.verbose = true, isVerbose(cmd) || c.format != "table"
			return nil
		},
	}
	root.Version = cluster.Version
	root.SetVersionTemplate("mqbctl {{.Version}}\n")
	server := os.Getenv("MQBCTL_SERVER")
	root.PersistentFlags().StringVar(&c.server, "server", server, "`address` of any node, as host:port or URL (MQBCTL_SERVER; default "+client.DefaultServer+")")
	root.PersistentFlags().Lookup("server").DefValue = "" // the text above names it
	root.PersistentFlags().StringVar(&c.access.CAFile, "ca", os.Getenv("MQBCTL_CA"), "`file` with the CA of the nodes' certificates (MQBCTL_CA)")
	root.PersistentFlags().StringVar(&c.access.TokenFile, "token-file", os.Getenv("MQBCTL_TOKEN_FILE"), "`file` with a token (MQBCTL_TOKEN_FILE; default for a node on this machine: your user's token)")
	root.PersistentFlags().StringVar(&c.access.CertFile, "cert", os.Getenv("MQBCTL_CERT"), "`file` with a client certificate (MQBCTL_CERT)")
	root.PersistentFlags().StringVar(&c.access.KeyFile, "key", os.Getenv("MQBCTL_KEY"), "`file` with the key of the client certificate (MQBCTL_KEY)")
	root.PersistentFlags().StringVarP(&c.format, "output", "o", "table", "output `format`: table, json or yaml")
	root.AddCommand(
		c.applyCommand(), c.deleteCommand(), c.versionsCommand(), c.rollbackCommand(), c.validateCommand(), c.explainCommand(), c.previewCommand(), c.runCommand(), c.copyCommand(), c.syncCommand(), c.verifyCommand(), c.schemaCommand(),
		c.routesCommand(), c.leasesCommand(), c.nodesCommand(),
		c.drainCommand(), c.undrainCommand(), c.excludeCommand(), c.includeCommand(), c.moveCommand(), c.pauseCommand(), c.resumeCommand(),
		c.checkpointCommand(), c.dlqCommand(), c.onceCommand(), c.eventsCommand(), c.topCommand(), c.consoleCommand(), c.doctorCommand(), c.backupCommand(), c.versionCommand(),
		c.demoCommand(), demoChildCommand(),
	)
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]cobra.Completion{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))
	c.addCompletions(root)
	addVerboseFlags(root)
	root.SetFlagErrorFunc(flagError)
	return root
}

// exactArgs refuses any other number of arguments.
func exactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}

		return fmt.Errorf("%s needs %s, not %d", cmd.Name(), wording.Count(n, "argument"), len(args))
	}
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

// connect creates a client. The caller closes it.
func (c *cli) connect() (*client.Client, error) {
	return client.New(c.server, c.access.WithUserToken(c.server))
}

// withClient wraps a command that needs a client, and closes the client afterwards.
func (c *cli) withClient(run func(cmd *cobra.Command, args []string, cl *client.Client) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := c.connect()
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(cmd, args, cl)
	}
}

func (c *cli) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of mqbctl",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return c.print(api.Version{Version: cluster.Version}, func(w io.Writer) { fmt.Fprintln(w, "mqbctl", cluster.Version) })
		},
	}
}
