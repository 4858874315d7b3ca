package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

const (
	// MaxVersions is how many versions of a route are kept, including the current one.
	MaxVersions = 10
	// maxVersionBytes is the size of the largest spec that is kept after it was replaced.
	maxVersionBytes = 256 << 10
)

type authorKey struct{}

// WithAuthor returns a context whose changes of routes are recorded under a name.
func WithAuthor(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, authorKey{}, name)
}

func newChange(ctx context.Context, generation uint64, note string) lease.Change {
	author, _ := ctx.Value(authorKey{}).(string)
	return lease.Change{Generation: generation, By: author, At: time.Now().UTC().Truncate(time.Second), Note: note}
}

// version returns the current version. Older releases don't store who made it.
func (e Entry) version() lease.Version {
	version := lease.Version{Change: e.Route.Change, UID: e.Route.UID, Spec: e.Route.Spec}
	if version.Generation == 0 {
		version.Generation = e.Route.Generation
	}

	return version
}

// keepVersion copies a spec that is about to be replaced, and removes the oldest copies. It writes nothing if
// the route has changed, since the replacement then fails too.
func (c *Catalog) keepVersion(ctx context.Context, entry Entry) error {
	version := entry.version()
	if len(version.Spec) > maxVersionBytes {
		return nil
	}

	kept, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Versions(entry.Name))
	if err != nil {
		return fmt.Errorf("list the versions of route %s: %w", entry.Name, err)
	}

	key := c.cfg.Keys.Version(entry.Name, version.Generation)
	ops := []lease.Op{lease.Put(key, lease.Encode(version))}
	room := MaxVersions - 1
	for _, kv := range slices.Backward(kept) {
		old, err := lease.Decode[lease.Version](kv.Value)
		switch {
		case kv.Key == key:
		case err == nil && old.UID == version.UID && room > 0:
			room--
		default: // too old, or of a route with this name that an older release has deleted
			ops = append(ops, lease.Delete(kv.Key))
		}
	}

	_, err = c.commit(ctx, transaction{[]lease.Compare{lease.ModRevisionIs(c.cfg.Keys.Route(entry.Name), entry.Revision)}, ops})
	if err != nil {
		return fmt.Errorf("keep the version of route %s: %w", entry.Name, err)
	}

	return nil
}

// readVersions returns the versions of a route, the current one last.
func (c *Catalog) readVersions(ctx context.Context, entry Entry) (versions []lease.Version, err error) {
	if spec := c.storedOutboxSpec(&entry); spec != nil && spec.IsDrainer() {
		intake := spec.Outbox.Intake.Name
		return nil, &Refusal{Route: entry.Name, Reason: "it has the versions of route " + intake + ", whose outbox it drains", Hint: "name route " + intake}
	}

	kept, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Versions(entry.Name))
	if err != nil {
		return nil, fmt.Errorf("list the versions of route %s: %w", entry.Name, err)
	}

	current := entry.version()
	for _, kv := range kept {
		version, err := lease.Decode[lease.Version](kv.Value)
		if err == nil && version.UID == current.UID && version.Generation < current.Generation {
			versions = append(versions, version)
		}
	}

	return append(versions[max(0, len(versions)-MaxVersions+1):], current), nil
}

// Version is a spec that a route has, or had.
type Version struct {
	lease.Change
	// Spec is masked. It is "" if this node can't decode it.
	Spec      string
	Guarantee route.Guarantee
	// Diff compares it with the version before. It is empty for the oldest one.
	Diff []route.Difference
}

// Versions returns the versions of a route, the current one last.
func (c *Catalog) Versions(ctx context.Context, name string) ([]Version, error) {
	entry, err := c.Get(ctx, name)
	if err != nil {
		return nil, err
	}

	stored, err := c.readVersions(ctx, entry)
	if err != nil {
		return nil, err
	}

	versions := make([]Version, len(stored))
	var previous *route.Spec
	for i, version := range stored {
		versions[i].Change = version.Change
		def, err := c.decodeStored(entry, version.Spec)
		if err == nil {
			versions[i].Spec, versions[i].Guarantee = def.Spec.Masked(), def.inferred.Guarantee
		}

		if err == nil && previous != nil {
			versions[i].Diff = route.Diff(previous, def.Spec)
		}

		previous = def.Spec
	}

	return versions, nil
}

// RollbackOptions are the options of Rollback.
type RollbackOptions struct {
	// To is the generation of a version. 0 means the version before the current one.
	To       uint64
	Position Position
	DryRun   bool
}

// Rollback applies an earlier version of a route as a new one, with all checks of Apply.
func (c *Catalog) Rollback(ctx context.Context, name string, opts RollbackOptions) ([]Result, error) {
	entry, err := c.Get(ctx, name)
	if err != nil {
		return nil, err
	}

	versions, err := c.readVersions(ctx, entry)
	if err != nil {
		return nil, err
	}

	at, missing := len(versions)-2, "it has no earlier version"
	if opts.To != 0 {
		at = slices.IndexFunc(versions, func(version lease.Version) bool { return version.Generation == opts.To })
		missing = fmt.Sprintf("it has no version of generation %d", opts.To)
	}

	if at < 0 {
		return nil, &Refusal{Route: name, Reason: missing, Hint: fmt.Sprintf("mqbctl versions %s lists the last %d", name, MaxVersions)}
	}

	// A normalized spec has each value on one line, so it can be indented.
	quotedName, _ := json.Marshal(name)
	file := fmt.Sprintf("routes:\n  %s:\n    %s", quotedName, strings.ReplaceAll(versions[at].Spec, "\n", "\n    "))
	return c.Apply(ctx, []byte(file), ApplyOptions{
		Position: opts.Position, DryRun: opts.DryRun, File: fmt.Sprintf("generation %d", versions[at].Generation),
		note: fmt.Sprintf("rollback to %d", versions[at].Generation),
	})
}

// describeChange adds the differences between a stored route and def to a result. entry is nil for a new route.
func (c *Catalog) describeChange(res *Result, entry *Entry, def definition) {
	if entry == nil {
		res.Diff = route.Diff(nil, def.Spec)
		return
	}

	if entry.Route.Spec == def.YAML {
		return
	}

	if old, err := c.decodeStored(*entry, entry.Route.Spec); err == nil {
		res.Diff, res.Weaker = route.Diff(old.Spec, def.Spec), append(weakerGuarantees(old.inferred, def.inferred), res.Weaker...)
		res.Weaker = append(res.Weaker, c.describeLeftStates(old.Spec, def.Spec)...)
	}
}

// weakerGuarantees names the guarantees that a change lowers. The weakest output decides for the route, so
// another output may get weaker while the route doesn't.
func weakerGuarantees(old, next route.Inference) (weaker []string) {
	if next.Guarantee.Compare(old.Guarantee) < 0 {
		return []string{fmt.Sprintf("the guarantee gets weaker: %s becomes %s", old.Guarantee, next.Guarantee)}
	}

	for _, leg := range next.Legs {
		for _, was := range old.Legs {
			if was.Name == leg.Name && leg.Guarantee.Compare(was.Guarantee) < 0 {
				weaker = append(weaker, fmt.Sprintf("the guarantee of output %s gets weaker: %s becomes %s", leg.Name, was.Guarantee, leg.Guarantee))
			}
		}
	}

	return weaker
}
