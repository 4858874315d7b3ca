package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Leftover is something that stays when a route is deleted, unless Purge removes it.
type Leftover struct {
	// What is a kind with a name, such as "replication slot orders".
	What string `json:"what"`
	// Where is the server, without secrets.
	Where string `json:"where"`
	// Advice says what it costs, and how to remove it by hand.
	Advice string `json:"advice,omitempty"`
	// Removable means that Purge tries to remove it.
	Removable bool `json:"removable,omitempty"`
	// Removed is set by Purge. Kept says why Purge has not removed it.
	Removed bool   `json:"removed,omitempty"`
	Kept    string `json:"kept,omitempty"`
}

// Leftovers lists what would stay after Delete. It asks only the coordinator.
func (c *Catalog) Leftovers(ctx context.Context, name string) ([]Leftover, error) {
	ended, err := c.inspectEnded(ctx, name)
	if err != nil {
		return nil, err
	}
	defer ended.close()

	var list []Leftover
	for _, leftover := range ended.leftovers {
		list = append(list, describeLeftover(leftover))
	}

	return list, nil
}

func describeLeftover(leftover connectors.Leftover) Leftover {
	return Leftover{
		What: strings.TrimSpace(leftover.Kind + " " + leftover.Name), Where: leftover.Place, Advice: leftover.Advice, Removable: leftover.Remove != nil,
	}
}

// Purge stops a route, removes the leftovers that mqb has created for it alone, and deletes it. After a failure the
// route stays paused, because only its spec can reach the rest, and the list ends before the failure.
// discardsOutbox is as in DeleteDiscardingOutbox.
func (c *Catalog) Purge(ctx context.Context, name string, discardsOutbox bool) ([]Leftover, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, err
	}

	if def.Spec.IsDrainer() {
		return nil, &Refusal{Route: name, Reason: "it drains the outbox of route " + def.Spec.Outbox.Intake.Name, Hint: "purge that route"}
	}

	if err := c.checkPurgeable(ctx, name); err != nil {
		return nil, err
	}

	if spec := c.storedOutboxSpec(&entry); spec != nil && !discardsOutbox {
		if err := c.checkDrained(ctx, spec, remedy.OutboxWaits(name)); err != nil {
			return nil, err
		}

		if resume, err := c.stopDrained(ctx, entry, spec, remedy.OutboxWaits(name)); err != nil {
			resume()
			return nil, err
		}
	}

	list, err := c.removeLeftovers(ctx, def.Spec)
	if err != nil {
		return list, refusePurge(def.Spec, list, err)
	}

	return list, c.DeleteDiscardingOutbox(ctx, name) // the outbox was empty, or is to be discarded
}

// checkPurgeable refuses a route whose leftovers this node doesn't know, for example because it lacks a secret.
func (c *Catalog) checkPurgeable(ctx context.Context, name string) error {
	ended, err := c.inspectEnded(ctx, name)
	if err != nil {
		return err
	}
	defer ended.close()

	if ended.problem == "" {
		return nil
	}

	return &Refusal{
		Route: name, Reason: "this node cannot open its endpoints: " + ended.problem,
		//advice:none it removes less than the user has asked for
		Hint: "fix that, choose another node with --server, or delete the route without --purge",
	}
}

// refusePurge reports a failed removal. It names what is gone already, since the route can't resume without it.
func refusePurge(spec *route.Spec, list []Leftover, cause error) error {
	reason := "paused, but not deleted: " + describeFailure(spec, cause)
	for _, leftover := range list {
		if leftover.Removed {
			reason += "; " + leftover.What + " is already removed"
		}
	}

	//advice:none it removes less than the user has asked for
	return &Refusal{Route: spec.Name, Reason: reason, Hint: "fix the cause and run the command again, or delete the route without --purge"}
}

// describeFailure returns the text of an error without the secrets of a route, including those that it refers to.
func describeFailure(spec *route.Spec, cause error) string {
	if filled, err := spec.WithSecrets(); err == nil {
		spec = filled
	}

	return spec.MaskText(strings.TrimPrefix(cause.Error(), "route "+spec.Name+": "))
}

// removeLeftovers stops at the first failure. The checkpoint records come last, so a second call still has them.
func (c *Catalog) removeLeftovers(ctx context.Context, spec *route.Spec) (list []Leftover, err error) {
	for _, name := range namesOf(spec) {
		if err := c.stopRuns(ctx, name); err != nil {
			return nil, err
		}
	}

	ended, err := c.inspectEnded(ctx, spec.Name)
	if err != nil {
		return nil, err
	}
	defer ended.close()

	if err := c.fenceRuns(ctx, ended.entry, spec); err != nil {
		return nil, err
	}

	others, err := c.inspectOthers(ctx, ended)
	if err != nil {
		return nil, err
	}
	defer others.close()

	past := connectors.EndedRoute{UID: ended.entry.Route.UID}
	if past.HasPosition, err = c.hasPosition(ctx, ended); err != nil {
		return nil, err
	}

	for _, leftover := range ended.leftovers {
		result := describeLeftover(leftover)
		err := error(errNotCreated)
		if leftover.Remove != nil {
			if err = others.checkUnused(ctx, leftover); err == nil {
				err = leftover.Remove(ctx, past)
			}
		}

		if kept, ok := errors.AsType[connectors.KeptError](err); ok {
			result.Kept = string(kept)
		} else if err != nil {
			return list, err
		} else {
			result.Removed, result.Advice = true, ""
		}

		list = append(list, result)
	}

	return list, nil
}

