// Package demo is the command mqbctl demo. It runs three nodes as child processes, kills one and freezes
// another while records flow, and counts the output.
//
// The script only acts. What the screen says comes from the kernel, the cluster's history and the output files.
//
// A node freezes itself after the gate's check, since only there the fence is needed.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// Options say where a demo is shown, and when it ends.
type Options struct {
	// Out gets a live picture if it is a terminal that is large enough, and lines otherwise.
	Out io.Writer
	// Keep keeps the cluster running after the count, until the context ends.
	Keep bool
}

var nodeNames = [...]string{"n1", "n2", "n3"}

var (
	errInterrupted = errors.New("the demo was interrupted before its count")
	errMiscount    = errors.New("the output doesn't have each record exactly once")
)

// demo is one run of the command.
type demo struct {
	workspace workspace
	sweeper   *sweeper
	nodes     []*node
	board     *board
	orders    orderFiles

	tasks sync.WaitGroup
	// stop ends all tasks. The first cause is the error of the demo.
	stop context.CancelCauseFunc
}

// Run shows the demo. It returns nil only if the output has each record once. It leaves no process or file behind.
func Run(ctx context.Context, options Options) (err error) {
	w, sweeper, err := newWorkspace()
	if err != nil {
		return fmt.Errorf("create a temporary directory: %w", err)
	}

	defer func() { err = errors.Join(err, sweeper.finish(w)) }()

	d := &demo{workspace: w, sweeper: sweeper, board: newBoard(time.Now), orders: orderFiles{workspace: w}}
	if err := d.prepare(); err != nil {
		return err
	}

	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, func() { stop(errInterrupted) })()
	d.stop = stop

	closeScreen := d.board.show(options.Out)
	err = d.play(running, options.Keep)
	stop(err)
	closeScreen()
	d.tasks.Wait()

	if errors.Is(err, context.Canceled) {
		return context.Cause(running)
	}

	return err
}

// prepare creates the token, the input and the clients.
func (d *demo) prepare() error {
	access := d.workspace.access()
	if err := errors.Join(os.Mkdir(d.workspace.file(), 0o700), auth.CreateFile(access.TokenFile)); err != nil {
		return err
	}

	for _, name := range nodeNames {
		address, err := freeAddress(d.nodes)
		if err != nil {
			return err
		}

		cl, err := client.New(address, access)
		if err != nil {
			return err
		}

		d.nodes = append(d.nodes, &node{name: name, address: address, client: cl, trap: trap{d.workspace, name}})
	}

	return d.orders.create()
}

// startTask runs a task in the background. Its error ends the demo.
func (d *demo) startTask(task func() error) {
	d.tasks.Go(func() {
		if err := task(); err != nil {
			d.stop(err)
		}
	})
}
