package routes

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/routetest"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

const testHelp = `Run sample records through the steps and switches of routes, and compare the results.
No input or output is opened. Variables must be set, but a URL needs no real server.
The tests are a list in the route file, beside routes:

  tests:
    - name: small orders are left out
      route: orders                 # if the file has several
      given: [{id: 1, amount: 5}, {id: 2, amount: 500}]
      expect: [{id: 2, amount: 500}]

With several outputs, write expect: {NAME: [RECORD, …]}. A test also takes:

  rejected  a part of the error of each bad record
  ignore    fields that aren't compared, such as a time
  skip      steps that don't run, such as lookup

A record is JSON, a text, or {$payload: …, $key: …, $metadata: {…}}.
A given one may have a $time in milliseconds. A tombstone is
{$key: …, $metadata: {mqb.kafka.tombstone: "true"}}.
The exit code is 1 if a test fails, and 3 if the file is invalid or has no tests.`

// TestCommand returns mqbctl test.
func TestCommand(c *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "test FILE",
		Short:   "Test the steps of routes with sample records, without any server",
		Long:    testHelp,
		Example: "  mqbctl test routes.yaml",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			file, text, err := c.ReadFile(args[0])
			if err != nil {
				return err
			}

			report, err := routetest.Run(codestep.WithFolder(cmd.Context(), codestep.Beside(args[0])), builtin.Registry(), file, text, route.OverridesFrom(os.Environ()))
			if err != nil {
				return err
			}

			c.Warn(report.Warnings)
			if err := c.Print(report, func(w io.Writer) { writeTests(w, report) }); err != nil || report.Failed == 0 {
				return err
			}

			return cli.ReportedError{Err: &api.Error{Message: wording.Count(report.Failed, "test") + " failed", Code: api.CodeFailed}}
		},
	}
}

func writeTests(w io.Writer, report routetest.Report) {
	for _, result := range report.Tests {
		for _, line := range result.Lines() {
			fmt.Fprintln(w, cli.SafeText(line))
		}
	}

	fmt.Fprintf(w, "\n%d passed, %d failed; inputs and outputs weren't tested\n", len(report.Tests)-report.Failed, report.Failed)
	if len(report.Untested) > 0 {
		fmt.Fprintln(w, "routes without a test:", cli.SafeText(strings.Join(report.Untested, ", ")))
	}
}