const errNotCreated = connectors.KeptError("others may need it")

// namesOf returns the name of a route, and that of its drainer if it has one.
func namesOf(spec *route.Spec) []string {
	if spec.Outbox == nil || spec.IsDrainer() {
		return []string{spec.Name}
	}

	return []string{spec.Name, spec.Outbox.Drainer.Name}
}

// stopRuns pauses a route, and waits until its partitions have no owners.
func (c *Catalog) stopRuns(ctx context.Context, name string) error {
	if err := c.Pause(ctx, name); err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}

	left, err := c.awaitNoOwners(ctx, name)
	if err == nil && left > 0 {
		err = fmt.Errorf("%s did not stop", wording.Count(left, "partition"))
	}

	return err
}

// awaitNoOwners waits until the partitions of a route have no owners, and returns how many still have one. Thousands
// take long to stop, so it gives up only if none has stopped for intakeStopTimeout.
func (c *Catalog) awaitNoOwners(ctx context.Context, name string) (int, error) {
	left := math.MaxInt
	for progressAt := time.Now(); ; {
		began := time.Now()
		owners, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Owners(name))
		if err == nil && len(owners) < left {
			left, progressAt = len(owners), time.Now()
		}

		// A long list is costly for the coordinator, so the pause grows with it.
		if left == 0 || time.Since(progressAt) > intakeStopTimeout || wait.Sleep(ctx, max(outboxPollInterval, time.Since(began))) != nil {
			return left, err
		}
	}
}

// hasPosition reads the records only if a connector could ask.
func (c *Catalog) hasPosition(ctx context.Context, ended *inventory) (bool, error) {
	if !ended.connectorRemoves {
		return false, nil
	}

	records, _, err := c.Checkpoints(ctx, ended.entry.Name)
	return slices.ContainsFunc(records, func(cp Checkpoint) bool { return !cp.Record.Position.IsZero() }), err
}

// inventory has the leftovers of a route, and the components that must stay open to remove them.
type inventory struct {
	entry      Entry
	leftovers  []connectors.Leftover
	components []io.Closer
	// problem says why this node can't decode the route or build all of its endpoints, or is "".
	problem          string
	connectorRemoves bool
}

func (v *inventory) close() {
	for _, component := range v.components {
		_ = component.Close()
	}
}

func (v *inventory) add(component io.Closer) {
	v.components = append(v.components, component)
	if lister, ok := connectors.As[connectors.LeftoverLister](component); ok {
		for _, leftover := range lister.Leftovers() {
			v.leftovers = append(v.leftovers, leftover)
			v.connectorRemoves = v.connectorRemoves || leftover.Remove != nil
		}
	}
}

// askConnectors adds what the endpoints of a route leave.
func (c *Catalog) askConnectors(v *inventory, spec *route.Spec) {
	add := func(component io.Closer, err error) {
		if err != nil {
			v.problem = describeFailure(spec, err)
			return
		}

		v.add(component)
	}

	add(c.cfg.Registry.Source(spec, c.cfg.Env))
	if spec.Outbox != nil {
		spec = spec.Outbox.Drainer
	}

	for _, leg := range spec.Outputs() {
		add(c.cfg.Registry.Sink(spec, leg, c.cfg.Env))
	}
}

// inspectEnded finds the leftovers of a route. One that never ran has none. The caller closes the result.
func (c *Catalog) inspectEnded(ctx context.Context, name string) (*inventory, error) {
	entry, err := c.Get(ctx, name)
	if err != nil {
		return nil, err
	}

	ended := &inventory{entry: entry}
	epochs, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Epoch(entry.Route.UID, ""))
	if err != nil || len(epochs) == 0 {
		return ended, err
	}

	hasEffects, err := once.Store{Coordinator: c.cfg.Coordinator, Keys: c.cfg.Keys, Route: name}.HasKeys(ctx)
	if err != nil {
		return nil, err
	}

	names := []string{name}
	def, err := c.decodeStored(entry, entry.Route.Spec)
	if err != nil {
		ended.problem = err.Error()
	} else if !def.Spec.IsDrainer() {
		names = namesOf(def.Spec)
		c.askConnectors(ended, def.Spec)
		ended.leftovers = append(ended.leftovers, c.listStates(def.Spec)...)
		if outbox := def.Spec.Outbox; outbox != nil {
			ended.leftovers = append(ended.leftovers, connectors.Leftover{
				Kind: "outbox tables", Place: outbox.Location(), Advice: "the rows of this route are deleted; drop both tables if no other route uses them",
			})
		}
	}

	if ended.problem != "" {
		ended.leftovers = append(ended.leftovers, connectors.Leftover{
			Kind: "whatever its endpoints have created", Place: "their systems", Advice: "check them by hand, since this node cannot open them: " + ended.problem,
		})
	}

	if hasEffects {
		ended.leftovers = append(ended.leftovers, connectors.Leftover{Kind: "keys of effects", Place: "coordinator", Advice: "mqbctl once forget " + name + " removes them"})
	}

	records, err := c.findRecordStores(ctx, names)
	if err != nil {
		ended.close()
		return nil, err
	}

	ended.leftovers = append(ended.leftovers, records...)
	return ended, nil
}

