package daemon

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease/kv"
	"github.com/mqbridge/mqb/lease/raft"
)

// restoreCommand creates the state of a node from a backup. The node then starts normally.
func restoreCommand(began *bool, errOut io.Writer) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "restore --data-dir DIR FILE",
		Short: "Restore a node from a backup of the embedded coordinator",
		Long: `Restore a node from a backup of the embedded coordinator (see mqbctl backup). The node
starts a new cluster. Others join it with empty data directories.

First stop all nodes of the old cluster for good. Otherwise two clusters would process
the same inputs and outputs.

Positions in the coordinator go back to the time of the backup. Positions in outputs and
other stores stay as they are. If a route stops because its position is regressed or
foreign, use mqbctl checkpoint adopt.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.loadSettings(cmd.Flags(), os.LookupEnv); err != nil {
				return err
			}

			if err := o.validate(); err != nil {
				return err
			}

			*began = true
			file := args[0]
			f, err := os.Open(file)
			if err != nil {
				return &api.Error{Message: err.Error(), Code: api.CodeUsage}
			}
			defer f.Close()
			err = raft.Restore(filepath.Join(o.DataDir, "raft"), o.Name, o.AdvertisedAddress(o.Listen), bufio.NewReader(f))
			var tooNew *stateformat.TooNewError
			switch {
			case errors.Is(err, raft.ErrNotEmpty):
				return &api.Error{Message: err.Error(), Code: api.CodeRefused, Hint: "choose an empty --data-dir, since restore never overwrites the state of a node"}
			case errors.As(err, &tooNew):
				tooNew.What = "the backup " + file
				return tooNew
			case errors.Is(err, kv.ErrBadSnapshot):
				return &api.Error{Message: file + " is not a complete backup: " + err.Error(), Code: api.CodeInvalid}
			case err != nil:
				return err
			}

			fmt.Fprintf(errOut, "mqbd: restored node %s in %s; start it with the same --name and --data-dir\n", o.Name, o.DataDir)
			return nil
		},
	}
	o.addFlags(cmd.Flags())
	return cmd
}
