package cluster

import (
	"bytes"
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// pace limits how often a status is written for one kind of change. etcd keeps every write until it
// is compacted, so a larger status waits longer.
type pace struct {
	bytesPerSecond int
	least, most    time.Duration
}

func (p pace) interval(size int) time.Duration {
	return min(max(time.Duration(size)*time.Second/time.Duration(p.bytesPerSecond), p.least), p.most)
}

var (
	// newsPace is for new owners, states and errors.
	newsPace = pace{16 << 10, 200 * time.Millisecond, 2 * time.Second}
	// progressPace is for the positions, lags and counters of partitions that work.
	progressPace = pace{3 << 10, 2 * time.Second, 10 * time.Second}
	// retryPace is for what changes while partitions fail, such as the time of the next try.
	retryPace = pace{256, 2 * time.Second, 30 * time.Second}
)

const (
	// lookInterval is how often the status is compared with the stored one, if nothing announces a change.
	lookInterval = 2 * time.Second
	// maxRetryTime is how long a retry may take before its own state is reported.
	maxRetryTime = 10 * time.Second
)

// totalsSaver is a Runner whose partitions have lease.Totals.
type totalsSaver interface {
	SaveTotals(ctx context.Context) error
}

// Pulses returns the ages of the pulses of all nodes.
func (n *Node) Pulses() *lease.PulseWatch { return n.pulses }

// reportStatus keeps the node's status in the coordinator up to date until ctx ends.
func (n *Node) reportStatus(ctx context.Context, runner Runner) {
	reporter := statusReporter{node: n, runner: runner, seed: maphash.MakeSeed(), members: newTables(n.mirrors, n.keys).nodes}
	for {
		changed := n.changed.Changed()
		_, told := n.scheduler.currentReport()
		ran, session := runner.Changed(), n.session.Changed()
		next := reporter.report(ctx)

		select {
		case <-changed:
		case <-told:
		case <-ran:
		case <-session:
		case <-time.After(next):
		case <-ctx.Done():
			return
		}

		_ = wait.Sleep(ctx, newsPace.interval(reporter.size)-time.Since(reporter.lookedAt))
		if queue, ok := runner.(startQueue); ok {
			awaitStarts(ctx, queue.Waiting, func() { reporter.keepPulse(ctx) })
		}
	}
}

// statusReporter remembers the last status that was written.
type statusReporter struct {
	node    *Node
	runner  Runner
	seed    maphash.Seed
	members table[string, lease.Node]
	// waiting has the failing partitions, as they were before their current retry.
	waiting  map[plan.Key]lease.PartitionStatus
	lookedAt time.Time

	session   uint64 // generation of the lease that the status belongs to
	digest    statusDigest
	value     encodedStatus // zero if it is unknown what the coordinator has
	size      int           // of the last value that was written
	writtenAt time.Time
	currentAt time.Time // when value was last known to be up to date
	pulsedAt  time.Time
	revision  int64  // of the stored pulse, as far as it is known
	load      []byte // as stored with loadLease
	loadLease lease.LeaseID

	compressor   statuses.Compressor
	mayHavePages bool

	hasUnsavedTotals bool
}

// report writes the status or the pulse, if one is due. It returns when to call it again.
func (r *statusReporter) report(ctx context.Context) time.Duration {
	node := r.node
	if node.session.Gate() != nil {
		return lookInterval
	}

	r.lookedAt = time.Now()
	session, id := node.session.Generation(), node.session.Lease()
	status := node.nodeStatus(r.runner)
	r.hideRetries(status.Partitions)
	digest := newStatusDigest(r.seed, status)
	digest.usesPages = statuses.IsLarge(status) && r.allReadPages()

	untilDue := r.untilDue(digest, session)
	isPulseDue := time.Since(r.pulsedAt) > lease.PulseInterval-lookInterval
	if untilDue > 0 && !isPulseDue {
		return min(untilDue, lookInterval)
	}

	if session != r.session {
		r.value = encodedStatus{}
	}

	value := newEncodedStatus(status, digest.usesPages)
	isCurrent := value.isEqual(r.value) && !r.hasUnsavedTotals
	if isCurrent {
		r.currentAt, r.digest = r.lookedAt, digest
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var err error
	switch {
	case !isCurrent && untilDue <= 0:
		if err = r.writeStatus(ctx, id, value); err == nil {
			r.session, r.digest = session, digest
		}
	case isPulseDue:
		err = r.writePulse(ctx, id, r.currentPulse())
	}

	if err != nil {
		node.cfg.Log.Debug("cannot write the status", "error", err)
	}

	return lookInterval
}

// untilDue returns how long a status with this digest must wait before it may be written.
func (r *statusReporter) untilDue(digest statusDigest, session uint64) time.Duration {
	pace := retryPace
	switch {
	case session != r.session:
		return 0 // the stored status has ended with its lease
	case digest.news != r.digest.news, digest.usesPages != r.digest.usesPages:
		pace = newsPace
	case digest.progress != r.digest.progress, r.hasUnsavedTotals:
		pace = progressPace
	}

	return pace.interval(r.size) - time.Since(r.writtenAt)
}

// writeStatus saves the totals first, so that they are as new as the status. Thousands of them may take
// too long, and must not hold up the status: the scheduler reads it. The next call continues with them.
func (r *statusReporter) writeStatus(ctx context.Context, id lease.LeaseID, value encodedStatus) error {
	if saver, ok := r.runner.(totalsSaver); ok {
		saving, cancel := context.WithTimeout(ctx, callTimeout/2)
		defer cancel()
		err := saver.SaveTotals(saving)
		if r.hasUnsavedTotals = err != nil; err != nil {
			r.node.cfg.Log.Debug("cannot save the totals", "error", err)
		}
	}

	batches := splitBySize(r.statusOps(id, value), maxStatusBytes)
	last := len(batches) - 1

	// A write that fails may have taken effect.
	r.value, r.mayHavePages = encodedStatus{}, r.mayHavePages || value.pages != nil
	for _, ops := range batches[:last] {
		if err := r.writePulse(ctx, id, r.currentPulse(), ops...); err != nil {
			return err
		}
	}

	if err := r.writePulse(ctx, id, lease.Pulse{Interval: progressPace.interval(value.size())}, batches[last]...); err != nil {
		return err
	}

	r.value, r.size, r.mayHavePages = value, value.size(), value.pages != nil
	r.writtenAt, r.currentAt = r.lookedAt, r.lookedAt
	return nil
}

// writePulse also writes the load if it has changed, so that the load costs no transaction of its own.
func (r *statusReporter) writePulse(ctx context.Context, id lease.LeaseID, pulse lease.Pulse, with ...lease.Op) error {
	put := lease.PutLeased(r.node.keys.Pulse(r.node.cfg.Name), lease.Encode(pulse), id)
	load := r.node.load.current()
	encoded := lease.Encode(load)
	if load.Capacity > 0 && (id != r.loadLease || !bytes.Equal(encoded, r.load)) {
		with = append(with, lease.PutLeased(r.node.keys.Load(r.node.cfg.Name), encoded, id))
	}

	r.load = nil // a write that fails may have taken effect
	if err := r.writeInOrder(ctx, append(with, put)); err != nil {
		return err
	}

	r.pulsedAt, r.load, r.loadLease = r.lookedAt, encoded, id
	return nil
}

// currentPulse describes the status that is stored.
func (r *statusReporter) currentPulse() lease.Pulse {
	return lease.Pulse{Behind: time.Since(r.currentAt), Interval: progressPace.interval(r.size)}
}

// writeInOrder commits ops, which must include the pulse. A write that has timed out may still arrive.
// So each compares the revision of the pulse, and can't replace a newer status.
func (r *statusReporter) writeInOrder(ctx context.Context, ops []lease.Op) error {
	coordinator, key := r.node.cfg.Coordinator, r.node.keys.Pulse(r.node.cfg.Name)
	for {
		res, err := coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(key, r.revision)}, ops)
		if err != nil {
			return err
		}

		if res.Succeeded {
			r.revision = res.Revision
			return nil
		}

		stored, _, err := coordinator.Get(ctx, key)
		if err != nil {
			return err
		}

		r.revision = 0 // the pulse ends with its lease
		if stored != nil {
			r.revision = stored.ModRevision
		}
	}
}

