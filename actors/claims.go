package actors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// claimRecords claims the route's record, and the records of the legs of a composed output.
func (a *attempt) claimRecords(ctx context.Context, rt *assembly.Runtime, legs []*assembly.OpenLeg, claim *connectors.Claim) error {
	if err := a.moveRouteRecord(ctx, rt, *claim); err != nil {
		return err
	}

	claim.RecordOf = func(ctx context.Context, partition string) (checkpoint.Record, error) {
		return a.loadRecordOf(ctx, rt, partition)
	}
	options := claimOptions{identify: func(ctx context.Context, recorded string) (string, error) {
		identity, err := rt.Source.Identify(ctx, claim.Partition, recorded)
		return identity, cause.At(cause.Input, err)
	}}
	if rt.Output == nil {
		options.session = legs[0].Prepared.Session()
	}

	if err := a.claimRecord(ctx, rt.Store, claim, options); err != nil {
		return err
	}

	if err := a.refreshLate(ctx, claim); err != nil {
		return err
	}

	a.view.stats.Stored(claim.Record)
	a.view.setLegs(rt)
	if rt.Output != nil {
		return a.claimLegs(ctx, rt, legs, claim)
	}

	if claim.Record.Legs != nil {
		if err := a.mergeLegs(ctx, rt, claim); err != nil {
			return err
		}
	}

	legs[0].Claim = *claim
	legs[0].Claim.Leg = soleAlias(claim.Record.Legs)
	a.setInbox(rt, legs[0])
	claim.InboxTTL = legs[0].Claim.InboxTTL
	return nil
}

// refreshLate asks the coordinator whether a partition without a position is late. The node's copy of the
// partition may be old, and a run that starts at the end of its input skips records for good.
func (a *attempt) refreshLate(ctx context.Context, claim *connectors.Claim) error {
	if claim.Late || claim.Rewound || !claim.Record.Position.IsZero() {
		return nil
	}

	cfg := &a.node.cfg
	kv, _, err := cfg.Coordinator.Get(ctx, cfg.Keys.Partition(a.route.Name, a.want.Partition.ID))
	if err == nil && kv != nil {
		var stored lease.Partition
		stored, err = lease.Decode[lease.Partition](kv.Value)
		claim.Late = stored.Late
	}

	if err != nil {
		return fmt.Errorf("read where the partition starts: %w", err)
	}

	return nil
}

// moveRouteRecord moves the route's record when a transactional output becomes one of several, or the
// only one.
func (a *attempt) moveRouteRecord(ctx context.Context, rt *assembly.Runtime, claim connectors.Claim) error {
	if len(rt.Stores) < 2 {
		return nil
	}

	mark, err := a.readMark(ctx, rt.Store, &claim)
	if err != nil || mark == nil || mark.Store == rt.Store.Identity() {
		return err
	}

	from := resume.Holder(mark, rt.Stores)
	if from == nil {
		return nil // the claim refuses it
	}

	moved, err := resume.MoveRecord(ctx, from, rt.Store, *mark, a.newClaimRequest(&claim))
	if err != nil {
		return err
	}

	return a.writeMark(ctx, rt.Store, claim.Leg, checkpoint.Record{Epoch: moved.Epoch, Version: moved.Version})
}

// setInbox sets Claim.Inbox. Partitions share it, since a message may be delivered again
// to another one.
func (a *attempt) setInbox(rt *assembly.Runtime, leg *assembly.OpenLeg) {
	if !route.UsesInbox(rt.Spec, leg.OutputLeg, a.node.cfg.Registry) {
		return
	}

	leg.Claim.Inbox, leg.Claim.InboxTTL = a.route.UID+"/"+leg.Claim.Leg, route.InboxTTL(rt.Spec, a.node.cfg.Registry)
	// After a reset, messages that are read again must be written again. Keys of deduplication stay valid.
	if a.route.Rewound && leg.Claim.InboxTTL == 0 {
		leg.Claim.Inbox += "/" + a.route.Series
	}
}

