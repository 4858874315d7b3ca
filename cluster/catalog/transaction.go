package catalog

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/lease"
)

// transaction is a set of writes with their conditions.
type transaction struct {
	compares []lease.Compare
	ops      []lease.Op
}

func (t transaction) and(other transaction) transaction {
	return transaction{slices.Concat(t.compares, other.compares), slices.Concat(t.ops, other.ops)}
}

func (c *Catalog) commit(ctx context.Context, txn transaction) (ok bool, err error) {
	// A node applies its --routes while it is still checking the cluster.
	if err := c.cfg.Keys.CheckFormat(ctx, c.cfg.Coordinator); err != nil {
		return false, err
	}

	res, err := c.cfg.Coordinator.Txn(ctx, txn.compares, txn.ops)
	return res.Succeeded, err
}
