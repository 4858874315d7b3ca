package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	pollInterval = 150 * time.Millisecond
	callTimeout  = 5 * time.Second
	// stepTimeout is far more than a step needs, so that the demo also succeeds on a busy machine.
	stepTimeout = 2 * time.Minute
)

// question asks a node whether something is true. An error counts as no.
type question func(ctx context.Context, cl *client.Client) (bool, error)

// ask puts a question to the first node that runs. It gives up if that node stops, since a frozen one never answers.
func (d *demo) ask(ctx context.Context, q question) (bool, error) {
	for _, n := range d.nodes {
		if life := d.board.lifeOf(n.name); life.Err() == nil {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			defer context.AfterFunc(life, cancel)()

			yes, err := q(ctx, n.client)
			return yes && err == nil, err
		}
	}

	return false, errors.New("no node is running")
}

// await repeats a question until the answer is yes. what says what is true then.
func (d *demo) await(ctx context.Context, what string, q question) error {
	return poll(ctx, what, func() (bool, error) { return d.ask(ctx, q) })
}

// awaitView waits until the board shows something.
func (d *demo) awaitView(ctx context.Context, what string, isShown func(view) bool) error {
	return poll(ctx, what, func() (bool, error) { return isShown(d.board.snapshot()), nil })
}

func poll(ctx context.Context, what string, check func() (bool, error)) error {
	deadline := time.Now().Add(stepTimeout)
	for range wait.Poll(ctx, pollInterval) {
		switch ok, err := check(); {
		case ok:
			return nil
		case time.Now().After(deadline):
			return errors.Join(fmt.Errorf("waited %s until %s, in vain", stepTimeout, what), err)
		}
	}

	return ctx.Err()
}

// watchHistory keeps the owners, epochs and refusals on the board up to date.
func (d *demo) watchHistory(ctx context.Context) error {
	for range wait.Poll(ctx, pollInterval) {
		_, _ = d.ask(ctx, func(ctx context.Context, cl *client.Client) (bool, error) { // fails during an election
			history, err := cl.History(ctx, ordersRoute, "")
			if err == nil {
				d.board.setRuns(history.Runs)
			}

			return true, err
		})
	}

	return nil
}

// watchOutput keeps the progress on the board up to date.
func (d *demo) watchOutput(ctx context.Context) error {
	counter := count.New(d.workspace.file(ordersRoute), partitions)
	for range wait.Poll(ctx, pollInterval) {
		if err := counter.Update(); err != nil {
			return err
		}

		d.board.setProgress(writtenRows(counter))
	}

	return nil
}

func writtenRows(counter *count.Counter) (rows [partitions]int64) {
	for i := range rows {
		rows[i] = counter.Rows(i)
	}

	return rows
}
