package demo

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"time"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors/builtin"
)

// ChildCommand is the hidden command of mqbctl that must call RunChild with its arguments.
const ChildCommand = "demo-child"

// The first argument of a child is its role.
const (
	roleNode    = "node"    // DIRECTORY NAME ADDRESS [JOIN]
	roleSweeper = "sweeper" // DIRECTORY
)

// childCommand returns a command that runs this program again.
func childCommand(args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}

	return exec.Command(self, append([]string{ChildCommand}, args...)...), nil // #nosec G204 -- this program, with its own arguments
}

// RunChild is the program of the processes that Run starts.
func RunChild(ctx context.Context, args []string) error {
	switch {
	case len(args) == 2 && args[0] == roleSweeper:
		return sweep(args[1])
	case len(args) >= 4 && args[0] == roleNode:
		return runNode(ctx, workspace(args[1]), args[2], args[3], args[4:])
	}

	return errors.New("this command is a part of mqbctl demo (run that)")
}

// runNode runs a node like that of mqbd until ctx ends. It differs only in its trapped store.
func runNode(ctx context.Context, w workspace, name, address string, join []string) error {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // ends with the parent
		os.Exit(1)
	}()

	trap := trap{w, name}
	trap.setOnSignal()
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	slog.SetDefault(log)

	node, err := host.Open(ctx, host.Config{
		Registry: builtin.Registry().WithStores(trap.storeType()), Log: log,
		Name: name, Cluster: "demo", DataDir: w.path(name), Listen: address, Join: join,
		Access: w.access(), Limits: &host.Limits{FileRoots: []string{w.file()}},
	})
	if err != nil {
		return err
	}

	node.Run(context.WithoutCancel(ctx))
	select {
	case <-node.Failed():
		err = node.Err()
	case <-ctx.Done():
	}

	draining, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	_ = node.HandOver(draining) // otherwise the others take over when the lease ends
	return errors.Join(err, node.Close())
}
