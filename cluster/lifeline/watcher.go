package lifeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

const (
	// watchedNodes is how many nodes each node watches. So the connections grow with the nodes, not with
	// their square.
	watchedNodes = 3
	// After a lifeline broke, the address is tried every checkInterval for checkPeriod. The kernel closes
	// the sockets of a dead process one by one, so its port may still accept the first connection.
	checkInterval, checkPeriod = 10 * time.Millisecond, time.Second
	// A node that can't be reached, or has no lifelines, is tried less and less often.
	minRetry, maxRetry = 100 * time.Millisecond, time.Minute
	revokeTimeout      = 2 * time.Second
)

// Watcher holds lifelines to other nodes.
type Watcher struct {
	// Node is the name of this node.
	Node        string
	Coordinator lease.Coordinator
	Keys        lease.Keys
	// Peer sends a GET request to another node.
	Peer func(ctx context.Context, address, path string) (*http.Response, error)
	Log  *slog.Logger
}

// process is a node under one lease.
type process struct {
	name, instance, address string
	lease                   lease.LeaseID
}

// Run watches other nodes until ctx ends.
func (w Watcher) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()

	nodes := lease.NewMirror(w.Coordinator, w.Keys.Nodes(), w.Log)
	tasks.Go(func() { _ = nodes.Run(ctx) })
	watched := map[process]context.CancelFunc{}
	for {
		changed := nodes.Changed()
		wanted := w.choose(nodes.Snapshot())
		for other, stop := range watched {
			if !slices.Contains(wanted, other) {
				stop()
				delete(watched, other)
			}
		}

		for _, other := range wanted {
			if watched[other] == nil {
				watching, stop := context.WithCancel(ctx)
				watched[other] = stop
				tasks.Go(func() { w.watch(watching, other) })
			}
		}

		if wait.For(ctx, changed) != nil {
			return
		}
	}
}

// choose returns the nodes after this one, in a ring of their keys. It leaves out nodes that share an
// address, because any of them may answer there.
func (w Watcher) choose(nodes lease.Snapshot) []process {
	var ring []process
	advertised := map[string]int{}
	for kv := range nodes.All(w.Keys.Nodes()) {
		if node, err := lease.Decode[lease.Node](kv.Value); err == nil {
			ring = append(ring, process{name: node.Name, instance: node.Instance, address: node.Address, lease: kv.Lease})
			advertised[node.Address]++
		}
	}

	self := slices.IndexFunc(ring, func(p process) bool { return p.name == w.Node })
	if self < 0 {
		return nil
	}

	others := slices.DeleteFunc(slices.Concat(ring[self+1:], ring[:self]), func(p process) bool { return advertised[p.address] > 1 })
	return others[:min(len(others), watchedNodes)]
}

// watch ends the lease of a process when it is gone.
func (w Watcher) watch(ctx context.Context, other process) {
	proof, isGone := w.waitUntilGone(ctx, other)
	if !isGone {
		return
	}

	w.Log.Info("a node's process is gone, ending its lease", "node", other.name, "address", other.address, "proof", proof)
	// If the process led the coordinator, this waits for an election.
	for range wait.Poll(ctx, minRetry) {
		try, cancel := context.WithTimeout(ctx, revokeTimeout)
		err := w.Coordinator.Revoke(try, other.lease)
		cancel()
		if err == nil {
			return
		}
	}
}

// waitUntilGone returns the proof that a process is gone, or false if ctx ends first.
func (w Watcher) waitUntilGone(ctx context.Context, other process) (proof string, isGone bool) {
	retry := backoff.NewExponentialBackOff()
	retry.InitialInterval, retry.MaxInterval = minRetry, maxRetry
	retry.Reset()

	var checkUntil time.Time
	for pause := time.Duration(0); wait.Sleep(ctx, pause) == nil; {
		began := time.Now()
		isSuspect := began.Before(checkUntil)
		err := w.hold(ctx, other)
		pause = checkInterval
		switch {
		case err == nil:
			retry.Reset()
			// Nobody notices a process that dies between two lifelines. So pause only if the last one ended quickly.
			checkUntil, pause = time.Time{}, max(0, minRetry-time.Since(began))
		case errors.Is(err, errBroken):
			retry.Reset()
			checkUntil = time.Now().Add(checkPeriod)
		case !isSuspect:
			w.Log.Debug("no lifeline to a node, so a take-over would wait for its lease", "node", other.name, "error", err)
			pause = retry.NextBackOff()
		case errors.Is(err, syscall.ECONNREFUSED):
			return "its port refuses connections", true
		case errors.Is(err, errOtherInstance):
			return err.Error(), true
		}
	}

	return "", false
}

var (
	errBroken        = errors.New("the other end closed the lifeline")
	errOtherInstance = errors.New("another process answers at its address")
)

// hold opens a lifeline and waits for its end. It returns nil if that end says nothing about the process,
// such as a complete response or a reset by a firewall.
func (w Watcher) hold(ctx context.Context, other process) error {
	response, err := w.Peer(ctx, other.address, Path)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	switch instance := response.Header.Get(InstanceHeader); {
	case response.StatusCode != http.StatusOK || instance == "":
		return fmt.Errorf("GET %s: %s", Path, response.Status)
	case instance != other.instance:
		return errOtherInstance
	}

	w.Log.Debug("lifeline open", "node", other.name)
	if _, err = io.Copy(io.Discard, response.Body); errors.Is(err, io.ErrUnexpectedEOF) {
		return errBroken
	}

	return nil
}
