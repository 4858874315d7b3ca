package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// A route with an outbox is stored as two: the intake under its own name, and the drainer. The intake is
// written first, so the drainer may be missing or older for a moment. The next apply completes it.

const (
	// intakeStopTimeout is longer than the scheduler waits for an owner that hangs.
	intakeStopTimeout = 15 * time.Second
	// lastMessagesTimeout is how long the drainer gets for messages that arrived while the intake stopped.
	lastMessagesTimeout = 3 * time.Second
	// outboxCleanupTimeout bounds each step after the outcome of a request is decided.
	outboxCleanupTimeout = 5 * time.Second
	outboxPollInterval   = 50 * time.Millisecond
)

// storedOutboxSpec returns the spec of a route with an outbox, or of a drainer. It is nil for all other
// routes, and for one that this node can't read.
func (c *Catalog) storedOutboxSpec(entry *Entry) *route.Spec {
	if entry == nil || !strings.Contains(entry.Route.Spec, route.OutboxType) {
		return nil
	}

	def, err := c.decodeStored(*entry, entry.Route.Spec)
	if err != nil || def.Spec.Outbox == nil {
		return nil
	}

	def.Spec.BindOutbox(entry.Route.UID)
	return def.Spec
}

// applyWithOutbox applies a route that has an outbox, or had one. old is the stored route, if that has one.
func (c *Catalog) applyWithOutbox(ctx context.Context, entry *Entry, old *route.Spec, def definition, others neighbors, opts ApplyOptions) (Result, error) {
	name := def.Spec.Name
	if old != nil && old.IsDrainer() {
		return Result{}, &Refusal{Route: name, Reason: "this is the name of the drainer of route " + old.Outbox.Intake.Name, Hint: "choose another name"}
	}

	if err := c.checkDrainerChange(ctx, entry, def, opts); err != nil {
		return Result{}, err
	}

	if old != nil && !c.keepsOutbox(ctx, old, def.Spec) {
		if opts.plan != nil {
			return Result{}, refuseAtomicOutbox(name)
		}

		preview := opts
		preview.DryRun = true
		res, err := c.storeRoute(ctx, entry, def, others, preview)
		if err == nil {
			err = c.checkDrained(ctx, old, leaveHint(name))
		}

		if err != nil || opts.DryRun {
			return res, err
		}

		resume, err := c.stopDrained(ctx, *entry, old, leaveHint(name))
		defer resume()
		if err != nil {
			return res, err
		}

		if entry, err = c.findRoute(ctx, name); err != nil {
			return res, err
		}
	}

	res, err := c.storeRoute(ctx, entry, def, others, opts)
	if err != nil || opts.DryRun {
		return res, err
	}

	if def.Spec.Outbox == nil {
		return res, c.removeOutbox(ctx, old)
	}

	if opts.plan != nil {
		return res, c.planDrainer(ctx, entry, def, opts)
	}

	return res, c.applyDrainer(ctx, def)
}

func leaveHint(name string) string {
	return "mqbctl pause " + name + " stops its input; apply again when the messages are sent"
}

// checkDrainerChange refuses a drainer whose name is taken. It also refuses to send waiting messages to
// another output than they were accepted for, unless the user has chosen a position.
func (c *Catalog) checkDrainerChange(ctx context.Context, intake *Entry, def definition, opts ApplyOptions) error {
	if def.Spec.Outbox == nil {
		return nil
	}

	name, next := def.Spec.Name, def.Spec.Outbox.Drainer
	entry, err := c.findRoute(ctx, next.Name)
	if err != nil || entry == nil {
		return err
	}

	old := c.storedOutboxSpec(entry)
	switch {
	case old == nil || !old.IsDrainer():
		return &Refusal{Route: name, Reason: "its drainer needs the name of route " + next.Name, Hint: "rename one of them"}
	case intake == nil || opts.Position != PositionAuto || slices.EqualFunc(old.Outputs(), next.Outputs(), func(a, b route.OutputLeg) bool { return a.Endpoint.Same(b.Endpoint) }):
		return nil
	}

	return c.checkDrained(ctx, old, leaveHint(name)+", or with --position keep to send them to the new output")
}

// keepsOutbox reports whether the next spec finds the messages of the old one. A database may have
// a new address.
func (c *Catalog) keepsOutbox(ctx context.Context, old, next *route.Spec) bool {
	switch {
	case next.Outbox == nil:
		return false
	case next.Outbox.Location() == old.Outbox.Location():
		return true
	}

	next.BindOutbox(old.Outbox.ID)
	_, exists, err := c.outboxDepth(ctx, next)
	if !exists || err != nil {
		return false
	}

	// If both know the outbox, one may be a copy, or the place that the route has used before.
	_, _, err = c.outboxDepth(ctx, old)
	return err != nil
}

