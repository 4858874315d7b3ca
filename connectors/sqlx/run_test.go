//go:build servers

package sqlx_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// run is one claimed run of partition p of route r.
type run struct {
	dropped *connectors.DroppedFields
	sink    connectors.Sink
	store   checkpoint.Store
	writer  connectors.TxWriter
	claim   connectors.Claim
	held    checkpoint.Record
	gate    func() error
}

const recordKey = "c/uid/1/p/out"

func openRun(ctx context.Context, sink connectors.Sink, epoch uint64) (*run, error) {
	return openClaim(ctx, sink, connectors.Claim{Epoch: epoch})
}

func openRunLogged(ctx context.Context, sink connectors.Sink, epoch uint64, log *slog.Logger) (*run, error) {
	return openClaim(ctx, sink, connectors.Claim{Epoch: epoch, Log: log})
}

// openClaim opens a run with a claim that has defaults for most fields.
func openClaim(ctx context.Context, sink connectors.Sink, claim connectors.Claim) (*run, error) {
	prepared, err := sink.Prepare(ctx, connectors.Partition{ID: "p"})
	if err != nil {
		return nil, err
	}

	r := &run{sink: sink, gate: func() error { return nil }, dropped: new(connectors.DroppedFields)}
	claim.Route, claim.RouteUID, claim.Key, claim.Partition = "r", "uid", cmp.Or(claim.Key, recordKey), connectors.Partition{ID: "p"}
	claim.Spec, claim.Gate, claim.Dropped, claim.Log = &route.Spec{Name: "r"}, func() error { return r.gate() }, r.dropped, cmp.Or(claim.Log, slog.New(slog.DiscardHandler))
	if r.store, err = sink.(connectors.TxSink).Store(ctx); err == nil {
		var claimed checkpoint.Claimed
		claimed, err = checkpoint.Claim(ctx, r.store, checkpoint.ClaimRequest{
			Key: claim.Key, ClusterUID: "c", RouteUID: "uid", Series: "s", Generation: 1,
			Epoch: claim.Epoch, Run: fmt.Sprint("run-", claim.Epoch), Session: prepared.Session(),
		})
		r.held, claim.Record = claimed.Record, claimed.Record
	}

	if err != nil {
		_ = prepared.Close()
		return nil, err
	}

	r.claim = claim
	w, err := prepared.Open(ctx, claim)
	if err != nil {
		_ = prepared.Close()
		return nil, err
	}

	r.writer = w.(connectors.TxWriter)
	return r, nil
}

// start opens a run that ends with the test.
func start(t testing.TB, cfg sqlx.Config, epoch uint64) *run {
	t.Helper()
	return startClaim(t, cfg, connectors.Claim{Epoch: epoch})
}

func startClaim(t testing.TB, cfg sqlx.Config, claim connectors.Claim) *run {
	t.Helper()
	sink := newSink(t, cfg)
	r, err := openClaim(context.Background(), sink, claim)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = r.writer.Close()
		_ = sink.Close()
	})
	return r
}

// commit writes the payloads as one transaction; the record's position counts
// the rows. It discards the transaction.
func (r *run) commit(ctx context.Context, batch *message.Batch) error {
	txn := r.writer.Begin()
	defer txn.Discard()
	if err := txn.Add(batch, 0, batch.Len()); err != nil {
		return err
	}

	return r.commitTxn(ctx, txn)
}

func (r *run) commitTxn(ctx context.Context, txn connectors.Txn) error {
	next := r.held
	next.Version++
	n, _ := next.Position.Number()
	next.Position = message.Position{Sort: message.SortKey(n + int64(txn.Rows()))}
	err := txn.Commit(ctx, connectors.Swap{Key: r.claim.Key, Expected: r.held.Version, Record: next})
	if err == nil {
		r.held = next
	}

	return err
}

func batchOf(n int, payload func(i int) string) *message.Batch {
	batch := message.NewBatch()
	for i := range n {
		batch.Append([]byte(payload(i)), int64(i), int64(i+1))
	}

	return batch
}
