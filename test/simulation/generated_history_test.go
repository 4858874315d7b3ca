package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

// generatedNodes run a generated route.
var generatedNodes = nodes[:2]

// stallTimeout is how long a route may take after everything has healed. It covers the time for which
// deduplication waits for each partition of deleted routes.
const stallTimeout = 4 * time.Minute

// generated is a history of one route that was drawn from the seed.
type generated struct {
	w *world
	drawer
	// first is the plan at the start, and plan the current one. Only the outputs and the batch size change.
	first, plan routePlan
	types       *connectors.Registry // of the operator
	inputs      []*inputPartition
	outside     *outside
	databases   map[string]checkpoint.Store
	states      sync.Map
	oracle      oracle
	actions     []action
}

func newGenerated(w *world) *generated {
	g := &generated{w: w, drawer: drawer{Rand: w.rng}, outside: newOutside(), oracle: newOracle(),
		databases: map[string]checkpoint.Store{"main": memory.New(), "second": memory.New(), "apart": memory.New()}}
	w.generated, g.types = g, g.registry(nil)
	w.ledger.allowRestore() // a route that is created again counts its epochs from the start
	w.catalog = catalog.New(catalog.Config{
		Coordinator: w.operator, Keys: w.keys, Cluster: clusterName, Registry: g.types,
		OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			return actors.OpenStore(ctx, g.types, spec, connectors.Env{}, w.operator, w.keys)
		},
		NewID: func() string { return g.newID("id") },
	})
	return g
}

// registry has the real middlewares, and the inputs and outputs of one process. p is nil for the operator.
func (g *generated) registry(p *process) *connectors.Registry {
	var types []connectors.Type
	for name, capabilities := range map[string]route.SourceCapabilities{
		"stream": {Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Locality: route.Shared},
		"queue":  {Resume: route.ResumeByRedelivery, StableIdentity: true, Locality: route.Shared},
	} {
		types = append(types, connectors.Type{
			EndpointType: route.EndpointType{Name: name, NewConfig: func() any { return new(emptyConfig) }, Source: func(any) route.SourceCapabilities { return capabilities }},
			NewSource: func(any, connectors.Site) (connectors.Source, error) {
				return &input{g: g, p: p, isQueue: name == "queue"}, nil
			},
		})
	}

	for kind, declare := range outputKinds {
		types = append(types, connectors.Type{
			EndpointType: route.EndpointType{Name: kind, NewConfig: func() any { return new(outputConfig) }, Sink: func(config any) route.SinkCapabilities {
				capabilities := declare(config.(*outputConfig))
				capabilities.Durable, capabilities.Locality = true, route.Shared
				return capabilities
			}},
			NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
				sink := &output{outputConfig: config.(*outputConfig), g: g, p: p, kind: kind, site: site}
				if kind == "table" {
					return tableOutput{sink}, nil
				}

				return sink, nil
			},
		})
	}

	return connectors.NewRegistry(types, middleware.TypesWithState(func(_ context.Context, url string, options state.Options) (state.Store, error) {
		return g.openState(p, url, options), nil
	}))
}

// runHistory runs the route through failures and changes. Then everything heals, and it must finish.
func (g *generated) runHistory() {
	for g.first = g.drawRoute(); !g.apply(g.first, catalog.PositionAuto); g.first = g.drawRoute() {
		if g.lastID > 2000 {
			g.w.t.Fatalf("no valid route: %s", strings.Join(g.w.story, "\n"))
		}
	}

	g.start()
	g.w.faulty.Store(!g.oneIn(4))
	g.runActions()
	g.finish()
}

// start creates the input of the applied route, and starts the nodes.
func (g *generated) start() {
	for range g.first.partitions {
		g.inputs = append(g.inputs, &inputPartition{log: newLog(), acknowledged: map[int64]bool{}, settledBy: map[string]int64{}})
	}

	g.growInputs(6)
	for _, name := range generatedNodes {
		g.w.startNode(name)
	}
}

// finish heals everything, waits for the route, and checks its outputs.
func (g *generated) finish() {
	g.w.addEvent("everything heals")
	g.w.faulty.Store(false)
	g.growInputs(3)

	// Outputs that were added must have at least the records that come after the route has settled.
	if g.waitDone() {
		g.oracle.noteLateRecords(g.inputEnds())
		g.growInputs(4)
	}

	if !g.w.failed() && g.waitDone() {
		g.checkOutputs()
	}

	g.w.stopAll()
}

func (g *generated) later(delay time.Duration, do func()) {
	g.actions = append(g.actions, action{time.Since(g.w.began) + delay, do})
}

func (g *generated) within(limit time.Duration) time.Duration {
	return time.Duration(g.Int64N(int64(limit)))
}

func (g *generated) runActions() {
	for range 2 + g.IntN(4) {
		g.later(g.within(5*time.Second), g.runEpisode)
	}

	if g.w.seed%3 == 0 {
		g.later(g.within(3*time.Second), g.loseCoordinator)
	}

	for len(g.actions) > 0 {
		slices.SortStableFunc(g.actions, func(a, b action) int { return int(a.at - b.at) })
		next := g.actions[0]
		g.actions = g.actions[1:]
		<-time.After(next.at - time.Since(g.w.began))
		synctest.Wait()
		next.do()
	}
}

