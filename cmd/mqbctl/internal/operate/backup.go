package operate

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// BackupCommand returns mqbctl backup.
func BackupCommand(c *cli.App) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "backup -o FILE",
		Short: "Back up the embedded coordinator to a file",
		Long: `Back up the embedded coordinator to a file. The backup has the routes, their epochs,
and the positions that are kept in the coordinator. mqbd restore creates a node from it.

The backup contains the passwords of the routes in plain text. Only its owner can read
the file.`,
		Args: cobra.NoArgs,
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			if file == "-" {
				return cl.Backup(cmd.Context(), c.Out)
			}

			n, err := writeFileAtomically(file, func(w io.Writer) error { return cl.Backup(cmd.Context(), w) })
			if err != nil {
				return err
			}

			fmt.Fprintf(c.Err, "%s: %s\n", cli.SafeText(file), wording.Size(n))
			return nil
		}),
	}
	// This replaces the global -o, since a backup has only one format.
	cmd.Flags().StringVarP(&file, "output", "o", "", "the `file` to write; - is standard output")
	_ = cmd.MarkFlagRequired("output")
	return cmd
}

// writeFileAtomically writes a temporary file and renames it, so that path is never incomplete.
func writeFileAtomically(path string, write func(io.Writer) error) (n int64, err error) {
	fail := func(err error) (int64, error) {
		return 0, &api.Error{Message: err.Error(), Code: api.CodeFailed}
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return fail(err)
	}

	defer func() { _ = os.Remove(f.Name()) }()
	defer func() { _ = f.Close() }()
	if err := write(f); err != nil {
		return 0, err
	}

	if err := f.Sync(); err != nil {
		return fail(err)
	}

	info, err := f.Stat()
	if err != nil {
		return fail(err)
	}

	if err := os.Rename(f.Name(), path); err != nil {
		return fail(err)
	}

	return info.Size(), nil
}
