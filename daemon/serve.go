package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/internal/heap"
	"github.com/mqbridge/mqb/internal/logging"
	"github.com/mqbridge/mqb/route"
)

// runNode runs the node until soft ends. It then hands over its partitions, until the drain
// timeout or until hard ends.
func runNode(soft, hard context.Context, o options, logTo io.Writer) error {
	log := newLogger(o, logTo)
	slog.SetDefault(log)
	heap.Limit(o.Memory)

	o.Log = log
	o.Limits.Private = []string{o.config, o.Routes}
	node, err := host.Open(soft, o.Config)
	if err != nil {
		if soft.Err() != nil {
			return nil // stopped while it waited for etcd
		}

		return err
	}

	node.Run(hard)
	applying, stopApplying := context.WithCancel(soft)
	defer stopApplying()
	invalid := make(chan error, 1)
	var tasks sync.WaitGroup
	if o.Routes != "" {
		tasks.Go(func() {
			if err := applyFile(applying, node, o.Routes, log); err != nil && applying.Err() == nil {
				invalid <- err
			}
		})
	}

	select {
	case err = <-invalid:
	case <-node.Failed():
		err = node.Err()
	case <-soft.Done():
		log.Info("stopping: handing over partitions", "timeout", o.DrainTimeout)
	}

	stopApplying()
	drain, cancel := context.WithTimeout(hard, o.DrainTimeout)
	defer cancel()
	if stopErr := node.HandOver(drain); stopErr != nil {
		// Nothing is lost: other nodes take over when the lease expires.
		log.Warn("not everything was handed over", "error", stopErr)
	}

	tasks.Wait()
	err = errors.Join(err, node.Close())
	log.Info("stopped", "node", o.Name)
	return err
}

// applyFile applies the routes of --routes as soon as the coordinator answers. It logs
// refused routes and applies the others. An invalid file is an error, which stops the node.
func applyFile(ctx context.Context, node *host.Node, path string, log *slog.Logger) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return &api.Error{Message: "--routes: " + err.Error(), Code: api.CodeInvalid, Hint: "check the path"}
	}

	results, err := node.Apply(ctx, text, catalog.ApplyOptions{File: path, Overrides: route.OverridesFrom(os.Environ())})
	if err != nil {
		return err
	}

	for _, r := range results {
		if r.Err != nil {
			log.Error("route not applied", "route", r.Route, "error", r.Err)
			continue
		}

		log.Info("route applied", "route", r.Route, "outcome", r.Outcome, "generation", r.Generation, "guarantee", r.Guarantee)
	}

	return nil
}

func newLogger(o options, w io.Writer) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(o.LogLevel)) // validate has checked it
	opts := &slog.HandlerOptions{Level: level}
	var h slog.Handler = slog.NewTextHandler(w, opts)
	if o.LogFormat == "json" {
		h = slog.NewJSONHandler(w, opts)
	}

	return slog.New(logging.Sample(h, logging.Interval, nil))
}
