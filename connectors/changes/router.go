package changes

import (
	"log/slog"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Router divides changes between the branches of a composed output. A row that leaves a case of a switch is
// removed there, and branches that only append get no removals. A tombstone goes to each case that its value may
// have taken. It is safe for concurrent use.
type Router struct {
	config *route.SwitchConfig // nil for other outputs
	paths  []*route.ChangePath // of each branch, nil if it takes no removals
	// truncateFilters has route.Spec.TruncateFilterAt for each branch of a switch.
	truncateFilters []func(*message.Batch, int) bool
	// conditions has the test of each branch, if a switch reads payloads.
	conditions []route.Condition
	hasPaths   bool
	warning    *steppath.TombstoneWarning // may be nil
	log        *slog.Logger

	mu        sync.Mutex
	selectors []*Selector     // of each branch of a switch, or nil
	sharing   map[[2]int]bool // whether two branches write to the same table
	spare     *message.Batch
}

// NewRouter returns the router of a composed output, or nil if no branch applies changes by key and no case reads payloads.
func NewRouter(spec *route.Spec, output route.Composed, node *connectors.Scope, log *slog.Logger) *Router {
	r := &Router{sharing: map[[2]int]bool{}, spare: message.NewBatch()}
	if r.config, _ = output.(*route.SwitchConfig); r.config != nil {
		r.config.WarnTo(log)
	}

	for i, branch := range output.Branches() {
		if r.paths = append(r.paths, spec.ChangePathAt(output, branch.Endpoint)); r.config != nil {
			r.selectors = append(r.selectors, NewSelector(r.paths[i], r.config.ConditionOf(i), r.config.SelectsBy(), node, log))
			r.truncateFilters = append(r.truncateFilters, spec.TruncateFilterAt(output, branch.Endpoint))
			if reads := r.config.SelectsBy(); readsPayload(&reads) {
				r.conditions = append(r.conditions, r.config.ConditionOf(i))
			}
		}
	}

	if r.hasPaths = slices.ContainsFunc(r.paths, func(path *route.ChangePath) bool { return path != nil }); !r.hasPaths && r.conditions == nil {
		return nil
	}

	r.warning, r.log = steppath.NewTombstoneWarning(spec, output, "switch"), log
	return r
}

// Within makes a new router follow the limits of a run, and returns it. r may be nil.
func (r *Router) Within(claim connectors.Claim) *Router {
	for i := 0; r != nil && i < len(r.selectors); i++ {
		r.selectors[i] = r.selectors[i].Within(claim)
	}

	return r
}

// IsSwitch reports whether Choose must make the choices. r may be nil.
func (r *Router) IsSwitch() bool { return r != nil && r.config != nil }

// Choose replaces route.SwitchConfig.Choose. It returns the branch that gets message i as it is, or -1. It also
// refuses a change whose removals can't be made.
func (r *Router) Choose(batch *message.Batch, i int) (chosen int, err error) {
	if chosen, err = r.config.Choose(batch, i); err != nil && r.conditions != nil && batch.IsTombstone(i) {
		return -1, nil
	}

	if !r.hasPaths {
		return chosen, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if route.IsRemoval(batch, i) || chosen >= 0 && r.rejectsTruncate(batch, i, chosen) {
		chosen = -1
	}

	for branch, selector := range r.selectors {
		if !selector.judges(batch, i) {
			continue
		}

		if err = selector.checkUpdate(err); err == nil {
			_, err = r.buildRemoval(batch, i, chosen, branch)
		}

		if err != nil {
			return -1, err
		}
	}

	return chosen, err
}

// getsTombstone reports whether a branch gets message i, for which Choose has returned -1.
func (r *Router) getsTombstone(batch *message.Batch, i, branch int) bool {
	return r.conditions != nil && batch.IsTombstone(i) && MayHaveMatched(r.conditions[branch], batch, i)
}

func (r *Router) rejectsTruncate(batch *message.Batch, i, branch int) bool {
	return r.truncateFilters[branch] != nil && r.truncateFilters[branch](batch, i)
}

// buildRemoval builds none if the chosen branch writes to the same table, since that replaces the row.
func (r *Router) buildRemoval(batch *message.Batch, i, chosen, branch int) (isNeeded bool, err error) {
	if r.config == nil || chosen == branch || !r.selectors[branch].judges(batch, i) || r.rejectsTruncate(batch, i, branch) {
		return false, nil
	}

	if chosen >= 0 {
		pair := [2]int{chosen, branch}
		if _, ok := r.sharing[pair]; !ok {
			r.sharing[pair] = r.paths[branch].SharesRows(r.paths[chosen])
		}

		if r.sharing[pair] && r.selectors[branch].op == message.OpUpdate {
			return false, nil
		}
	}

	return r.selectors[branch].buildRemoval()
}

// Removes reports whether a message without a chosen branch is or causes a removal, or is a tombstone for some
// branches. r may be nil.
func (r *Router) Removes(batch *message.Batch, i int) bool {
	if r == nil {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	for branch := range r.selectors {
		if isNeeded, _ := r.buildRemoval(batch, i, -1, branch); isNeeded || r.getsTombstone(batch, i, branch) {
			return true
		}
	}

	return r.hasPaths && route.IsRemoval(batch, i)
}

// Concerns reports whether a batch needs Share, because it changes existing rows or has a tombstone. r may be nil.
func (r *Router) Concerns(batch *message.Batch) bool {
	if r != nil && r.conditions != nil && batch.HasTombstone() {
		return true
	}

	return r != nil && r.hasPaths && slices.ContainsFunc(r.paths, func(path *route.ChangePath) bool {
		for i := range batch.Len() {
			if OpOf(path, batch, i) >= message.OpUpdate {
				return true
			}
		}

		return false
	})
}

// Share gives part the messages for a branch. part is empty, or the batch itself. choices has the chosen branch of
// each message, and is nil for a fanout.
func (r *Router) Share(part, batch *message.Batch, choices []int, branch int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.spare.Clear()
	for i := range batch.Len() {
		isUntested := choices != nil && choices[i] < 0 && r.getsTombstone(batch, i, branch)
		if isUntested {
			r.warning.Warn(r.log)
		}

		if choices == nil || choices[i] == branch || isUntested {
			if !r.hasPaths || r.paths[branch] != nil || !route.IsRemoval(batch, i) {
				r.spare.AppendFrom(batch, i)
			}
		} else if isNeeded, _ := r.buildRemoval(batch, i, choices[i], branch); isNeeded {
			r.selectors[branch].finishRemoval()
			r.spare.AppendFrom(r.selectors[branch].old, 0)
		}
	}

	part.Exchange(r.spare)
}
