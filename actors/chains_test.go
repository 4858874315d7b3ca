package actors

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// costlyType is a step that computes for a millisecond, and counts its workers.
func costlyType(name string, declared route.MiddlewareCapabilities, opened *atomic.Int32) connectors.MiddlewareType {
	declared.Shape, declared.ReplaySame = route.ShapeMap, true
	compute := func(context.Context, *message.Batch) error {
		for began := time.Now(); time.Since(began) < time.Millisecond; {
		}

		return nil
	}

	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{Name: name, NewConfig: func() any { return &faultConfig{} }, Input: true, Output: true,
			Capabilities: func(any) route.MiddlewareCapabilities { return declared }},
		New: func(any, connectors.Site) (connectors.Stage, error) {
			return connectors.StageFunc(func() connectors.Middleware {
				opened.Add(1)
				return &faultyStep{compute}
			}), nil
		},
	}
}

func TestOnlyPureStepsWithoutAWrittenNumberGetMoreWorkers(t *testing.T) {
	for _, c := range []struct {
		keys, inputSteps, outputSteps string
		want                          int32
	}{
		{"", "pure", "", 2},
		{"", "", "pure", 2},
		{"concurrency:", "pure", "", 2},
		{"concurrency: 1", "pure", "", 1},
		{"concurrency: 3", "pure", "", 3},
		{"", "one_worker", "", 1},
		{"", "pure", "effects", 1},
		{"", "contradicts", "", 1},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			b, opened := setup(t, Timing{}), new(atomic.Int32)
			*b.reg = *connectors.NewRegistry([]connectors.Type{file.Type(), null.Type()}, []connectors.MiddlewareType{
				costlyType("pure", route.MiddlewareCapabilities{Pure: true}, opened),
				costlyType("one_worker", route.MiddlewareCapabilities{Pure: true, Workers: 1}, opened),
				costlyType("contradicts", route.MiddlewareCapabilities{Pure: true, CallsOut: true}, opened),
				costlyType("effects", route.MiddlewareCapabilities{}, new(atomic.Int32)),
			})
			b.node.runtimes.Turns = sparecpu.NewTurns(func() int { return 2 })

			in := filepath.Join(b.dir, "in.txt")
			if err := os.WriteFile(in, []byte(strings.Repeat("line\n", 100)), 0o600); err != nil {
				t.Fatal(err)
			}

			list := func(name string) string { return strings.Replace("[{"+name+": {}}]", "{: {}}", "", 1) }
			written, err := route.DecodeRoute("r", fmt.Sprintf("input: {file: {path: %q, format: raw}, steps: %s}\noutput: {\"null\": {}, steps: %s}\nbatch_size: 1\n%s",
				in, list(c.inputSteps), list(c.outputSteps), c.keys), b.reg)
			if err != nil {
				t.Fatal(err)
			}

			b.put("r", lease.Route{UID: "uid-r", Series: "s1", Generation: 1, Spec: written.Normalized()})
			if status := b.state("r", lease.StateDone); status.Counters.Written != 100 || opened.Load() != c.want {
				t.Errorf("%d workers, want %d; %+v", opened.Load(), c.want, status.Counters)
			}
		})
	}
}
