package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/connectors"
)

// Regression: mqbctl retried for half a minute without a message. It now warns once, even
// if logging is off.
//
//tier:all
func TestAWaitForASystemOutOfReachIsNotSilent(t *testing.T) {
	t.Parallel()
	var told strings.Builder
	l := &run.LocalRun{App: &cli.App{Err: &told}}
	l.Log, l.Level, _ = l.NewLogger("off")
	_, err := run.RetryUnreachable(t.Context(), l, "r", "output", time.Minute, func(context.Context) (struct{}, error) {
		if told.Len() > 0 {
			return struct{}{}, nil
		}

		return struct{}{}, connectors.Connection(errors.New("connection refused"))
	})
	if want := "warning: route r: output: not reachable, retrying for 1m0s: connection refused\n"; err != nil || told.String() != want {
		t.Errorf("%q, %v", told.String(), err)
	}
}

// Regression: the message was only "terminated signal received".
func TestAnInterruptNamesTheSystemOutOfReach(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancelCause(t.Context())
	l := &run.LocalRun{App: &cli.App{Err: io.Discard}}
	l.Log, l.Level, _ = l.NewLogger("off")
	_, err := run.RetryUnreachable(ctx, l, "r", "output", time.Minute, func(context.Context) (struct{}, error) {
		interrupt(errors.New("terminated signal received"))
		return struct{}{}, connectors.Connection(errors.New("connection refused"))
	})
	if err == nil || !strings.Contains(err.Error(), "connection refused") {
		t.Error(err)
	}
}