// newClaim returns the claim that the connectors get, without its record.
func (a *attempt) newClaim(leg string, partition connectors.Partition, spec *route.Spec) connectors.Claim {
	cfg, start := &a.node.cfg, resume.Usual
	if a.route.AfterCopies && !a.route.IsRewound(a.want.Partition.ID) {
		start = resume.AfterCopies
	}

	return connectors.Claim{
		Route: a.route.Name, RouteUID: a.route.UID, Series: a.route.Series, Generation: a.route.Generation,
		Leg: leg, Node: cfg.Name, Partition: partition, Epoch: a.owned.Epoch, Run: a.runID, Key: a.recordKey(leg),
		Late: a.want.Partition.Late, Rewound: a.route.IsRewound(a.want.Partition.ID), Spec: spec, Budget: cfg.Budget.For(cause.RouteHolder(a.route.Name)).Share(),
		Times: connectors.TimeRange{Since: a.route.SinceOf(a.want.Partition.ID)}, Start: start,
		Gate: a.permit.Gate, FencedGate: a.permit.FencedGate, Unfenced: &a.permit.Unfenced,
		MayResume: a.mayResume, Reject: a.newRejecter(spec), Dropped: &a.view.stats.DroppedFields, Carryover: a.carryover, Log: a.claimLog(spec),
		SetUnresumable: a.view.stats.Unresumable.Store,
		Effects: &once.Journal{
			Store: once.Store{Coordinator: cfg.Coordinator, Keys: cfg.Keys, Route: a.route.Name, Lineage: once.Lineage(a.route.UID, a.route.Series)},
			Node:  cfg.Name, Partition: partition.ID, Epoch: a.owned.Epoch, Fence: cfg.Owners.Fence(*a.owned), Gate: a.permit.Gate, Log: a.log,
		},
	}
}

// recordKey returns the key of the record of a leg.
func (a *attempt) recordKey(leg string) string { return a.recordKeyOf(a.want.Partition.ID, leg) }

func (a *attempt) recordKeyOf(partition, leg string) string {
	return checkpoint.Key{Cluster: a.node.cfg.ClusterName, RouteUID: a.route.UID, Partitioning: assembly.Partitioning,
		Partition: partition, Leg: leg}.String()
}

// loadCommitted returns the last committed record, also while a commit holds its lock.
func loadCommitted(ctx context.Context, store checkpoint.Store, key string) (checkpoint.Record, error) {
	record, err := store.Load(ctx, key)
	if locked, ok := errors.AsType[*checkpoint.LockedError](err); ok {
		return locked.Committed, nil
	}

	return record, err
}

// loadRecordOf implements connectors.Claim.RecordOf. If the route has changed since the last run of that
// partition, its record may be in another store.
func (a *attempt) loadRecordOf(ctx context.Context, rt *assembly.Runtime, partition string) (checkpoint.Record, error) {
	store := rt.Store
	if len(rt.Stores) > 1 && a.route.Generation > 1 {
		mark, err := a.node.cfg.Owners.Claimed(ctx, a.route.UID, partition, connectors.LegOut)
		if err != nil {
			return checkpoint.Record{}, err
		}

		store = cmp.Or(resume.Holder(mark, rt.Stores), store)
	}

	record, err := loadCommitted(ctx, store, a.recordKeyOf(partition, connectors.LegOut))
	switch {
	case errors.Is(err, checkpoint.ErrNotFound):
		return checkpoint.Record{}, nil
	case err != nil:
		return checkpoint.Record{}, fmt.Errorf("read the checkpoint of partition %s: %w", partition, err)
	case record.Tombstone || record.Series != a.route.Series:
		return checkpoint.Record{}, nil
	}

	return record, nil
}

// claimOptions are the parts of a claim that only some records have.
type claimOptions struct {
	session  string
	identify func(ctx context.Context, recorded string) (string, error)
	// isNew is set for a new leg. An earlier one in another store may have had the name of its record.
	isNew bool
}

