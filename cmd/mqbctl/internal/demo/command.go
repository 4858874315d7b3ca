package demo

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// Command returns mqbctl demo.
func Command(c *cli.App) *cobra.Command {
	var keep bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Watch three nodes survive a kill and a freeze",
		Long: `Watch three nodes move 1,200,000 records while one is killed and another is frozen. It takes
about half a minute, and needs nothing but this program.

The frozen node is stopped at the worst moment: after it has checked its lease, and before it
commits. When it wakes up, the fence refuses its write. At the end, independent code counts
the output. The command fails unless each record is there exactly once.

The nodes are child processes on 127.0.0.1. Their files and their token are in a temporary
directory, which is removed at the end. Without a terminal of at least 80x24, the demo prints
lines instead of a picture. NO_COLOR turns the colours off.

With --keep, the cluster keeps running until you press Ctrl-C, and records flow for eight more
hours. The demo then shows how to open the console, use mqbctl, and kill or freeze a node yourself.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if c.Format != "table" {
				return &api.Error{Message: "the demo has no output in " + c.Format, Code: api.CodeUsage, Hint: "leave out --output"}
			}

			if in, ok := c.In.(*os.File); ok && cli.IsTerminal(c.Out) {
				defer cli.ReadKeys(in, func(byte) {})() // keeps typed keys out of the picture
			}

			return Run(cmd.Context(), Options{Out: c.Out, Keep: keep})
		},
	}
	cmd.Flags().BoolVar(&keep, "keep", false, "keep the cluster running after the count, to try the console and your own failures")
	return cmd
}

// HiddenCommand runs the processes that the demo starts.
func HiddenCommand() *cobra.Command {
	return &cobra.Command{
		Use:    ChildCommand,
		Hidden: true,
		RunE:   func(cmd *cobra.Command, args []string) error { return RunChild(cmd.Context(), args) },
	}
}
