package routes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxShownFindings is how many findings of each list the text shows. JSON has all.
const maxShownFindings = 50

const verifyHelp = `Prove a copy: compare a Kafka mirror, backup or restore with its source, or one database
with another. The exit code is 1 if there is a difference, or if the proof isn't possible.

Kafka: name a ROUTE of the cluster, or a FILE that ends in .yaml, .yml or .json. The route
needs faithful_copy, and no steps. verify compares keys, values, headers, times and order
in each partition, and the settings that decide what is kept. It writes nothing, and the
route may run meanwhile.

Databases: `

type verifyOptions struct {
	request api.VerifyRequest
	memory  string
}

// WithRouteForm adds the form for routes to the command that verifies databases.
func WithRouteForm(c *cli.App, cmd *cobra.Command) *cobra.Command {
	var o verifyOptions
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	own.BoolVar(&o.request.Quick, "quick", false, "Kafka: read only the settings, and the ends of each partition")
	own.BoolVar(&o.request.Moved, "moved", false, "Kafka: let the target also have records of producers that have moved")
	own.BoolVar(&o.request.BackupOnly, "backup-only", false, "Kafka: check the parts of a backup without its source")
	own.StringVar(&o.memory, "memory", route.Bytes(message.DefaultBudget).String(), "Kafka, with a FILE: maximum `size` of the records and keys in memory")
	cmd.Flags().AddFlagSet(own)

	cmd.Use = "verify ROUTE | FILE [ROUTE] | SOURCE TARGET"
	cmd.Short = "Prove a Kafka mirror or backup, or compare two databases"
	cmd.Long = verifyHelp + strings.Replace(cmd.Long, "Compare", "compare", 1)
	cmd.Example = "  mqbctl verify mirror\n  mqbctl verify backup.yaml --backup-only\n" + cmd.Example
	cmd.Args = cobra.RangeArgs(1, 2)

	verifyDatabases := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		isRoute := len(args) == 1 || isRouteFile(args[0])
		if err := checkVerifyFlags(cmd, args, own, isRoute); err != nil {
			return err
		}

		if !isRoute {
			return verifyDatabases(cmd, args)
		}

		if o.request.Patience, _ = cmd.Flags().GetDuration("patience"); o.request.Patience < 0 {
			return &api.Error{Message: "--patience must not be negative", Code: api.CodeUsage}
		}

		return o.run(cmd.Context(), c, args)
	}

	return cmd
}

func isRouteFile(arg string) bool {
	return arg == "-" || !strings.Contains(arg, "://") && slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(arg)))
}

// checkVerifyFlags refuses the flags of the other form.
func checkVerifyFlags(cmd *cobra.Command, args []string, own *pflag.FlagSet, isRoute bool) error {
	problem := ""
	cmd.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
		switch isOwn := own.Lookup(flag.Name) != nil; {
		case !flag.Changed || flag.Name == "patience" || flag.Name == "verbose":
		case isOwn && !isRoute:
			problem = "--" + flag.Name + " is for a route, not for two databases"
		case !isOwn && isRoute:
			problem = "--" + flag.Name + " is for two databases, not for a route"
		case flag.Name == "memory" && !isRouteFile(args[0]):
			problem = "--memory needs a FILE, since a node has its own limit"
		}
	})

	if len(args) == 1 && strings.Contains(args[0], "://") {
		problem = "verify needs 2 arguments for databases, not 1; for Kafka, name a route or its file"
	}

	if problem == "" {
		return nil
	}

	return &api.Error{Message: problem, Code: api.CodeUsage}
}

func (o *verifyOptions) run(ctx context.Context, c *cli.App, args []string) error {
	verify := o.verifyInCluster
	if isRouteFile(args[0]) {
		verify = o.verifyFile
	}

	report, err := verify(ctx, c, args)
	if err != nil {
		return err
	}

	if err := c.Print(report, func(w io.Writer) { o.writeReport(w, report) }); err != nil || report.IsClean {
		return err
	}

	problem := "the copy is not whole"
	if !slices.ContainsFunc(report.Differences, func(f api.CopyFinding) bool { return f.Kind != copycheck.KindUnreadable }) {
		problem = "the copy could not be proved"
	}

	return &api.Error{Message: problem, Code: api.CodeFailed}
}