// claimRecord claims the record of a leg and puts it into the claim.
func (a *attempt) claimRecord(ctx context.Context, store checkpoint.Store, claim *connectors.Claim, options claimOptions) error {
	started := time.Now()
	mark, err := a.readMark(ctx, store, claim)
	if err != nil {
		return err
	}

	req := a.newClaimRequest(claim)
	req.Session, req.Identify = options.session, options.identify
	if mark != nil && (!options.isNew || mark.Store == store.Identity()) {
		req.Floor = &checkpoint.Floor{Store: mark.Store, Epoch: mark.Epoch, Version: mark.Version}
		if claim.Leg != connectors.LegOut {
			req.Floor.Store = store.Identity() // its address may change; epoch and version still expose an old copy
		}
	}

	claimed, err := checkpoint.Claim(ctx, store, req)
	if err != nil {
		return err
	}

	if err := a.writeMark(ctx, store, claim.Leg, claimed.Record); err != nil {
		return err
	}

	claim.Record, claim.Resumed = claimed.Record, claimed.Resumed
	a.view.stats.AddFenceWait(started)
	return nil
}

func (a *attempt) newClaimRequest(claim *connectors.Claim) checkpoint.ClaimRequest {
	return checkpoint.ClaimRequest{
		Key: claim.Key, ClusterUID: a.node.cfg.ClusterUID, RouteUID: a.route.UID, Series: a.route.Series,
		Generation: a.route.Generation, Epoch: a.owned.Epoch, Run: a.runID,
	}
}

// readMark returns the claimed mark of a record, or nil. A run that a reset has overtaken may leave
// a mark for a store that the new series doesn't use. That one doesn't count.
func (a *attempt) readMark(ctx context.Context, store checkpoint.Store, claim *connectors.Claim) (*lease.Claimed, error) {
	mark, err := a.node.cfg.Owners.Claimed(ctx, a.route.UID, claim.Partition.ID, claim.Leg)
	if err != nil {
		return nil, fmt.Errorf("read the claimed mark: %w", err)
	}

	if mark != nil && mark.Series != "" && mark.Series != a.route.Series && mark.Epoch < a.owned.Epoch && mark.Store != store.Identity() {
		return nil, nil
	}

	return mark, nil
}

func (a *attempt) writeMark(ctx context.Context, store checkpoint.Store, leg string, record checkpoint.Record) error {
	err := a.node.cfg.Owners.SetClaimed(ctx, a.route.UID, a.want.Partition.ID, leg, lease.Claimed{
		Store: store.Identity(), Series: a.route.Series, Epoch: record.Epoch, Version: record.Version})
	if err != nil {
		return fmt.Errorf("write the claimed mark: %w", err)
	}

	return nil
}

// separateLog is the store of a transactional output that can lose a commit's record and keep its data. So a failed run
// raises the mark too. A database loses both together, and the next run rightly writes the data again.
type separateLog interface{ IsSeparateLog() }

// raiseClaimedMark raises the mark to the version at the end of a run. A failure is
// harmless, since the mark is a lower bound.
func (a *attempt) raiseClaimedMark(ctx context.Context, rt *assembly.Runtime) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := a.writeMark(ctx, rt.Store, connectors.LegOut, *a.view.stats.Record()); err != nil {
		a.log.Debug("claimed mark not raised", "error", err)
	}
}

// mayResume implements connectors.Claim.MayResume.
func (a *attempt) mayResume(ctx context.Context, routeUID, partition string) (bool, error) {
	cfg := &a.node.cfg
	routes, _, err := cfg.Coordinator.List(ctx, cfg.Keys.Routes())
	at := slices.IndexFunc(routes, func(kv lease.KV) bool {
		stored, err := lease.Decode[lease.Route](kv.Value)
		return err == nil && stored.UID == routeUID
	})
	if at < 0 {
		return false, err
	}

	name, _ := cfg.Keys.SplitName(routes[at].Key)
	kv, _, err := cfg.Coordinator.Get(ctx, cfg.Keys.Partition(name, partition))
	if kv == nil {
		return false, err
	}

	// The listener of a node that has left has no records to resume. Its callers try again elsewhere.
	stored, err := lease.Decode[lease.Partition](kv.Value)
	if err != nil || stored.Node == "" || routeUID != a.route.UID || a.sourceCapabilities(a.route.Spec).Locality != route.EveryNode {
		return true, err
	}

	kv, _, err = cfg.Coordinator.Get(ctx, cfg.Keys.Node(stored.Node))
	return kv != nil, err
}