// findRecordStores returns a leftover for each store in which routes have claimed records.
func (c *Catalog) findRecordStores(ctx context.Context, names []string) (leftovers []connectors.Leftover, err error) {
	for _, name := range names {
		entry, err := c.findRoute(ctx, name)
		if entry == nil || err != nil {
			return leftovers, err
		}

		marks, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.ClaimedBy(entry.Route.UID))
		if err != nil {
			return nil, err
		}

		prefix := checkpoint.Key{Cluster: c.cfg.Cluster, RouteUID: entry.Route.UID}.Prefix()
		isListed := map[string]bool{}
		for _, kv := range marks {
			mark, err := lease.Decode[lease.Claimed](kv.Value)
			if err != nil || isListed[mark.Store] {
				continue
			}

			isListed[mark.Store] = true
			leftovers = append(leftovers, connectors.Leftover{
				Kind: "checkpoint records", Name: prefix + "*", Place: mark.Store, Advice: "they are small, and no other route reads them",
				Remove: func(ctx context.Context, _ connectors.EndedRoute) error {
					return c.removeRecords(ctx, name, mark.Store, prefix)
				},
			})
		}
	}

	return leftovers, nil
}

// removeRecords removes the records of a route from one store. The claimed marks stay, so a frozen
// run that returns finds a regression, and doesn't start from the beginning.
func (c *Catalog) removeRecords(ctx context.Context, name, identity, prefix string) error {
	if identity == coordinatorStore {
		_, err := c.commit(ctx, transaction{ops: []lease.Op{lease.DeletePrefix(c.cfg.Keys.Checkpoints() + prefix)}})
		return err
	}

	_, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return err
	}

	return c.withAllStores(ctx, def.Spec, func(stores []checkpoint.Store) error {
		for _, store := range stores {
			if remover, ok := store.(checkpoint.Remover); ok && store.Identity() == identity {
				return remover.Remove(ctx, prefix)
			}
		}

		return connectors.KeptError("mqb cannot delete records in this store")
	})
}

// coordinatorStore is the identity of the default store.
const coordinatorStore = "coordinator"

// inventories are those of the other routes, including paused ones.
type inventories []*inventory

func (all inventories) close() {
	for _, v := range all {
		v.close()
	}
}

func (c *Catalog) inspectOthers(ctx context.Context, ended *inventory) (others inventories, err error) {
	if !ended.connectorRemoves {
		return nil, nil
	}

	entries, err := c.List(ctx)
	for _, entry := range entries {
		if entry.Name == ended.entry.Name || c.isDrainer(entry) {
			continue
		}

		def, err := c.decodeStored(entry, entry.Route.Spec)
		other := &inventory{entry: entry}
		if err != nil {
			other.problem = err.Error()
		} else {
			c.askConnectors(other, def.Spec)
		}

		others = append(others, other)
	}

	return others, err
}

// checkUnused returns a connectors.KeptError if another route uses a leftover, or may use it.
func (all inventories) checkUnused(ctx context.Context, leftover connectors.Leftover) error {
	for _, other := range all {
		if slices.ContainsFunc(other.leftovers, func(theirs connectors.Leftover) bool { return maybeSame(ctx, leftover, theirs) }) {
			return connectors.KeptError(fmt.Sprintf("route %s uses it", other.entry.Name))
		}

		if other.problem != "" && strings.Contains(other.entry.Route.Spec, leftover.Name) {
			return connectors.KeptError(fmt.Sprintf("route %s may use it", other.entry.Name))
		}
	}

	return nil
}

// maybeSame is false only if two leftovers are certainly different. Two addresses may lead to one server.
func maybeSame(ctx context.Context, a, b connectors.Leftover) bool {
	if a.Kind != b.Kind || a.Name != b.Name {
		return false
	}

	if a.Place == b.Place || a.Locate == nil || b.Locate == nil {
		return true
	}

	first, firstErr := a.Locate(ctx)
	second, secondErr := b.Locate(ctx)
	return firstErr != nil || secondErr != nil || first == second
}
