package actors

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/route"
)

// listedStage is the stage of a middleware that the route lists.
type listedStage struct {
	connectors.Stage
	middleware *route.Middleware
	share      *sparecpu.Share // nil unless it is pure
}

// replayEntry is a step at which a dead letter can enter the route again. It is named after the type of
// its middleware, and not its position, so that the name outlasts most fixes of the route.
type replayEntry struct {
	name string
	// branch is nil for a step before the output.
	branch *branchRuntime
	// passed is the number of stages before the step, in the branch or in the runtime.
	passed int
	// script is nil unless the step runs code.
	script codestep.Config
}

// nameEntries names all steps of the route.
func (rt *runtime) nameEntries() {
	rt.entries = []replayEntry{{name: letter.EntryInput}}
	names := pipeline.Entries{End: letter.EntryOutput}
	for i, stage := range rt.stages {
		side := letter.EntryOutput
		for at := range rt.spec.Input.Middlewares {
			if stage.(listedStage).middleware == &rt.spec.Input.Middlewares[at] {
				side = letter.EntryInput
			}
		}

		names.Middlewares = append(names.Middlewares, rt.addStageEntry(side, stage, replayEntry{passed: i}))
	}

	if rt.output == nil {
		rt.entries = append(rt.entries, replayEntry{name: letter.EntryOutput, passed: len(rt.stages)})
	} else {
		first := len(rt.entries)
		rt.nameBranch(rt.output, 0)
		names.End = rt.entries[first].name
	}

	names.Peers = map[string]string{}
	for _, entry := range rt.entries {
		names.Peers[entry.name] = rt.peersOf(entry.name).Encode()
	}

	rt.output.walk(func(b *branchRuntime) { b.entries.Peers = names.Peers })
	rt.deadLetters.entries = names
}

// peersOf returns the scripts that are numbered together with an entry. Steps of other types have no names
// by which a letter could find them.
func (rt *runtime) peersOf(name string) (peers steppath.Peers) {
	first, _ := steppath.SplitEntry(name)
	for _, entry := range rt.entries {
		if own, _ := steppath.SplitEntry(entry.name); own == first && entry.script != nil {
			peers = append(peers, entry.script.CodeName())
		}
	}

	return peers
}

func (rt *runtime) nameBranch(b *branchRuntime, depth int) {
	b.entries.End = letter.EntryOutput
	if depth > 0 {
		leg := b.legs()[0]
		path := strings.Split(strings.ReplaceAll(leg.Name, ":", "%3A"), "/")
		b.entries.End += "/" + strings.Join(path[:len(path)-(len(leg.Through)-depth)], "/")
	}

	for i, stage := range b.stages {
		b.entries.Middlewares = append(b.entries.Middlewares, rt.addStageEntry(b.entries.End, stage, replayEntry{branch: b, passed: i}))
	}

	rt.entries = append(rt.entries, replayEntry{name: b.entries.End, branch: b, passed: len(b.stages)})
	for _, to := range b.to {
		rt.nameBranch(to, depth+1)
	}
}

// addStageEntry adds the entry of a stage, and returns its name.
func (rt *runtime) addStageEntry(part string, stage connectors.Stage, entry replayEntry) string {
	name := part + ":blank_lines"
	if listed, ok := stage.(listedStage); ok {
		name = part + ":" + listed.middleware.Type
		entry.script, _ = listed.middleware.Config.(codestep.Config)
	}

	entry.name = name
	for n := 2; rt.findEntry(entry.name) != nil; n++ {
		entry.name = steppath.JoinEntry(name, n-1)
	}

	rt.entries = append(rt.entries, entry)
	return entry.name
}

func (rt *runtime) findEntry(name string) *replayEntry {
	if at := slices.IndexFunc(rt.entries, func(e replayEntry) bool { return e.name == name }); at >= 0 {
		return &rt.entries[at]
	}

	return nil
}

// walk calls visit for b and all branches below it. b may be nil.
func (b *branchRuntime) walk(visit func(*branchRuntime)) {
	if b == nil {
		return
	}

	visit(b)
	for _, to := range b.to {
		to.walk(visit)
	}
}

func (b *branchRuntime) legs() (legs []*legRuntime) {
	b.walk(func(b *branchRuntime) {
		if b.leg != nil {
			legs = append(legs, b.leg)
		}
	})

	return legs
}

// from returns the part of the route that begins at an entry. It shares the connections of rt.
func (rt *runtime) from(entry *replayEntry) *runtime {
	rest, passed := *rt, entry.passed
	if entry.branch != nil {
		branch := *entry.branch
		branch.stages, branch.entries.Middlewares = branch.stages[passed:], branch.entries.Middlewares[passed:]
		rest.output, rest.legs, passed = &branch, branch.legs(), len(rt.stages)
	}

	rest.stages, rest.deadLetters.entries.Middlewares = rt.stages[passed:], rt.deadLetters.entries.Middlewares[passed:]
	return &rest
}

// middlewares returns the listed middlewares in the order of their entries.
func (rt *runtime) middlewares() (list []*route.Middleware) {
	stages := slices.Clone(rt.stages)
	rt.output.walk(func(b *branchRuntime) { stages = append(stages, b.stages...) })
	for _, stage := range stages {
		if listed, ok := stage.(listedStage); ok {
			list = append(list, listed.middleware)
		}
	}

	return list
}

// repeatObstacle says why a letter of the step refusedAt can't enter at another one, or returns "". A middleware
// that remembers the record would count it twice, or drop it as a duplicate. The letter would be lost then.
func (rt *runtime) repeatObstacle(entry *replayEntry, refusedAt string) string {
	if refusedAt == letter.EntryRead || refusedAt == entry.name {
		return ""
	}

	var unseen []*route.Middleware
	ahead := rt.from(entry).middlewares()
	if own := rt.findEntry(refusedAt); own != nil {
		unseen = rt.from(own).middlewares()
	} else if strings.Contains(entry.name, ":") && len(ahead) > 0 {
		unseen = ahead[:1] // only the user knows, and has named this middleware
	}

	for _, m := range ahead {
		if m.Capabilities().Remembers && !slices.Contains(unseen, m) {
			return m.Type + " may remember the record, and take the letter for a second one (enter after it with --at)"
		}
	}

	return ""
}

// replayObstacle says why letters can't pass through the runtime beside the route's own runs, or returns "".
func (rt *runtime) replayObstacle() string {
	for _, m := range rt.middlewares() {
		if c := m.Capabilities(); c.Stateful || c.Shape == route.ShapeHold {
			return m.Type + " keeps its state in the memory of the running route, so a replay can't pass it (enter after it with --at)"
		}
	}

	if slices.ContainsFunc(rt.legs, func(leg *legRuntime) bool { return leg.Endpoint.SinkCapabilities().Replies }) {
		return "the output answers callers, who no longer wait (enter at another output with --at)"
	}

	return ""
}