// applyDrainer stores the drainer of a stored intake.
func (c *Catalog) applyDrainer(ctx context.Context, intake definition) error {
	name := intake.Spec.Outbox.Drainer.Name
	for range maxTries {
		// Use the stored text, since another apply may have changed the intake since.
		owner, err := c.Get(ctx, intake.Spec.Name)
		if err != nil || c.storedOutboxSpec(&owner) == nil {
			return err
		}

		entry, err := c.findRoute(ctx, name)
		if err != nil {
			return err
		}

		isDone := false
		switch old := c.storedOutboxSpec(entry); {
		case entry == nil:
			isDone, _, err = c.writeRoute(ctx, name, 0, c.newDrainer(ctx, owner.Route, owner.Route.Spec))
		case old != nil && old.Outbox.ID != owner.Route.UID: // left by a route that is deleted
			err = c.deleteRoutes(ctx, name)
		case entry.Route.Spec == owner.Route.Spec:
			isDone = true
		default:
			isDone, err = c.changeDrainer(ctx, *entry, owner.Route.Spec)
		}

		if isDone || err != nil {
			return err
		}
	}

	return fmt.Errorf("apply route %s: %w", name, ErrContended)
}

// newDrainer returns the first generation of a drainer. It has the defaults of its intake.
func (c *Catalog) newDrainer(ctx context.Context, intake lease.Route, spec string) lease.Route {
	drainer := c.newRoute(ctx, route.DrainerUID(intake.UID, randomID()), spec)
	drainer.Format = intake.Format
	return drainer
}

// changeDrainer keeps the series if it can, since an output may use it to drop repeats. A drainer has no
// position to lose: a new series sends only the messages that wait.
func (c *Catalog) changeDrainer(ctx context.Context, entry Entry, text string) (ok bool, err error) {
	def, err := c.decodeStored(entry, text)
	if err != nil {
		return false, err
	}

	_, ok, err = c.changeRoute(ctx, entry, def, ApplyOptions{Position: PositionKeep})
	if errors.As(err, new(*Refusal)) {
		_, ok, err = c.changeRoute(ctx, entry, def, ApplyOptions{Position: PositionEarliest})
	}

	return ok, err
}

// DeleteDiscardingOutbox is Delete that also deletes a route whose outbox has messages, or can't be
// reached. Those messages are never sent.
func (c *Catalog) DeleteDiscardingOutbox(ctx context.Context, name string) error {
	return c.deleteWithOutbox(ctx, name, true)
}

func (c *Catalog) deleteWithOutbox(ctx context.Context, name string, discards bool) error {
	entry, err := c.Get(ctx, name)
	if err != nil {
		return err
	}

	spec := c.storedOutboxSpec(&entry)
	switch {
	case spec == nil:
		return c.deleteRoutes(ctx, name)
	case spec.IsDrainer():
		return c.deleteDrainer(ctx, spec)
	}

	if !discards {
		hint := remedy.OutboxWaits(name)
		if err := c.checkDrained(ctx, spec, hint); err != nil {
			return err
		}

		resume, err := c.stopDrained(ctx, entry, spec, hint)
		defer resume()
		if err != nil {
			return err
		}
	}

	return c.removeOutbox(ctx, spec, name)
}

// removeOutbox deletes the drainer of a route together with other routes, and then the rows of its outbox.
func (c *Catalog) removeOutbox(ctx context.Context, spec *route.Spec, names ...string) error {
	drainer, err := c.findRoute(ctx, spec.Outbox.Drainer.Name)
	if err != nil {
		return err
	}

	if stored := c.storedOutboxSpec(drainer); stored != nil && stored.IsDrainer() {
		names = append(names, drainer.Name)
	}

	if len(names) > 0 {
		if err := c.deleteRoutes(ctx, names...); err != nil {
			return err
		}
	}

	// Rows that stay after a failure only take space.
	ctx, cancel := context.WithTimeout(ctx, outboxCleanupTimeout)
	defer cancel()
	_ = c.withOutbox(spec, func(outbox connectors.OutboxSink) error { return outbox.Discard(ctx) })
	return nil
}

