package etcd

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/mqbridge/mqb/lease"
)

// stalledWrites answers reads, and lets transactions wait until their client gives up.
type stalledWrites struct {
	pb.UnimplementedKVServer
	arrived atomic.Int64
	isFull  chan struct{} // closed after maxOpenTxns transactions
}

func (s *stalledWrites) Txn(ctx context.Context, _ *pb.TxnRequest) (*pb.TxnResponse, error) {
	if s.arrived.Add(1) == maxOpenTxns {
		close(s.isFull)
	}

	<-ctx.Done()
	return nil, ctx.Err()
}

func (*stalledWrites) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{}}, nil
}

func TestBurstOfTransactionsWaitsInTheClientAndLetsReadsPass(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	server, writes := grpc.NewServer(), &stalledWrites{isFull: make(chan struct{})}
	pb.RegisterKVServer(server, writes)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	coordinator, err := Open(t.Context(), Options{Endpoints: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer coordinator.Close()

	var burst sync.WaitGroup
	defer burst.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	put := []lease.Op{lease.Put("key", nil)}
	for range 4 * maxOpenTxns {
		burst.Go(func() { _, _ = coordinator.Txn(ctx, nil, put) })
	}

	<-writes.isFull
	impatient, stop := context.WithTimeout(ctx, 50*time.Millisecond)
	defer stop()
	if _, err := coordinator.Txn(impatient, nil, put); !errors.Is(err, lease.ErrUnavailable) {
		t.Errorf("a transaction that never had its turn: %v", err)
	}

	if _, _, err := coordinator.Get(ctx, "key"); err != nil {
		t.Errorf("a read: %v", err)
	}

	if arrived := writes.arrived.Load(); arrived != maxOpenTxns {
		t.Errorf("%d transactions were sent at once, want %d", arrived, maxOpenTxns)
	}
}