// runEpisode adds records, and lets trouble and an operator meet them while they are under way.
func (g *generated) runEpisode() {
	if !g.oneIn(3) {
		g.failOutput()
	}

	if g.oneIn(2) {
		g.later(g.within(600*time.Millisecond), g.failNode)
	}

	if !g.oneIn(3) {
		g.later(g.within(1500*time.Millisecond), g.operate)
	}

	g.growInputs(10)
}

// loseCoordinator starts an outage, in which records arrive and an output may hang.
func (g *generated) loseCoordinator() {
	length := g.within(12 * time.Second)
	g.w.startOutage(g.later, length, g.oneIn(2))
	for range 3 {
		g.later(g.within(length+1), func() { g.growInputs(10) })
	}

	if id := g.oneOf(g.drawOutputOf(&g.plan).id, lettersID, wholeRoute); g.oneIn(2) {
		g.setFailure(id, isHanging)
		g.later(length, func() { g.setFailure(id, "") })
	}
}

func (g *generated) growInputs(most int64) {
	for _, partition := range g.inputs {
		partition.appendRecords(1 + g.Int64N(most))
	}

	g.w.addEvent("the input grows to %v", g.inputEnds())
}

func (g *generated) inputEnds() (ends []int64) {
	for _, partition := range g.inputs {
		_, end, _ := partition.bounds()
		ends = append(ends, end)
	}

	return ends
}

func (g *generated) drawOutputOf(plan *routePlan) *outputPlan {
	group := &plan.groups[g.IntN(len(plan.groups))]
	return &group.outputs[g.IntN(len(group.outputs))]
}

func (g *generated) failOutput() {
	id, how := g.drawOutputOf(&g.plan).id, g.oneOf(isDown, isBroken, isFull, isFull)
	if g.oneIn(6) {
		id = g.oneOf(lettersID, lettersID, inputID)
	}

	g.setFailure(id, how)
	g.later(500*time.Millisecond+g.within(3*time.Second), func() { g.setFailure(id, "") })
}

func (g *generated) setFailure(id, failure string) {
	g.w.addEvent("%s is %q", id, failure)
	g.outside.mu.Lock()
	defer g.outside.mu.Unlock()
	g.outside.failures[id] = failure
}

func (g *generated) failNode() {
	w, name := g.w, g.oneOf(generatedNodes...)
	process := w.alive[name]
	switch {
	case process == nil:
	case g.oneIn(2):
		w.addEvent("%s crashes", name)
		w.crashNode(name)
		g.later(g.within(2*time.Second), func() { w.startNode(name) })
	default:
		before := g.oneOf("", "output write", "state save", "coordinator txn")
		w.addEvent("%s freezes before %q", name, before)
		process.freeze(before)
		g.later(g.within(7*time.Second), func() { w.addEvent("%s thaws", name); process.thaw() })
	}
}

// operate does one thing that an operator may do at any time.
func (g *generated) operate() {
	next := g.plan.clone()
	group := &next.groups[g.IntN(len(next.groups))]
	switch draw := g.IntN(16); {
	case draw < 4:
		g.drawOutputOf(&next).tuning++
		if !g.apply(next, catalog.PositionKeep) {
			g.w.failf("tuning an output was refused")
		}
	case draw < 5:
		g.drawOutputOf(&next).name, next.batchSize = g.newID("name"), 2+g.IntN(8)
		g.apply(next, catalog.PositionKeep)
	case draw < 8:
		next.groups, next.isFanout = slices.Insert(next.groups, g.IntN(len(next.groups)+1), g.drawGroup(&next)), true
		g.apply(next, catalog.PositionKeep)
	case draw < 10:
		if id := group.id; len(next.groups) > 1 {
			next.groups = slices.DeleteFunc(next.groups, func(other groupPlan) bool { return other.id == id })
		}

		next.isFanout = len(next.groups) > 1
		g.apply(next, catalog.PositionKeep)
	case draw < 12 && group.switchBy != "":
		added := g.drawOutput(&next, group)
		added.condition = fmt.Sprintf("n %% 5 == %d", g.IntN(5))
		group.outputs = slices.Insert(group.outputs, g.IntN(len(group.outputs)), added)
		g.apply(next, catalog.PositionKeep)
	case draw < 14:
		g.skipRecords()
	default:
		g.startAgain(g.oneOf("reset", "delete", "earliest"), next)
	}
}

