package simulation

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
)

// ledger checks every record and every epoch when it is written, and compares it with
// earlier writes.
type ledger struct {
	w    *world
	keys lease.Keys

	mu       sync.Mutex
	records  map[string]checkpoint.Record // by checkpoint key: the last record
	durable  map[string]int64             // by checkpoint key: the highest position of any series
	runs     map[string]map[uint64]string // by checkpoint key: the run of each epoch
	counters map[string]uint64            // by key of the coordinator
	owned    map[string]map[uint64]string // by owner key: the instance of each epoch
	restored bool                         // the counters went back, so epochs may repeat
	term     int64                        // highest term of a scheduler
}

func newLedger(world *world) *ledger {
	return &ledger{w: world, keys: world.keys, records: map[string]checkpoint.Record{}, runs: map[string]map[uint64]string{},
		durable: map[string]int64{}, counters: map[string]uint64{}, owned: map[string]map[uint64]string{}}
}

// readRecord returns the record with this key.
func (l *ledger) readRecord(key string) checkpoint.Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[key]
}

// runTxn runs a transaction of the coordinator and checks its writes.
func (l *ledger) runTxn(ops []lease.Op, run func() (lease.Result, error)) (lease.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.readOwners(ops)
	res, err := run()
	if err != nil || !res.Succeeded {
		return res, err
	}

	for _, op := range ops {
		if op.Kind != lease.OpPut {
			continue
		}

		switch {
		case strings.HasPrefix(op.Key, l.keys.Checkpoints()):
			rec, err := checkpoint.Decode(op.Value)
			if err != nil {
				l.w.failf("a record that cannot be read was written: %v", err)
				continue
			}

			l.checkRecord(strings.TrimPrefix(op.Key, l.keys.Checkpoints()), rec)
		case strings.Contains(op.Key, "/epochs/"):
			l.checkCounter(op.Key, string(op.Value))
		case strings.HasPrefix(op.Key, l.keys.Owners()):
			if owner, err := lease.Decode[lease.Owner](op.Value); err == nil {
				l.checkOwner(op.Key, owner, before[op.Key])
			}
		case l.w.almanac != nil && strings.HasPrefix(op.Key, l.keys.Routes()):
			l.w.almanac.checkRoute(op.Value)
		case op.Key == l.keys.Scheduler():
			if leader, err := lease.Decode[lease.Leader](op.Value); err == nil {
				l.checkTerm(leader)
			}
		case strings.HasPrefix(op.Key, l.keys.Assignments()):
			if assignment, err := lease.Decode[lease.Assignment](op.Value); err == nil && assignment.Term < l.term {
				l.w.failf("%s is written in term %d, the scheduler's is %d", op.Key, assignment.Term, l.term)
			}
		}
	}

	return res, nil
}

// readOwners returns the current values of the owner keys that ops write.
func (l *ledger) readOwners(ops []lease.Op) map[string]lease.Owner {
	out := map[string]lease.Owner{}
	for _, op := range ops {
		if op.Kind == lease.OpPut && strings.HasPrefix(op.Key, l.keys.Owners()) {
			if kv, _, _ := l.w.operator.Client.Get(context.Background(), op.Key); kv != nil {
				out[op.Key], _ = lease.Decode[lease.Owner](kv.Value)
			}
		}
	}

	return out
}

// swapRecord runs a swap of an external store, in one order with all other writes.
func (l *ledger) swapRecord(key string, rec checkpoint.Record, run func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := run(); err != nil {
		return err
	}

	l.checkRecord(key, rec)
	return nil
}

