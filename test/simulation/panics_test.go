package simulation

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/hook/actorhook"
	"github.com/mqbridge/mqb/lease"
)

// seedsForAllPoints is how many seeds must draw each point. Some are rare, and depend on the order of goroutines.
const seedsForAllPoints = 1000

// TestActorsPanic adds panics of actors to the faults of TestSeeds. Afterwards each partition must run again,
// and each record must be in its sink once.
func TestActorsPanic(t *testing.T) {
	t.Setenv("SIMULATED_PASSWORD", secret)
	points, drawn := listPoints(t), &tally{counts: map[actorhook.Point]int{}}

	var seeds atomic.Int64
	runSeeds(t, len(points), func(t *testing.T, seed uint64) {
		seeds.Add(1)
		w := newWorld(t, seed)
		defer w.reportFailures()
		defer w.stopAll()

		w.saboteur = &saboteur{target: points[seed%uint64(len(points))], drawn: drawn}
		w.routes[w.rng.IntN(len(w.routes))].sleeps = w.rng.IntN(2) == 0
		w.routes[w.rng.IntN(len(w.routes))].password = "${secret:env:SIMULATED_PASSWORD}" // it is watched after a failure

		w.start()
		w.faulty.Store(true)
		w.runActions(8+w.rng.IntN(7), 15*time.Second, w.runAction)
		w.finish()
		w.checkOwnersWork()
	})

	for _, point := range points {
		t.Logf("%5d panics at %+v", drawn.counts[point], point)
		if drawn.counts[point] == 0 && seeds.Load() >= seedsForAllPoints {
			t.Errorf("no panic was drawn at %+v", point)
		}
	}

	for point := range drawn.counts {
		if !slices.Contains(points, point) {
			t.Errorf("listPoints lacks %+v", point)
		}
	}

	if len(drawn.counts) == 0 {
		t.Error("no actor has panicked")
	}
}

// listPoints reads the source of the actors, so that the test demands a panic for each new message too.
// It finds the cases of their methods receive, and the work that they name in calls of guard.
func listPoints(t *testing.T) (points []actorhook.Point) {
	paths, _ := filepath.Glob("../../actors/*.go")
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}

		for _, declaration := range file.Decls {
			actor, works := findWork(declaration)
			for _, work := range works {
				if point := (actorhook.Point{Actor: actor, Work: work}); !slices.Contains(points, point) {
					points = append(points, point, actorhook.Point{Actor: actor, Work: work, IsDone: true})
				}
			}
		}
	}

	return points
}

// findWork returns nothing unless the declaration is a method of an actor.
func findWork(declaration ast.Decl) (actor string, works []string) {
	method, isFunction := declaration.(*ast.FuncDecl)
	if !isFunction || method.Recv == nil {
		return "", nil
	}

	actor, isActor := strings.CutSuffix(strings.TrimPrefix(types.ExprString(method.Recv.List[0].Type), "*"), "Actor")
	if !isActor {
		return "", nil
	}

	for node := range ast.Preorder(method) {
		if clause, ok := node.(*ast.CaseClause); ok && method.Name.Name == "receive" {
			for _, message := range clause.List {
				works = append(works, types.ExprString(message))
			}
		}

		if call, ok := node.(*ast.CallExpr); ok && strings.HasSuffix(types.ExprString(call.Fun), ".guard") {
			works = append(works, strings.Trim(types.ExprString(call.Args[0]), `"`))
		}
	}

	return actor, works
}

// tally counts the panics of all seeds.
type tally struct {
	mu     sync.Mutex
	counts map[actorhook.Point]int
}

func (t *tally) add(point actorhook.Point) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.counts[point]++
}

// sabotage is the value of a planned panic.
type sabotage struct{}

// saboteur makes actors panic while the world is faulty: often at its target, and now and then anywhere else.
type saboteur struct {
	target actorhook.Point
	drawn  *tally
}

// newScope returns the scope of a process. As with calls, the seed and the number of a visit decide.
func (s *saboteur) newScope(p *process) *connectors.Scope {
	scope := new(connectors.Scope)
	actorhook.Of(scope).At = func(point actorhook.Point) {
		chance := 0.01
		if point == s.target {
			chance = 0.6
		}

		if p.drawRandom(fmt.Sprint(point)).Float64() < chance && p.w.faulty.Load() && !p.isDead() {
			p.w.addEvent("%s panics at %+v", p.name, point)
			s.drawn.add(point)
			panic(sabotage{})
		}
	}

	return scope
}

// checkOwnersWork checks that no partition has kept an owner that doesn't work on it.
func (w *world) checkOwnersWork() {
	for _, simRoute := range w.routes {
		for i := range simRoute.logs {
			kv, _, err := w.operator.Get(w.t.Context(), w.keys.Owner(simRoute.name, partitionID(i)))
			if err != nil {
				w.t.Fatal(err)
			}

			if kv == nil {
				continue
			}

			owner, _ := lease.Decode[lease.Owner](kv.Value)
			isPartition := func(s lease.PartitionStatus) bool { return s.Route == simRoute.name && s.Partition == partitionID(i) }
			if node := w.alive[owner.Node]; node != nil && node.instance() == owner.Instance && !node.isLost() && !slices.ContainsFunc(node.status(), isPartition) {
				w.failf("%s owns %s/%s, and doesn't run it\n%s", owner.Node, simRoute.name, partitionID(i), w.describe())
			}
		}
	}
}