// hideRetries gives each partition that is being retried the state that it had before. Most retries fail
// within milliseconds, and their steps are not worth a write.
func (r *statusReporter) hideRetries(partitions []lease.PartitionStatus) {
	waiting := map[plan.Key]lease.PartitionStatus{}
	for i, partition := range partitions {
		if partition.FailingSince.IsZero() {
			continue
		}

		key := plan.Key{Route: partition.Route, Partition: partition.Partition}
		before, hasWaited := r.waiting[key]
		switch {
		case partition.RouteRevision != 0:
			waiting[key] = partition
		case hasWaited && isRetrying(partition, before):
			waiting[key], partitions[i] = before, before
		}
	}

	r.waiting = waiting
}

func isRetrying(partition, before lease.PartitionStatus) bool {
	steps := []lease.State{lease.StateAcquiring, lease.StateClaiming, lease.StateOpening, lease.StateRunning}
	return partition.State == before.State || slices.Contains(steps, partition.State) && time.Since(partition.Since) < maxRetryTime
}

// statusDigest has the hashes of the fields that belong to newsPace and to progressPace.
type statusDigest struct {
	news, progress uint64
	usesPages      bool
}

func newStatusDigest(seed maphash.Seed, status lease.NodeStatus) statusDigest {
	var news, progress maphash.Hash
	news.SetSeed(seed)
	progress.SetSeed(seed)
	addNews := func(texts ...string) {
		for _, text := range texts {
			maphash.WriteComparable(&news, text)
		}
	}

	for _, list := range [][]lease.PartitionStatus{status.Partitions, status.Unplaced} {
		for _, partition := range list {
			addNews(partition.Route, partition.Partition, string(partition.State), wording.Gist(partition.Error))
			addNews(string(partition.Cause.Kind), string(partition.Cause.Side), partition.Waits)
			maphash.WriteComparable(&news, partition.RouteRevision)
			if partition.FailingSince.IsZero() {
				maphash.WriteComparable(&news, partition.Epoch)
				hashProgress(&progress, partition)
			}
		}

		addNews("")
	}

	for _, partition := range status.Idle {
		hashProgress(&progress, partition)
	}

	addNews(slices.Sorted(maps.Keys(status.Settling))...)
	for _, failed := range status.Routes {
		addNews(failed.Route, wording.Gist(failed.Error))
	}

	for _, listing := range status.Listings {
		listing.Error = wording.Gist(listing.Error)
		maphash.WriteComparable(&news, listing)
	}

	return statusDigest{news: news.Sum64(), progress: progress.Sum64()}
}

func hashProgress(hash *maphash.Hash, partition lease.PartitionStatus) {
	maphash.WriteComparable(hash, partition.Position)
	maphash.WriteComparable(hash, partition.Lag)
	maphash.WriteComparable(hash, partition.Counters)
	for _, leg := range partition.Legs {
		maphash.WriteComparable(hash, leg)
	}
}
