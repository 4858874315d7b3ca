package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// noteRevision records a revision that a caller is about to see.
func (c *Coordinator) noteRevision(revision int64) {
	c.revisions.Note(revision)
	for seen := c.seen.Load(); revision > seen && !c.seen.CompareAndSwap(seen, revision); {
		seen = c.seen.Load()
	}
}

// readCurrent returns a read that is never older than what this client has seen before, unless etcd was restored.
//
// After a pause, some releases of etcd answer a linearizable read from the past (etcd-io/etcd#20418). A checkpoint
// would then seem to have gone back. So such a read is repeated through etcd's log, which tells the two cases apart.
func (c *Coordinator) readCurrent(key string, options ...clientv3.OpOption) call[*clientv3.GetResponse] {
	seen := c.seen.Load()
	return func(ctx context.Context, m *member) (*clientv3.GetResponse, error) {
		response, err := read(key, options...)(ctx, m)
		if err != nil {
			return nil, err
		}

		if response.Header.Revision < seen {
			// Without a condition, the delete never runs. But a transaction that could write goes through the log.
			logged, err := m.client.Txn(ctx).Then(clientv3.OpGet(key, options...)).Else(clientv3.OpDelete(key)).Commit()
			if err != nil {
				return nil, err
			}

			response = (*clientv3.GetResponse)(logged.Responses[0].GetResponseRange())
			response.Header = logged.Header
			c.seen.CompareAndSwap(seen, response.Header.Revision) // it is lower after a restore
			if current := response.Header.Revision; current < seen {
				c.revisions.Rewind(current)
			}
		}

		c.noteRevision(response.Header.Revision)
		return response, nil
	}
}

// renew returns a keepalive. A deposed leader doesn't know the leases that its successor has granted. So a
// lease counts as gone only if the member says so again after it has caught up.
func renew(id clientv3.LeaseID) call[*clientv3.LeaseKeepAliveResponse] {
	return func(ctx context.Context, m *member) (*clientv3.LeaseKeepAliveResponse, error) {
		response, err := m.client.KeepAliveOnce(ctx, id)
		if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return response, err
		}

		if _, err := probe(ctx, m); !isAnswer(err) {
			return nil, err
		}

		return m.client.KeepAliveOnce(ctx, id)
	}
}
