package assembly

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

// ListedStage is the stage of a middleware that the route lists.
type ListedStage struct {
	connectors.Stage
	Middleware *route.Middleware
	share      *sparecpu.Share // nil unless it is pure
}

// Entry is a step at which a dead letter can enter the route again. It is named after the type of
// its middleware, and not its position, so that the name outlasts most fixes of the route.
type Entry struct {
	Name string
	// branch is nil for a step before the output.
	branch *Branch
	// passed is the number of stages before the step, in the branch or in the runtime.
	passed int
	// script is nil unless the step runs code.
	script codestep.Config
}

// nameEntries names all steps of the route.
func (rt *Runtime) nameEntries() {
	rt.Entries = []Entry{{Name: letter.EntryInput}}
	names := pipeline.Entries{End: letter.EntryOutput}
	for i, stage := range rt.Stages {
		side := letter.EntryOutput
		for at := range rt.Spec.Input.Middlewares {
			if stage.(ListedStage).Middleware == &rt.Spec.Input.Middlewares[at] {
				side = letter.EntryInput
			}
		}

		names.Middlewares = append(names.Middlewares, rt.addStageEntry(side, stage, Entry{passed: i}))
	}

	if rt.Output == nil {
		rt.Entries = append(rt.Entries, Entry{Name: letter.EntryOutput, passed: len(rt.Stages)})
	} else {
		first := len(rt.Entries)
		rt.nameBranch(rt.Output, 0)
		names.End = rt.Entries[first].Name
	}

	names.Peers = map[string]string{}
	for _, entry := range rt.Entries {
		names.Peers[entry.Name] = rt.PeersOf(entry.Name).Encode()
	}

	rt.Output.walk(func(b *Branch) { b.entries.Peers = names.Peers })
	rt.DeadLetters.Entries = names
}

// PeersOf returns the scripts that are numbered together with an entry. Steps of other types have no names
// by which a letter could find them.
func (rt *Runtime) PeersOf(name string) (peers steppath.Peers) {
	first, _ := steppath.SplitEntry(name)
	for _, entry := range rt.Entries {
		if own, _ := steppath.SplitEntry(entry.Name); own == first && entry.script != nil {
			peers = append(peers, entry.script.CodeName())
		}
	}

	return peers
}

func (rt *Runtime) nameBranch(b *Branch, depth int) {
	b.entries.End = letter.EntryOutput
	if depth > 0 {
		leg := b.Legs()[0]
		path := strings.Split(strings.ReplaceAll(leg.Name, ":", "%3A"), "/")
		b.entries.End += "/" + strings.Join(path[:len(path)-(len(leg.Through)-depth)], "/")
	}

	for i, stage := range b.Stages {
		b.entries.Middlewares = append(b.entries.Middlewares, rt.addStageEntry(b.entries.End, stage, Entry{branch: b, passed: i}))
	}

	rt.Entries = append(rt.Entries, Entry{Name: b.entries.End, branch: b, passed: len(b.Stages)})
	for _, to := range b.To {
		rt.nameBranch(to, depth+1)
	}
}

// addStageEntry adds the entry of a stage, and returns its name.
func (rt *Runtime) addStageEntry(part string, stage connectors.Stage, entry Entry) string {
	name := part + ":blank_lines"
	if listed, ok := stage.(ListedStage); ok {
		name = part + ":" + listed.Middleware.Type
		entry.script, _ = listed.Middleware.Config.(codestep.Config)
	}

	entry.Name = name
	for n := 2; rt.FindEntry(entry.Name) != nil; n++ {
		entry.Name = steppath.JoinEntry(name, n-1)
	}

	rt.Entries = append(rt.Entries, entry)
	return entry.Name
}

// FindEntry returns the entry with a name, or nil.
func (rt *Runtime) FindEntry(name string) *Entry {
	if at := slices.IndexFunc(rt.Entries, func(e Entry) bool { return e.Name == name }); at >= 0 {
		return &rt.Entries[at]
	}

	return nil
}

// walk calls visit for b and all branches below it. b may be nil.
func (b *Branch) walk(visit func(*Branch)) {
	if b == nil {
		return
	}

	visit(b)
	for _, to := range b.To {
		to.walk(visit)
	}
}

// Legs returns the legs at or below b, which may be nil.
func (b *Branch) Legs() (legs []*Leg) {
	b.walk(func(b *Branch) {
		if b.leg != nil {
			legs = append(legs, b.leg)
		}
	})

	return legs
}

// From returns the part of the route that begins at an entry. It shares the connections of rt.
func (rt *Runtime) From(entry *Entry) *Runtime {
	rest, passed := *rt, entry.passed
	if entry.branch != nil {
		branch := *entry.branch
		branch.Stages, branch.entries.Middlewares = branch.Stages[passed:], branch.entries.Middlewares[passed:]
		rest.Output, rest.Legs, passed = &branch, branch.Legs(), len(rt.Stages)
	}

	rest.Stages, rest.DeadLetters.Entries.Middlewares = rt.Stages[passed:], rt.DeadLetters.Entries.Middlewares[passed:]
	return &rest
}

// Middlewares returns the listed middlewares in the order of their entries.
func (rt *Runtime) Middlewares() (list []*route.Middleware) {
	stages := slices.Clone(rt.Stages)
	rt.Output.walk(func(b *Branch) { stages = append(stages, b.Stages...) })
	for _, stage := range stages {
		if listed, ok := stage.(ListedStage); ok {
			list = append(list, listed.Middleware)
		}
	}

	return list
}
