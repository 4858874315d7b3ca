package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// runNode runs the node until soft ends. It then hands over its partitions, until the drain
// timeout or until hard ends.
func runNode(soft, hard context.Context, o options, logTo io.Writer) error {
	log := newLogger(o, logTo)
	slog.SetDefault(log)
	resources.LimitHeap(o.Memory)
	resources.AllowGarbage(o.SpareMemory)

	o.Log, o.MayProfile = log, !servesProfiles()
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
		file := &routesFile{path: o.Routes, dataDir: o.DataDir, node: o.Name, catalog: node.Catalog(), log: log, report: node.ReportRoutesFile}
		tasks.Go(func() {
			if err := file.run(applying); err != nil && applying.Err() == nil {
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

// servesProfiles reports whether the program has imported net/http/pprof, which needs the CPU profiler.
func servesProfiles() bool {
	const path = "/debug/pprof/profile"
	_, pattern := http.DefaultServeMux.Handler(&http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}})
	return strings.HasSuffix(pattern, path)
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
