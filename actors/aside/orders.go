package aside

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/lease"
)

const (
	ordersName = "orders"
	// maxOrders bounds the orders of a partition. They add up while its position can't move, because each
	// record after it is bad.
	maxOrders = 1000
)

// Unnumbered is the Ordinal of a record that gets another number in each run, as in a queue.
const Unnumbered = math.MinInt64

// ErrTooManyOrders refuses an order.
var ErrTooManyOrders = fmt.Errorf("%d records in a row were set aside", maxOrders)

// Order names one message to set aside.
type Order struct {
	// Key and LetterID are those of its letter.
	Key      letter.Key `json:"key"`
	LetterID string     `json:"letter_id,omitempty"`

	// Ordinal and Digest recognize the record when it is read, since steps may change it differently each time.
	Ordinal int64  `json:"ordinal"`
	Digest  uint64 `json:"digest"`
	// HasID means that Digest includes an id of the message, so no other message has it.
	HasID bool `json:"has_id,omitempty"`
	// Part is that of checkpoint.Verdict.
	Part uint64 `json:"part,omitempty"`
	// PartDigest recognizes a part in another Generation, whose steps may number the parts differently. It is 0 for
	// a whole record, and in the orders of earlier releases.
	PartDigest uint64 `json:"part_digest,omitempty"`

	// Entry is the step that has refused the message for Reason, in this Generation of the route.
	Entry      string `json:"entry"`
	Reason     string `json:"reason,omitempty"`
	Generation uint64 `json:"generation"`

	// IsKept means that the letter was stored. Until is then the sort key of a position after the record, or empty.
	IsKept bool   `json:"kept,omitempty"`
	Until  []byte `json:"until,omitempty"`
}

// Partition has the blocker and the orders of one partition.
type Partition struct {
	Store
	// Fence holds while the run that uses the Partition owns it. It is empty for an operator.
	Fence  []lease.Compare
	prefix string
}

func (s Store) partitionsPrefix(routeUID string) string {
	return s.Keys.Prefix() + "aside/partitions/" + url.PathEscape(routeUID) + "/"
}

// Partition takes the values of lease.Route. A partition that was reset or moved has no orders, so it reads all
// its records again.
func (s Store) Partition(routeUID, series, id string, restarts uint64) Partition {
	return Partition{Store: s, prefix: fmt.Sprintf("%s%s/%s/%d/", s.partitionsPrefix(routeUID), url.PathEscape(series), url.PathEscape(id), restarts)}
}

// State is what the coordinator has about a partition.
type State struct {
	Orders []Order
	// Question is set from Ask until Answer, and Blocker afterwards.
	Question *lease.KV
	Blocker  *Blocker

	ordersRevision, blockerRevision int64
}

// Load reads the state.
func (p Partition) Load(ctx context.Context) (state State, err error) {
	kvs, _, err := p.Coordinator.List(ctx, p.prefix)
	for i := 0; i < len(kvs) && err == nil; i++ {
		switch kv := &kvs[i]; kv.Key {
		case p.prefix + ordersName:
			state.ordersRevision = kv.ModRevision
			state.Orders, err = decode[[]Order](kv)
		case p.prefix + blockerName:
			state.blockerRevision = kv.ModRevision
			if state.Blocker, err = decode[*Blocker](kv); state.Blocker == nil {
				state.Question = kv
			}
		}
	}

	return state, err
}

// Pending returns the order with this key, or nil if it is kept or withdrawn.
func (s *State) Pending(key letter.Key) *Order {
	if at := slices.IndexFunc(s.Orders, func(o Order) bool { return o.Key == key && !o.IsKept }); at >= 0 {
		return &s.Orders[at]
	}

	return nil
}

// Confirm turns the blocker of state into an order. It reports false if the state has changed. So one look at a
// record sets it aside once, however many people confirm it.
func (p Partition) Confirm(ctx context.Context, state State) (bool, error) {
	order := state.Blocker.Order
	orders := slices.DeleteFunc(slices.Clone(state.Orders), func(o Order) bool { return !o.IsKept || o.Key == order.Key })
	if len(orders) >= maxOrders {
		return false, ErrTooManyOrders
	}

	result, err := p.Coordinator.Txn(ctx,
		[]lease.Compare{lease.ModRevisionIs(p.prefix+ordersName, state.ordersRevision), lease.ModRevisionIs(p.prefix+blockerName, state.blockerRevision)},
		[]lease.Op{lease.Put(p.prefix+ordersName, encode(append(orders, order))), lease.Delete(p.prefix + blockerName)})

	return result.Succeeded, err
}

// Keep stores the letter of a pending order. It reports false if the order was withdrawn.
func (p Partition) Keep(ctx context.Context, order Order, record *Record) (isKept bool, err error) {
	ops, err := p.putOps(record)
	if err != nil {
		return false, err
	}

	err = p.update(ctx, func(state *State) []lease.Op {
		pending := state.Pending(order.Key)
		if isKept = pending != nil; !isKept {
			return nil
		}

		pending.IsKept, pending.Until, pending.Reason, pending.LetterID = true, order.Until, "", ""
		return ops
	})

	return isKept && err == nil, err
}

// Remove removes the orders that match.
func (p Partition) Remove(ctx context.Context, matches func(Order) bool) error {
	return p.update(ctx, func(state *State) []lease.Op {
		state.Orders = slices.DeleteFunc(state.Orders, matches)
		return nil
	})
}

// Withdraw removes an order if it is pending, and reports whether its letter exists. That can't change afterwards.
func (p Partition) Withdraw(ctx context.Context, key letter.Key) (isKept bool, err error) {
	if err := p.Remove(ctx, func(o Order) bool { return o.Key == key && !o.IsKept }); err != nil {
		return false, err
	}

	kv, _, err := p.Coordinator.Get(ctx, p.letterKey(key))
	return kv != nil, err
}

// update stores the changed orders, together with the writes that change returns.
func (p Partition) update(ctx context.Context, change func(*State) []lease.Op) error {
	key := p.prefix + ordersName
	for tried := int64(-1); ; {
		state, err := p.Load(ctx)
		if err != nil {
			return err
		}

		if state.ordersRevision == tried && p.Fence != nil {
			return fmt.Errorf("the run no longer owns its partition: %w", connectors.ErrSuspect)
		}

		ops, write := change(&state), lease.Delete(key)
		if len(state.Orders) > 0 {
			write = lease.Put(key, encode(state.Orders))
		}

		tried = state.ordersRevision
		result, err := p.Coordinator.Txn(ctx, append([]lease.Compare{lease.ModRevisionIs(key, tried)}, p.Fence...), append(slices.Clip(ops), write))
		if err != nil || result.Succeeded {
			return err
		}
	}
}
