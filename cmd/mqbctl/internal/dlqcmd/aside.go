package dlqcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// blockedRoute is the route that a command about a blocking record names.
type blockedRoute struct {
	client.DLQ
	name    string
	request dlq.BlockingRequest
}

// withBlockedRoute completes a command. unused are the flags of mqbctl dlq that it doesn't take.
func (d *dlqCommands) withBlockedRoute(cmd *cobra.Command, run func(context.Context, blockedRoute) error, unused ...string) *cobra.Command {
	var request dlq.BlockingRequest
	cmd.Flags().StringVar(&request.Partition, "partition", "", "the `partition` to look at, if several are blocked")

	cmd.Args = cobra.MaximumNArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || d.file+d.uri != "" {
			return dlqUsageError("%s needs a ROUTE of a cluster; give a run a dlq, or a copy --dlq", cmd.Name())
		}

		for _, flag := range unused {
			if cmd.Flag(flag).Changed {
				return dlqUsageError("%s takes no --%s", cmd.Name(), flag)
			}
		}

		if cmd.Flag("id").Changed && (len(d.selection.IDs) != 1 || request.Partition != "") {
			return dlqUsageError("--id names one record, and excludes --partition")
		}

		cl, err := d.Connect()
		if err != nil {
			return err
		}
		defer cl.Close()

		return run(cmd.Context(), blockedRoute{cl.DLQ(args[0]), args[0], request})
	}

	return cmd
}

func (d *dlqCommands) blockingCommand() *cobra.Command {
	return d.withBlockedRoute(&cobra.Command{
		Use:   "blocking ROUTE",
		Short: "Print the record that blocks a route",
		Long:  "Print the record at which a route without a dlq has stopped. The route tries it once more.",
	}, d.showBlocking, "reason", "filter", "id")
}

func (d *dlqCommands) showBlocking(ctx context.Context, route blockedRoute) error {
	found, err := route.Blocking(ctx, route.request)
	if err != nil {
		return err
	}

	return d.Print(found, func(w io.Writer) {
		d.writeBlocking(w, found)
		if found.Obstacle != "" {
			fmt.Fprintln(d.Err, "it can't be set aside:", cli.SafeText(found.Obstacle))
		} else {
			fmt.Fprintln(d.Err, "to keep it as a dead letter and continue:", cli.SafeText(route.confirmation(found)))
		}
	})
}

func (r blockedRoute) confirmation(found dlq.Blocking) string {
	//advice:none it repeats the command that has shown the record and the cost
	return fmt.Sprintf("mqbctl dlq set-aside %s --id %s", r.name, found.Record.ID)
}

func (d *dlqCommands) writeBlocking(w io.Writer, found dlq.Blocking) {
	writeLetter(w, found.Record)
	if len(found.Others) > 0 {
		fmt.Fprintf(d.Err, "records also block %s, such as --partition %s\n", wording.Count(len(found.Others), "other partition"), cli.SafeText(found.Others[0]))
	}
}

func (d *dlqCommands) setAsideCommand() *cobra.Command {
	return d.withBlockedRoute(&cobra.Command{
		Use:   "set-aside ROUTE",
		Short: "Make a dead letter of the record that blocks a route",
		Long: fmt.Sprintf(`Make a dead letter of the record at which a route without a dlq has stopped, and continue after it.
The command prints the record and asks first, unless --id names one that dlq blocking has printed.

The cluster keeps the record for dlq list, show, replay and purge. It keeps up to %d records of
a route, each of up to %d KiB.`, aside.MaxLetters, aside.MaxBytes>>10),
	}, d.setAside, "reason", "filter")
}

func (d *dlqCommands) setAside(ctx context.Context, route blockedRoute) error {
	id, err := d.confirmedID(ctx, route)
	if err != nil {
		return err
	}

	done, err := route.SetAside(ctx, dlq.SetAsideRequest{ID: id})
	if err != nil {
		return err
	}

	return d.Print(done, func(w io.Writer) {
		fmt.Fprintf(w, "set aside as dead letter %s; send it again with mqbctl dlq replay %s\n", done.ID, cli.SafeText(route.name))
	})
}

// confirmedID returns the id of a record that the user has seen.
func (d *dlqCommands) confirmedID(ctx context.Context, route blockedRoute) (string, error) {
	if len(d.selection.IDs) > 0 {
		return d.selection.IDs[0], nil
	}

	found, err := route.Blocking(ctx, route.request)
	if err != nil {
		return "", err
	}

	// The node refuses a record with an obstacle, and says what to do instead.
	if d.writeBlocking(d.Err, found); found.Obstacle == "" && !d.Confirm("Set this record aside? That keeps 1 record as a dead letter, and later records overtake it.") {
		return "", &api.Error{Message: "not confirmed: nothing was changed", Code: api.CodeRefused, Hint: "answer yes, or run " + route.confirmation(found)}
	}

	return found.Record.ID.String(), nil
}