// apply reports whether the route was accepted. It fails the history if a valid route is refused for a
// reason that an operator wouldn't expect. TestAnOutputStaysUntilThePositionHasLeftItsDatabase pins the one that is expected.
func (g *generated) apply(plan routePlan, position catalog.Position) bool {
	text := plan.yaml()
	results, err := g.w.catalog.Apply(context.Background(), []byte(text), catalog.ApplyOptions{Position: position})
	if _, isInvalid := errors.AsType[*catalog.Invalid](err); isInvalid {
		g.w.addEvent("a route is invalid: %v", strings.ReplaceAll(err.Error(), "\n", " "))
		return false
	}

	if err == nil {
		err = results[0].Err
	}

	g.w.addEvent("apply with position %q: %v\n%s", position, err, text)
	if err != nil {
		if !strings.Contains(err.Error(), "let the route run first") {
			g.w.failf("apply: %v", err)
		}

		return false
	}

	decoded, err := route.Decode("r.yaml", []byte(text), g.types, route.Options{})
	if err != nil {
		g.w.t.Fatal(err)
	}

	g.oracle.notePlan(g.plan, plan, decoded.Routes[0], route.Infer(decoded.Routes[0], g.types))
	g.plan = plan
	return true
}

// skipRecords moves a partition forward with checkpoint set.
func (g *generated) skipRecords() {
	ctx, partition := context.Background(), g.IntN(len(g.inputs))
	records, _, err := g.w.catalog.Checkpoints(ctx, "r")
	at := slices.IndexFunc(records, func(cp catalog.Checkpoint) bool {
		return cp.Partition == partitionID(partition) && cp.Leg == route.LegOut
	})
	if err != nil || at < 0 || g.first.isQueue || records[at].Record.Series != g.series() {
		return
	}

	from, _ := records[at].Record.Position.Number()
	to := min(from+1+g.Int64N(3), g.inputEnds()[partition])
	_, _, err = g.w.catalog.SetPosition(ctx, "r", partitionID(partition), fmt.Sprint(to), false)
	g.w.addEvent("checkpoint set moves %s from %d to %d: %v", partitionID(partition), from, to, err)
	if err == nil {
		g.oracle.noteSkipped(partition, from, to)
	}
}

// startAgain starts a new series in one of three ways.
func (g *generated) startAgain(how string, next routePlan) {
	var err error
	g.w.addEvent("%s", how)
	switch how {
	case "reset":
		_, err = g.w.catalog.Reset(context.Background(), "r", "")
	case "delete":
		if err = g.w.catalog.Delete(context.Background(), "r"); err == nil {
			g.apply(next, catalog.PositionAuto)
		}
	default:
		if output := g.drawOutputOf(&next); output.kind == "table" && !slices.ContainsFunc(next.groups, func(group groupPlan) bool { return group.sharesTable }) {
			output.database = map[string]string{"main": "second", "second": "main"}[output.database]
		}

		next.batchSize++
		g.apply(next, catalog.PositionEarliest)
	}

	if err != nil {
		g.w.failf("%s: %v", how, err)
	}

	g.oracle.noteNewSeries(g.first)
}

func (g *generated) series() string {
	entry, err := g.w.catalog.Get(context.Background(), "r")
	if err != nil {
		g.w.t.Fatal(err)
	}

	return entry.Route.Series
}

// waitDone waits until the current version of the route has settled all records.
func (g *generated) waitDone() bool {
	series := g.series()
	for limit := time.Since(g.w.began) + stallTimeout; time.Since(g.w.began) < limit; <-time.After(500 * time.Millisecond) {
		if !slices.ContainsFunc(g.inputs, func(p *inputPartition) bool { return !p.isDone(series) }) && g.runsCurrentPlan() {
			return true
		}

		if g.oracle.lostGroup && g.asksForName() {
			g.nameAddedOutputs()
		}
	}

	g.w.failf("the route stalls\n%s", g.w.describe())
	return false
}

// asksForName reports whether a partition has stopped because an added output may replace a removed one. It
// sees both changes at once if it didn't run between them. TestATableWithoutANameThatChangesWhileItIsAheadGetsNoRowTwice pins that stop.
func (g *generated) asksForName() bool {
	for _, process := range g.w.alive {
		for _, status := range process.status() {
			if strings.Contains(status.Error, "it replaces an output that is ahead") {
				return true
			}
		}
	}

	return false
}

// nameAddedOutputs follows the hint of that error.
func (g *generated) nameAddedOutputs() {
	next, hasNamed := g.plan.clone(), false
	for _, group := range next.groups {
		for i, output := range group.outputs {
			if output.name == "" && (g.oracle.added[group.id] || g.oracle.gotCase[group.id]) {
				group.outputs[i].name, hasNamed = g.newID("name"), true
			}
		}
	}

	if hasNamed {
		g.apply(next, catalog.PositionKeep)
	}
}

// runsCurrentPlan reports whether all partitions run, and have their owner from the current generation.
func (g *generated) runsCurrentPlan() bool {
	entry, _ := g.w.catalog.Get(context.Background(), "r")
	owners, _, _ := g.w.operator.List(context.Background(), g.w.keys.Owners("r"))
	for _, kv := range owners {
		if owner, _ := lease.Decode[lease.Owner](kv.Value); owner.Generation != entry.Route.Generation {
			return false
		}
	}

	running := 0
	for _, process := range g.w.alive {
		for _, status := range process.status() {
			if status.State != lease.StateRunning || status.Counters.InFlight() != 0 {
				return false
			}

			running++
		}
	}

	return running == len(g.inputs)
}
