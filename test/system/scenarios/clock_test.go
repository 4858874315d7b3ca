//go:build servers

package scenarios

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// A slow clock keeps the gate open for too long. The margin is a fifth of the TTL,
// which is far more than any clock loses. Even with a clock that loses 18 %, the gate
// closes before the lease ends.
func TestGateClosesBeforeTheLeaseEndsOnASlowClock(t *testing.T) {
	for _, rate := range []float64{0.82, 1, 1.18} {
		synctest.Test(t, func(t *testing.T) {
			store := memory.NewStore(memory.Options{})
			defer store.Close()
			client, witness := store.Client(), store.Client()
			begun := time.Now()
			session, err := lease.NewSession(client, lease.SessionOptions{
				Now: func() time.Duration { return time.Duration(float64(time.Since(begun)) * rate) },
				Log: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- session.Run(ctx) }()
			time.Sleep(time.Minute) // of the bubble's clock
			if err := session.Gate(); err != nil {
				t.Fatalf("rate %v: the gate is closed though the lease is kept: %v", rate, err)
			}

			client.SetAvailable(false)
			for session.Gate() == nil {
				time.Sleep(time.Millisecond)
			}

			if err := session.Gate(); !errors.Is(err, lease.ErrGateClosed) {
				t.Fatal(err)
			}

			if _, err := witness.KeepAlive(t.Context(), session.Lease()); err != nil {
				t.Errorf("rate %v: the lease ended before the gate closed: %v", rate, err)
			}

			cancel()
			<-ended
		})
	}
}

// wallClock has the methods of time.Time whose results depend on the wall clock only.
var wallClock = map[string]bool{"Unix": true, "UnixMilli": true, "UnixMicro": true, "UnixNano": true, "UTC": true}

// told has the files that use the wall clock only for display, or as data.
var told = map[string]string{
	"actors/pipeline/letter_meta.go": "when a record became a dead letter, for people",
	"actors/pipeline/parts.go":       "a counter of the time that commits took",
	"actors/internal/replay":         "the ids of replayed letters, which also rise if the clock goes back",
	"checkpoint/kafka/log.go":        "the timestamp of a message, as data by which it is recognized",
	"checkpoint/kafka/write.go":      "the timestamp of a record batch, as data",
	"checkpoint/once/journal.go":     "when an effect was started, for people",
	"cluster/api":                    "answers to people",
	"cluster/catalog/orders.go":      "when an order was given, for people",
	"cluster/catalog/parse_time.go":  "the time at which an operator wants a route to start, as data",
	"cluster/catalog/versions.go":    "when a route was changed, for people",
	"cluster/schedules.go":           "when a run is due; a wrong clock can't repeat one",
	"lease/runs.go":                  "when a scheduled run ended, for people",
	"middleware/delay.go":            "the age of a message, as data",
	"middleware/internal/textparse":  "the times in logs, as data",
	"cluster/events":                 "when something happened, for people",
	"lease/owners.go":                "a partition's history, for people",
	"lease/refusals.go":              "when a write was refused, for people",
	"cluster/internal/console":       "pages for people",
	"lease/raft/mux.go":              "a deadline that has passed, whatever the clock says",
	"lease/since.go":                 "the time at which a route starts, as data",
	"middleware/internal/aggregate":  "the time of messages that have none",
	"middleware/internal/debezium":   "the times of events and of columns, as data",
	"middleware/internal/edit":       "the dates in records, as data",
	"middleware/internal/otlp":       "the times of spans, as data",
	"middleware/internal/registry":   "how long to avoid a registry server that has failed",
	"actors/pipeline/poll.go":        "when in each half second idle inputs are polled",
	"lease/leasetest":                "a suite",
	"checkpoint/storetest":           "a suite",
}

// No decision about leases, owners or records depends on the wall clock (invariant 7).
// These packages only compare times with a monotonic clock reading, so a jump of the
// wall clock has no effect.
func TestWallClockThatJumpsDecidesNothing(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	for _, dir := range []string{"lease", "checkpoint", "actors", "cluster", "message", "middleware", "internal/flow/outage"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}

			name, err := filepath.Rel(root, path)
			if err != nil {
				return err
			}

			for place := range told {
				if name == place || strings.HasPrefix(name, place+"/") {
					return nil
				}
			}

			files := token.NewFileSet()
			file, err := parser.ParseFile(files, path, nil, 0)
			if err != nil {
				return err
			}

			ast.Inspect(file, func(node ast.Node) bool {
				call, ok := node.(*ast.CallExpr)
				if !ok {
					return true
				}

				if selectorExpr, ok := call.Fun.(*ast.SelectorExpr); ok && wallClock[selectorExpr.Sel.Name] {
					t.Errorf("%s: %s reads the wall clock", files.Position(call.Pos()), selectorExpr.Sel.Name)
				}

				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
