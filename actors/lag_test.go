package actors

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

// grow adds rows to a route's input.
func (b *bench) grow(name string, rows int) {
	b.t.Helper()
	f, err := os.OpenFile(filepath.Join(b.dir, name+".csv"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		b.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(strings.Repeat("7\n", rows)); err != nil {
		b.t.Fatal(err)
	}
}

// The lag of a stopped partition once stayed at the last value of its reader.
func TestLagGrowsWhileAPartitionIsQuarantined(t *testing.T) {
	b := setup(t, Timing{Quarantine: time.Hour})
	b.setFault(func(context.Context, *message.Batch) error {
		return connectors.Permanent(errors.New("no such table"), "")
	})
	b.route("r", 100, "")
	b.state("r", lease.StateQuarantined)
	before := b.await("r", "measured", func(status lease.PartitionStatus) bool { return status.Lag > 0 }).Lag
	b.grow("r", 500)
	b.await("r", "further behind", func(status lease.PartitionStatus) bool { return status.Lag == before+1000 })
}

func TestLagGrowsWhileNobodyRunsThePartition(t *testing.T) {
	b := setup(t, Timing{})
	b.route("r", 100, "")
	b.state("r", lease.StateDone)
	r, p := b.routes["r"], b.want[0].Partition
	b.node.SetDesired(nil, nil)
	b.empty()
	b.node.SetIdle([]Idle{{Route: r, Partition: p, State: lease.StatePaused}})
	idle := func(what string, ok func(lease.PartitionStatus) bool) {
		t.Helper()
		deadline, tick := time.After(time.Minute), time.NewTicker(10*time.Millisecond)
		defer tick.Stop()
		for {
			list := b.node.Idle()
			if len(list) == 1 && ok(list[0]) {
				return
			}

			select {
			case <-tick.C: // lag is measured periodically, with no signal
			case <-deadline:
				t.Fatalf("not %s: %+v", what, list)
			}
		}
	}
	idle("at its end", func(status lease.PartitionStatus) bool { return status.Position == "100" && status.Lag == 0 })
	b.grow("r", 500)
	idle("behind", func(status lease.PartitionStatus) bool {
		return status.Lag == 1000 && status.State == lease.StatePaused
	})
}
