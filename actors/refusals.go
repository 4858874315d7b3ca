package actors

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
)

// maxUnsavedRefusals bounds the refusals that wait for the coordinator.
const maxUnsavedRefusals = 1024

// unsavedRefusal is a refusal that the history of its partition doesn't have yet.
type unsavedRefusal struct {
	routeUID, partition string
	refusal             lease.Refusal
}

// noteRefusal adds a fenced run to the history of its partition. A node that has just woken up may not
// reach the coordinator yet. Then SaveTotals tries again.
func (a *attempt) noteRefusal(cause error) {
	refusal := lease.Refusal{Epoch: a.owned.Epoch, Time: time.Now()}
	// The target of a sync may count terms of its own, which are not epochs.
	if fenced, ok := errors.AsType[*checkpoint.FencedError](cause); ok && fenced.Epoch == refusal.Epoch && fenced.Stored > refusal.Epoch {
		refusal.Stored = fenced.Stored
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := a.node.saveRefusal(ctx, unsavedRefusal{a.owned.RouteUID, a.owned.Partition, refusal}); err != nil {
		a.log.Debug("refusal not saved yet", "error", err)
	}
}

// saveRefusal writes a refusal to the coordinator. After an error, it keeps it for retryRefusals.
func (n *Node) saveRefusal(ctx context.Context, unsaved unsavedRefusal) error {
	err := n.cfg.Owners.SaveRefusal(ctx, unsaved.routeUID, unsaved.partition, unsaved.refusal)
	if err != nil {
		select {
		case n.unsavedRefusals <- unsaved:
		default:
		}
	}

	return err
}

// retryRefusals saves the refusals that wait, until one fails.
func (n *Node) retryRefusals(ctx context.Context) error {
	for {
		select {
		case unsaved := <-n.unsavedRefusals:
			if err := n.saveRefusal(ctx, unsaved); err != nil {
				return err
			}
		default:
			return nil
		}
	}
}
