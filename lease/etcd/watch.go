package etcd

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mqbridge/mqb/lease"
)

// Watch returns changes. The etcd client buffers them without a limit. So this
// goroutine receives everything at once and keeps it in a bounded queue. If the queue
// overflows, a slow receiver gets ErrCompacted.
func (c *Coordinator) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	out := make(chan lease.WatchResponse)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		close(out)
		return out
	}

	c.tasks.Go(func() {
		defer close(out)
		c.runWatch(ctx, prefix, max(from, 1), out)
	})
	return out
}

func (c *Coordinator) runWatch(ctx context.Context, prefix string, from int64, out chan<- lease.WatchResponse) {
	watchCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	in := c.openWatch(watchCtx, prefix, from)
	pending := queue{maxEvents: c.options.WatchEvents, maxBytes: c.options.WatchBytes}
	for {
		var to chan<- lease.WatchResponse
		var head lease.WatchResponse
		if len(pending.responses) > 0 {
			to, head = out, pending.responses[0]
		}

		select {
		case to <- head:
			pending.pop()
			continue
		case response, ok := <-in:
			err := errConnection
			if ok {
				err = c.enqueueEvents(&pending, &response)
			}

			if err == nil {
				continue
			}

			if ctx.Err() != nil || c.ctx.Err() != nil {
				return // the watch ended because of that
			}

			cancel() // ignore what etcd still sends
			select {
			case out <- lease.WatchResponse{Err: err}:
			case <-ctx.Done():
			case <-c.ctx.Done():
			}
		case <-ctx.Done():
		case <-c.ctx.Done():
		}

		return
	}
}

// openWatch returns a channel that is closed if the watch can't begin, or if its member is given up.
// The caller must end ctx.
func (c *Coordinator) openWatch(ctx context.Context, prefix string, from int64) clientv3.WatchChan {
	closed := make(chan clientv3.WatchResponse)
	close(closed)

	m, err := c.chooseMember(ctx)
	if err != nil {
		return closed
	}

	ctx, release := m.health.bindWatch(ctx)
	context.AfterFunc(ctx, release)

	in, err := callMember(ctx, m, func(ctx context.Context, m *member) (clientv3.WatchChan, error) {
		// A member without a leader ends the watch, even if it is the only endpoint.
		return m.client.Watch(clientv3.WithRequireLeader(ctx), c.fullKey(prefix), clientv3.WithPrefix(), clientv3.WithRev(from)), nil
	})
	if err != nil {
		return closed
	}

	return in
}

var (
	errConnection = fmt.Errorf("etcd: watch: connection lost: %w", lease.ErrCompacted)
	errSlow       = fmt.Errorf("etcd: watch: receiver too slow: %w", lease.ErrCompacted)
)

// enqueueEvents puts changes into the queue, one response per revision. It returns an
// error if the watch must end. etcd never splits a revision into two responses.
func (c *Coordinator) enqueueEvents(q *queue, response *clientv3.WatchResponse) error {
	if err := response.Err(); err != nil {
		switch {
		case errors.Is(err, rpctypes.ErrCompacted):
			return fmt.Errorf("etcd: watch: %w", lease.ErrCompacted)
		case errorCode(err) == codes.Aborted:
			return errConnection
		}

		return classifyError("watch", err)
	}

	for i := 0; i < len(response.Events); {
		next := lease.WatchResponse{Revision: response.Events[i].Kv.ModRevision}
		for ; i < len(response.Events) && response.Events[i].Kv.ModRevision == next.Revision; i++ {
			event := lease.Event{KV: c.toKV(response.Events[i].Kv)}
			if response.Events[i].Type == clientv3.EventTypeDelete {
				event = lease.Event{Type: lease.EventDelete, KV: lease.KV{Key: event.KV.Key, ModRevision: next.Revision}}
			}

			next.Events = append(next.Events, event)
		}

		if !q.push(next) {
			return errSlow
		}
	}

	return nil
}

// queue contains the responses that the receiver has not taken yet. It is bounded in
// events and bytes (invariant 8).
type queue struct {
	maxEvents, maxBytes int

	responses     []lease.WatchResponse
	events, bytes int
}

// push adds a response and reports whether it fits. A single response always fits.
func (q *queue) push(r lease.WatchResponse) bool {
	q.events += len(r.Events)
	q.bytes += eventBytes(&r)
	q.responses = append(q.responses, r)
	return len(q.responses) == 1 || q.events <= q.maxEvents && q.bytes <= q.maxBytes
}

func (q *queue) pop() {
	q.events -= len(q.responses[0].Events)
	q.bytes -= eventBytes(&q.responses[0])
	q.responses[0] = lease.WatchResponse{}
	q.responses = q.responses[1:]
}

func eventBytes(r *lease.WatchResponse) (n int) {
	for i := range r.Events {
		n += len(r.Events[i].KV.Key) + len(r.Events[i].KV.Value)
	}

	return n
}

// endWithConnection makes a watch end when its connection breaks. By default the client
// silently connects again and continues from the same revision. If that store was
// restored from a backup, the revision has another meaning there, and the watch would
// miss changes.
func endWithConnection(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, cc, method, opts...)
	if err != nil || method != pb.Watch_Watch_FullMethodName {
		return stream, err
	}

	return &watchStream{stream}, nil
}

type watchStream struct{ grpc.ClientStream }

// RecvMsg turns every failure into an error after which the client does not continue.
func (s *watchStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return status.Error(codes.Aborted, "watch stream ended")
	}

	return nil
}