func (o *verifyOptions) verifyInCluster(ctx context.Context, c *cli.App, args []string) (api.CopyReport, error) {
	cl, err := c.Connect()
	if err != nil {
		return api.CopyReport{}, err
	}
	defer cl.Close()

	return cl.Verify(ctx, args[0], o.request)
}

func (o *verifyOptions) verifyFile(ctx context.Context, c *cli.App, args []string) (api.CopyReport, error) {
	memory, err := route.ParseBytes(o.memory)
	if err != nil || memory < copycheck.MinMemory {
		return api.CopyReport{}, &api.Error{Message: "--memory must be a size of at least " + route.Bytes(copycheck.MinMemory).String(), Code: api.CodeUsage}
	}

	spec, err := readOneRoute(c, args[0], strings.Join(args[1:], ""))
	if err != nil {
		return api.CopyReport{}, err
	}

	resources.LimitHeap(int64(memory))
	check := copycheck.RouteCheck{IsBackupOnly: o.request.BackupOnly, Options: copycheck.Options{
		IsQuick: o.request.Quick, HasMoved: o.request.Moved, Patience: o.request.Patience, Memory: int64(memory),
	}}
	env := connectors.Env{Node: localNode, Budget: message.NewBudget(int64(memory))}
	check.NewSource = func() (io.Closer, error) { return builtin.Registry().Source(spec, env) }
	check.NewSink = func() (io.Closer, error) { return builtin.Registry().Sink(spec, spec.Outputs()[0], env) }
	if screen, ok := c.Err.(*cli.Screen); ok && screen.Terminal {
		check.OnProgress = func(done, all int) { screen.ShowLine(fmt.Sprintf("checked %d of %d partitions", done, all)) }
		defer screen.ShowLine("")
	}

	report, err := check.Run(ctx, spec)
	if errors.Is(err, copycheck.ErrRefused) {
		err = &api.Error{Message: err.Error(), Code: api.CodeRefused}
	}

	return report, err
}

func (o *verifyOptions) writeReport(w io.Writer, report api.CopyReport) {
	writeFindings(w, "", report.Differences)
	writeFindings(w, "not compared in ", report.Skipped)

	partitions, records := wording.Count(report.Partitions, "partition"), wording.Count(report.Records, "record")
	switch differences := wording.Count(len(report.Differences), "difference"); {
	case o.request.BackupOnly && report.IsQuick:
		fmt.Fprintf(w, "listed the parts of %s, and read no record: %s\n", partitions, wording.Count(len(report.Differences), "fault"))
	case o.request.BackupOnly:
		fmt.Fprintf(w, "read %s in %s of the backup, without its source: %s\n", records, partitions, wording.Count(len(report.Differences), "fault"))
	case report.IsQuick:
		fmt.Fprintf(w, "compared the ends of %s, and no record between them: %s\n", partitions, differences)
	default:
		fmt.Fprintf(w, "found %s equal in %s: %s\n", records, partitions, differences)
	}
}

// writeFindings prints an advice once for the findings in a row that share it.
func writeFindings(w io.Writer, prefix string, findings []api.CopyFinding) {
	shown := findings[:min(len(findings), maxShownFindings)]
	for i, finding := range shown {
		if prefix != "" && finding.Topic == "" {
			fmt.Fprintln(w, "not compared: "+cli.SafeText(finding.Text))
		} else {
			fmt.Fprintln(w, prefix+cli.SafeText(finding.String()))
		}

		if finding.Advice != "" && (i+1 == len(shown) || shown[i+1].Advice != finding.Advice) {
			fmt.Fprintln(w, "  what to do:", cli.SafeText(finding.Advice))
		}
	}

	if more := len(findings) - len(shown); more > 0 {
		fmt.Fprintf(w, "and %d more, which -o json shows\n", more)
	}
}
