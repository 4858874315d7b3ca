package inspect

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// DoctorCommand returns mqbctl doctor.
func DoctorCommand(c *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "doctor",
		Short: "Check the cluster and suggest fixes",
		Long: `Check the cluster and suggest fixes. The checks cover the coordinator, nodes,
leases, clocks, versions, disks, checkpoint stores and routes. Each store is tested
with a temporary record. The exit code is 1 if a check fails.`,
		Args: cobra.NoArgs,
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			v, err := cl.Doctor(cmd.Context())
			if err != nil {
				return err
			}

			if err := c.Print(v, func(w io.Writer) { DoctorTable(w, briefReport(c, v)) }); err != nil {
				return err
			}

			if v.Failed > 0 {
				return cli.ReportedError{Err: &api.Error{Message: wording.Count(v.Failed, "check") + " failed", Code: api.CodeFailed}}
			}

			return nil
		}),
	}
}

// DoctorTable writes the output of mqbctl doctor.
func DoctorTable(w io.Writer, v api.Report) {
	for _, k := range v.Checks {
		what := k.Check
		if k.Subject != "" {
			what += " " + k.Subject
		}

		fmt.Fprintf(w, "%-4s  %s: %s\n", k.Verdict, cli.SafeText(what), cli.SafeText(k.Detail))
		if k.Advice != "" {
			fmt.Fprintf(w, "      %s\n", cli.SafeText(k.Advice))
		}
	}

	fmt.Fprintf(w, "\n%d ok, %s, %s\n", len(v.Checks)-v.Failed-v.Warned, wording.Count(v.Warned, "warning"), wording.Count(v.Failed, "failure"))
}
