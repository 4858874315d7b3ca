//go:build servers

package mongodb_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// The output's address leads now to a deposed primary, and now to its successor.
func TestWhatATransactionSawOnADeposedPrimaryDecidesNothing(t *testing.T) {
	t.Parallel()
	trio := harness.StartMongoTrio(t)
	trio.Initiate(t)
	onDeposed := trio.Database("db").Collection("c", options.Collection().SetWriteConcern(writeconcern.W1()))
	deposed := trio.Depose(t)

	// This document will be rolled back.
	_, err := onDeposed.InsertOne(t.Context(), bson.M{"_id": "a"})
	must(t, err)

	front, db, claim := harness.NewProxy(t, trio.Primary()), trio.Database("db"), newClaim(connectors.LegOut)
	sink := newSink(t, trio.URLAt(front.Addr, ""), db, "format: raw, id_field: k")
	writer := openWriter(t, sink, claim).(connectors.TxWriter)
	record := storedRecord(t, sink, claim.Key)
	record.Version++

	moveFront := func(addr string) {
		front.Retarget(addr)
		front.Sever()
	}
	commit := func(ctx context.Context, payload string) error {
		txn := writer.Begin()
		defer txn.Discard()

		return errors.Join(txn.Add(batchOf(payload), 0, 1), txn.Commit(ctx, connectors.Swap{Key: claim.Key, Expected: record.Version - 1, Record: record}))
	}

	// The deposed primary lacks the record, and can't confirm that.
	moveFront(deposed)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if err := commit(ctx, `{"k":"b"}`); err == nil || errors.Is(err, checkpoint.ErrRegressed) {
		t.Errorf("got %v, want an error that is retried", err)
	}

	// It says that the document exists. The transaction is repeated on the successor.
	aborting, release := front.Hold(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("abortTransaction")) })
	committed := make(chan error)
	go func() { committed <- commit(t.Context(), `{"k":"a"}`) }()

	<-aborting
	moveFront(trio.Primary())
	release()
	must(t, <-committed)

	if got, want := find(t, db.Collection("c"), bson.D{}), []string{`{"_id":"a","k":"a"}`}; !slices.Equal(got, want) {
		t.Errorf("the collection has %s, want %s", got, want)
	}
}

func TestASnapshotCanLeaveOutWritesThatOnlyThePrimaryHas(t *testing.T) {
	t.Parallel()
	trio := harness.StartMongoTrio(t)
	trio.Initiate(t)
	db := trio.Database("db")
	_, err := db.Collection("c", options.Collection().SetWriteConcern(writeconcern.Majority())).InsertOne(t.Context(), bson.M{"_id": "b"})
	must(t, err)

	onDeposed := db.Collection("c", options.Collection().SetWriteConcern(writeconcern.W1()))
	deposed := trio.Depose(t)
	_, err = onDeposed.InsertOne(t.Context(), bson.M{"_id": "a"})
	must(t, err)

	for parameter, first := range map[string]string{"": `"a"`, "&readConcernLevel=majority": `"b"`} {
		source := newSource(t, trio.URLAt(deposed, "")+parameter, db, "consume: snapshot")
		if got, _ := readAll(t, openReader(t, source, message.Position{}), 1); !strings.Contains(got[0], first) {
			t.Errorf("with %q: got %s, want %s first", parameter, got, first)
		}
	}
}
