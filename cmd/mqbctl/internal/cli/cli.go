// Package cli has what all commands of mqbctl share: streams, global flags, and the formats of their output.
package cli

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// App has the streams and global flags of all commands.
type App struct {
	In       io.Reader
	Out, Err io.Writer
	Server   string
	Access   client.Access
	Format   string
	Verbose  bool // show the whole chain of each error
	// Began is set once the command runs. Earlier errors are usage errors.
	Began bool
}

// ReportedError is an error that was already printed.
type ReportedError struct{ Err error }

func (r ReportedError) Error() string { return r.Err.Error() }
func (r ReportedError) Unwrap() error { return r.Err }

// PartialError is an error that comes with a result, which ShowOrWatch prints before it.
type PartialError struct{ Err error }

func (p PartialError) Error() string { return p.Err.Error() }
func (p PartialError) Unwrap() error { return p.Err }

// ExactArgs refuses any other number of arguments.
func ExactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}

		return fmt.Errorf("%s needs %s, not %d", cmd.Name(), wording.Count(n, "argument"), len(args))
	}
}

// Connect creates a client. The caller closes it.
func (c *App) Connect() (*client.Client, error) {
	return client.New(c.Server, c.Access.WithUserToken(c.Server))
}

// WithClient wraps a command that needs a client, and closes the client afterwards.
func (c *App) WithClient(run func(cmd *cobra.Command, args []string, cl *client.Client) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := c.Connect()
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(cmd, args, cl)
	}
}

// WithHint replaces the hint of an error.
func WithHint(err error, hint string) error {
	hinted := *api.AsError(err)
	hinted.Hint = hint
	return &hinted
}

// NewLogger creates a logger for standard error that samples repeated messages.
func (c *App) NewLogger(name string) (*slog.Logger, *slog.LevelVar, error) {
	level := new(slog.LevelVar)
	level.Set(slog.LevelWarn)
	if name == "off" {
		level.Set(slog.LevelError)
		return slog.New(logging.Notes(slog.DiscardHandler, c.Err)), level, nil
	}

	if name != "" {
		if err := level.UnmarshalText([]byte(name)); err != nil {
			return nil, nil, &api.Error{Message: "--log-level: " + err.Error(), Code: api.CodeUsage}
		}
	}

	h := slog.NewTextHandler(c.Err, &slog.HandlerOptions{Level: level})
	return slog.New(logging.Notes(logging.Sample(h, logging.Interval, nil), c.Err)), level, nil
}
