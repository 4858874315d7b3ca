//go:build servers

package redisstreams_test

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func (k keySpace) fence() string { return "mqb:fence:" + k.prefix + "/orders" }

func (k keySpace) purge(uid string) {
	k.Helper()
	if err := k.sink("${payload:id}", "").(connectors.LeftoverLister).Leftovers()[0].Remove(k.Context(), connectors.EndedRoute{UID: uid}); err != nil {
		k.Fatal(err)
	}
}

// takeOver starts a run that sets key 1 and deletes key 2.
func (k keySpace) takeOver(uid, series string, epoch uint64) {
	k.Helper()
	p, b := runs.NewPartition(k.T), message.NewBatch()
	p.Claim.RouteUID, p.Claim.Series, p.Claim.Epoch = uid, series, epoch

	addChange(b, message.OpUpdate, 1, newValue)
	addChange(b, message.OpDelete, 2, `{"id":2}`)

	if err := p.Writer(k.sink("${payload:id}", "")).Write(k.Context(), b, 0, 2); err != nil {
		k.Fatal(err)
	}
}

const newValue = `{"id":1,"text":"new"}`

func oldValues() *message.Batch {
	return runs.Batch(`{"id":1,"text":"stale"}`, `{"id":2,"text":"stale"}`)
}

func hasOldValues(request []byte) bool { return bytes.Contains(request, []byte("stale")) }

// The owner has passed its gate, and its request arrives after all that follows.
func TestAFrozenOwnerCannotPutAnOldValueBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile func(keySpace)
		// losesLease is set if no epoch can tell. Otherwise the owner never learns that it is out.
		losesLease bool
	}{
		"take-over":     {func(k keySpace) { k.takeOver("uid", "1", 11) }, false},
		"reset":         {func(k keySpace) { k.takeOver("uid", "2", 11) }, false},
		"created again": {func(k keySpace) { k.takeOver("next", "1", 1) }, false},
		"purged and created again": {func(k keySpace) {
			k.purge("uid")
			k.takeOver("next", "1", 1)
		}, false},
		"purged too late": {func(k keySpace) {
			k.takeOver("next", "1", 1)
			k.purge("uid")
		}, false},
		"fence evicted": {func(k keySpace) {
			k.takeOver("uid", "1", 11)
			k.server.Must(k.T, "DEL", k.fence())
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			keys := newKeySpace(t, harness.Redis(t))
			proxy, p := harness.NewProxy(t, keys.server.Addr), runs.NewPartition(t)

			var isOut atomic.Bool
			p.Claim.Epoch, p.Claim.Gate = 10, func() error {
				if isOut.Load() {
					return connectors.ErrGateClosed
				}

				return nil
			}

			writer := p.Writer(runs.Sink(t, keys.output("redis://"+proxy.Addr, "${payload:id}", "")))
			caught, release := proxy.Hold(hasOldValues)
			result := make(chan error, 1)

			go func() { result <- writer.Write(t.Context(), oldValues(), 0, 2) }()

			<-caught
			c.meanwhile(keys)
			isOut.Store(c.losesLease)
			release()

			for _, err := range []error{<-result, writer.Write(t.Context(), oldValues(), 0, 2)} {
				if errors.Is(err, checkpoint.ErrFenced) == c.losesLease && !errors.Is(err, connectors.ErrGateClosed) {
					t.Errorf("got %v", err)
				}
			}

			keys.want("1", newValue)
		})
	}
}

func TestAnOwnerThatStartsLateIsFenced(t *testing.T) {
	t.Parallel()
	keys, p := newKeySpace(t, harness.Redis(t)), runs.NewPartition(t)
	keys.takeOver("uid", "1", 11)

	prepared, err := keys.sink("${payload:id}", "").Prepare(t.Context(), p.Claim.Partition)
	if err != nil {
		t.Fatal(err)
	}

	p.Claim.Epoch = 9
	if _, err := prepared.Open(t.Context(), p.Claim); !errors.Is(err, checkpoint.ErrFenced) {
		t.Errorf("got %v", err)
	}

	p.Claim.Partition.ID = "other" // it has epochs of its own
	p.Writer(keys.sink("${payload:id}", ""))
}

func TestARequestThatWasGivenUpChangesNothingLater(t *testing.T) {
	t.Parallel()
	keys := newKeySpace(t, harness.StartRedis(t))
	proxy, p := harness.NewProxy(t, keys.server.Addr), runs.NewPartition(t)
	writer := p.Writer(runs.Sink(t, keys.output("redis://"+proxy.Addr+"?write_timeout=1s", "${payload:id}", "")))

	caught, release := proxy.Hold(hasOldValues)
	ctx, giveUp := context.WithCancel(t.Context())

	go func() {
		<-caught
		giveUp()
	}()

	if err := writer.Write(ctx, oldValues(), 0, 2); err == nil {
		t.Fatal("the request has passed")
	}

	harness.Eventually(t, time.Minute, func() error { return writer.Write(t.Context(), runs.Batch(newValue), 0, 1) })
	keys.server.Must(t, "CONFIG", "RESETSTAT")
	release()
	keys.server.Await(t, "cmdstat_eval:", "INFO", "commandstats")
	keys.want("1", newValue)
}

func TestAnOwnerOutlivesAFlushAndPurgeRemovesItsFence(t *testing.T) {
	t.Parallel()
	keys, p := newKeySpace(t, harness.StartRedis(t)), runs.NewPartition(t)
	writer := p.Writer(keys.sink("${payload:id}", ""))
	keys.server.Must(t, "FLUSHALL")

	if err := writer.Write(t.Context(), runs.Batch(newValue), 0, 1); err != nil || !strings.Contains(p.Log.String(), "the fence is gone") {
		t.Errorf("got %v, and the log %s", err, p.Log.String())
	}

	keys.purge("uid")
	keys.want("1", newValue)

	if count, _ := keys.server.Must(t, "DBSIZE").AsInt64(); count != 1 {
		t.Errorf("%d keys are left", count)
	}
}

func TestAReplicaWithoutTheFenceDoesNotAdviseAReset(t *testing.T) {
	t.Parallel()
	keys, p := newKeySpace(t, harness.StartRedis(t)), runs.NewPartition(t)
	writer := p.Writer(keys.sink("${payload:id}", ""))
	keys.server.Must(t, "FLUSHALL")
	keys.server.Must(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(harness.FreePort(t)))

	runs.WantRetry(t, writer.Write(t.Context(), runs.Batch(newValue), 0, 1))
	if log := p.Log.String(); strings.Contains(log, "reset") {
		t.Errorf("the log has %s", log)
	}
}