// checkRecord checks one written record. The caller holds l.mu.
func (l *ledger) checkRecord(key string, rec checkpoint.Record) {
	if l.w.generated != nil {
		return // its oracle looks only at the outputs
	}

	last, exists := l.records[key]
	l.records[key] = rec
	fail := func(format string, args ...any) {
		l.w.failf("record %s, version %d by epoch %d run %s: %s", key, rec.Version, rec.Epoch, rec.Run, fmt.Sprintf(format, args...))
	}
	if l.runs[key] == nil {
		l.runs[key] = map[uint64]string{}
	}

	if run, used := l.runs[key][rec.Epoch]; used && run != rec.Run {
		fail("an epoch was used by two runs (invariant 6): %s before", run)
	}

	l.runs[key][rec.Epoch] = rec.Run
	if exists {
		switch {
		case rec.Epoch < last.Epoch:
			fail("written after a claim with epoch %d (invariant 1)", last.Epoch)
		case rec.Version != last.Version+1:
			fail("follows version %d (invariant 1)", last.Version)
		case rec.Series == last.Series && rec.Position.Compare(last.Position) < 0:
			fail("the position goes back from %s to %s (invariant 10)", last.Position.Sort, rec.Position.Sort)
		case rec.Generation < last.Generation:
			fail("the generation goes back from %d", last.Generation)
		}
	}

	number, _ := rec.Position.Number()
	l.durable[key] = max(l.durable[key], number)
	for _, in := range rec.Intents {
		if from, _ := in.From.Number(); from < number || in.End.Compare(in.From) <= 0 {
			fail("promises [%s, %s) at position %d (invariant 3)", in.From.Sort, in.End.Sort, number)
		}
	}

	simRoute, part := l.w.findRoute(key)
	if simRoute == nil {
		fail("no such partition")
		return
	}

	if missing := simRoute.missingRecords(part, number); len(missing) > 0 {
		fail("the position %d is over records that are not in the sink (invariant 3): %v", number, missing)
	}
}

// checkCounter checks an epoch counter. The caller holds l.mu.
func (l *ledger) checkCounter(key, value string) {
	count, err := strconv.ParseUint(value, 10, 64)
	if err != nil || count <= l.counters[key] && !l.restored {
		l.w.failf("counter %s goes from %d to %s (invariant 6)", key, l.counters[key], value)
	}

	l.counters[key] = count
}

// checkTerm checks a scheduler's term. The caller holds l.mu.
func (l *ledger) checkTerm(leader lease.Leader) {
	if leader.Term <= l.term {
		l.w.failf("%s is the scheduler in term %d, which is behind %d", leader.Node, leader.Term, l.term)
	}

	l.term = leader.Term
}

// checkOwner checks an owner and its epoch. The caller holds l.mu.
func (l *ledger) checkOwner(key string, owner, before lease.Owner) {
	if before.Instance != "" && before.Instance != owner.Instance {
		l.w.failf("%s takes %s, which %s holds since epoch %d", owner.Instance, key, before.Instance, before.Epoch)
	}

	if l.owned[key] == nil {
		l.owned[key] = map[uint64]string{}
	}

	if by, twice := l.owned[key][owner.Epoch]; twice && !l.restored {
		l.w.failf("epoch %d of %s goes to %s and went to %s (invariant 6)", owner.Epoch, key, owner.Instance, by)
	}

	l.owned[key][owner.Epoch] = owner.Instance
}

// allowRestore tells the ledger that the coordinator was restored from a backup.
func (l *ledger) allowRestore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restored = true
}

// checkSettled checks a settled position. The caller does not hold l.mu.
func (l *ledger) checkSettled(key string, position int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if durable := l.durable[key]; position > durable {
		l.w.failf("the source of %s is told of %d, durable is %d (invariant 2)", key, position, durable)
	}
}

// checkPromised checks that the record promises a part before it is created. Only then
// may a node create it (invariant 1).
func (l *ledger) checkPromised(key string, epoch uint64, name string) {
	rec := l.readRecord(key)
	if !slices.ContainsFunc(rec.Intents, func(in checkpoint.Intent) bool { return in.Name == name }) {
		l.w.failf("epoch %d creates part %s, which the record of epoch %d does not promise (invariant 1)", epoch, name, rec.Epoch)
	}
}

// hasLease reports whether the coordinator lists a process.
func (l *ledger) hasLease(process *process) bool {
	kv, _, _ := l.w.operator.Client.Get(context.Background(), l.keys.Node(process.name))
	if kv == nil {
		return false
	}

	node, err := lease.Decode[lease.Node](kv.Value)
	return err == nil && node.Instance == process.instance()
}