// deleteDrainer deletes a drainer only if its intake is gone.
func (c *Catalog) deleteDrainer(ctx context.Context, spec *route.Spec) error {
	intake, err := c.findRoute(ctx, spec.Outbox.Intake.Name)
	if err != nil {
		return err
	}

	if c.storedOutboxSpec(intake) != nil {
		//advice:none it names the route that the user means, whose deletion is refused while messages wait
		return &Refusal{Route: spec.Name, Reason: "it drains the outbox of route " + intake.Name, Hint: "mqbctl delete " + intake.Name + " deletes both"}
	}

	return c.deleteRoutes(ctx, spec.Name)
}

// stopDrained pauses an intake, so that its outbox stays empty. It refuses if the last messages aren't
// sent. The caller always calls resume.
func (c *Catalog) stopDrained(ctx context.Context, entry Entry, spec *route.Spec, hint string) (resume func(), err error) {
	resume = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outboxCleanupTimeout)
		defer cancel()
		if !entry.Route.Paused {
			_ = c.setPaused(ctx, entry.Name, false) // it may be deleted; otherwise the status shows it as paused
		}
	}

	if err := c.Pause(ctx, entry.Name); err != nil {
		return resume, err
	}

	left, err := c.awaitNoOwners(ctx, entry.Name)
	if err == nil && left > 0 {
		err = &Refusal{Route: entry.Name, Reason: "it still writes to its outbox", Hint: hint}
	}

	if err != nil {
		return resume, err
	}

	return resume, retryWithin(ctx, lastMessagesTimeout, func() error { return c.checkDrained(ctx, spec, hint) })
}

func retryWithin(ctx context.Context, limit time.Duration, try func() error) error {
	deadline := time.Now().Add(limit)
	for {
		if err := try(); err == nil || time.Now().After(deadline) || wait.Sleep(ctx, outboxPollInterval) != nil {
			return err
		}
	}
}

// IsDrained reports whether it is certain that no message waits in the outbox of a route.
func (c *Catalog) IsDrained(ctx context.Context, name string) bool {
	entry, err := c.findRoute(ctx, name)
	spec := c.storedOutboxSpec(entry)
	return err == nil && (spec == nil || c.checkDrained(ctx, spec, "") == nil)
}

// checkDrained refuses unless it is certain that no message waits.
func (c *Catalog) checkDrained(ctx context.Context, spec *route.Spec, hint string) error {
	name := spec.Outbox.Intake.Name
	holder, err := c.findOtherHolder(ctx, spec.Outbox)
	if err != nil {
		return err
	}

	if holder != "" {
		return &Refusal{Route: name, Reason: "messages may wait in its outbox on the disk of node " + holder + ", and only that node can count them: choose it with --server", Hint: hint}
	}

	switch waiting, _, err := c.outboxDepth(ctx, spec); {
	case err != nil:
		return &Refusal{Route: name, Reason: "messages may wait in its outbox: " + strings.TrimPrefix(err.Error(), "route "+name+": outbox: "), Hint: hint}
	case waiting > 0:
		return &Refusal{Route: name, Reason: "its outbox still has " + wording.Count(waiting, "message") + " for the output", Hint: hint}
	}

	return nil
}

// findOtherHolder returns another node that has a part of the outbox on its disk, or "".
func (c *Catalog) findOtherHolder(ctx context.Context, outbox *route.Outbox) (string, error) {
	if outbox.Intake.Output.SinkCapabilities().Locality != route.NodeLocal {
		return "", nil
	}

	for _, name := range []string{outbox.Intake.Name, outbox.Drainer.Name} {
		partitions, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Partitions(name))
		if err != nil {
			return "", fmt.Errorf("list the partitions of route %s: %w", name, err)
		}

		for _, kv := range partitions {
			if partition, err := lease.Decode[lease.Partition](kv.Value); err != nil || partition.Node != "" && partition.Node != c.cfg.Env.Node {
				return partition.Node, err
			}
		}
	}

	return "", nil
}

func (c *Catalog) outboxDepth(ctx context.Context, spec *route.Spec) (waiting int64, exists bool, err error) {
	err = c.withOutbox(spec, func(outbox connectors.OutboxSink) (err error) {
		waiting, exists, err = outbox.Depth(ctx)
		return err
	})

	return waiting, exists, err
}

func (c *Catalog) withOutbox(spec *route.Spec, use func(connectors.OutboxSink) error) error {
	intake := spec.Outbox.Intake
	sink, err := c.cfg.Registry.Sink(intake, intake.Outputs()[0], c.cfg.Env)
	if err != nil {
		return err
	}

	return errors.Join(use(sink.(connectors.OutboxSink)), sink.Close())
}
