package actors

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// answerTimeout limits reportBlocker, which delays the release of the partition.
const answerTimeout = 5 * time.Second

func (a *attempt) asidePartition() aside.Partition {
	cfg, id := &a.node.cfg, a.want.Partition.ID
	partition := aside.Store{Coordinator: cfg.Coordinator, Keys: cfg.Keys, Route: a.route.Name}.Partition(a.route.UID, a.route.Series, id, a.route.Restarts[id])
	partition.Fence = []lease.Compare{cfg.Owners.Fence(*a.owned)}

	return partition
}

// loadAside gives a run what operators want of it. It comes after the acquire, so no earlier run can still keep a letter.
func (a *attempt) loadAside(ctx context.Context, rt *assembly.Runtime, run *pipeline.Config, hasPromise bool) (err error) {
	partition := a.asidePartition()
	if a.aside, err = partition.Load(ctx); err != nil {
		return cause.At(cause.Coordinator, fmt.Errorf("read which records are set aside: %w", err))
	}

	state := aside.State{Question: a.aside.Question}
	for _, order := range a.aside.Orders {
		isOutdated := order.Generation != rt.Key.Generation
		switch {
		case !order.IsKept && (isOutdated || hasPromise): // the promised part may have the record
			continue
		case isOutdated && order.Part == 0 && !strings.HasPrefix(order.Entry, letter.EntryOutput+"/"):
			order.Entry = letter.EntryRead // its step may be gone, and no output needs the record
		case asideObstacle(rt, order.Entry) != "":
			continue
		case !isOutdated:
			order.PartDigest = 0 // the number is enough, and a step may change the part differently each time
		case order.Part != 0 && order.PartDigest == 0: // another part may have its number now
			continue
		}

		state.Orders = append(state.Orders, order)
	}

	if state.Question != nil || state.Orders != nil {
		run.Aside = pipeline.NewAside(run, partition, state, rt.DeadLetters.Entries)
	}

	return nil
}

// asideObstacle says why no message can be set aside at a step, or returns "".
func asideObstacle(rt *assembly.Runtime, name string) string {
	entry := rt.FindEntry(name)
	if entry == nil {
		return ""
	}

	ahead := rt.From(entry).Middlewares()
	for _, m := range rt.Middlewares() {
		if c := m.Capabilities(); (c.Packs || c.Shape == route.ShapeHold) && !slices.Contains(ahead, m) {
			return m.Type + " joins several records, and may join others in the next run"
		}
	}

	return ""
}

// reportBlocker tells a waiting operator that a bad record has ended the run.
func (a *attempt) reportBlocker(ctx context.Context, rt *assembly.Runtime, stop error) {
	if connectors.Classify(stop) != connectors.ClassData {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	var err error
	if slices.ContainsFunc(a.aside.Orders, func(o aside.Order) bool { return !o.IsKept }) {
		// If the order is still pending, the run has stopped at another record.
		err = a.asidePartition().Remove(ctx, func(o aside.Order) bool { return !o.IsKept && a.aside.Pending(o.Key) != nil })
	}

	if a.aside.Question != nil {
		blocker := cmp.Or(pipeline.BlockerOf(stop), &aside.Blocker{Obstacle: "the error is not that of a single record: " + shortError(stop)})
		blocker.Partition, blocker.Order.Generation = a.want.Partition.ID, rt.Key.Generation
		blocker.Obstacle = cmp.Or(blocker.Obstacle, asideObstacle(rt, blocker.Order.Entry))
		err = cmp.Or(a.asidePartition().Answer(ctx, a.aside.Question, blocker), err)
	}

	if err != nil {
		a.log.Warn("cannot report the record that blocks the partition", "error", err)
	}
}

// copyName matches the name that mqbctl copy gives its route.
var copyName = regexp.MustCompile(`^copy-[0-9a-f]{12}$`)

// badRecordHint says what to do about a record that stops a route. It quotes nothing of the record.
func (a *attempt) badRecordHint(spec *route.Spec, reason error) string {
	stop := remedy.Stop{Route: a.route.Name, IsTransient: a.sourceCapabilities(spec).Resume == route.ResumeNever}
	stop.IsLoad = slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool { return leg.Endpoint.SinkCapabilities().Load })
	if !a.node.cfg.HasAPI {
		if stop.Runner = remedy.InProcess; copyName.MatchString(stop.Route) {
			stop.Runner = remedy.InCopy
		}
	}

	switch cause.CulpritOf(reason) {
	case cause.RowOrder:
		return remedy.ParentMissing(stop)
	case cause.Setup:
		return remedy.SetupRefusesRecord(stop)
	default:
		return remedy.RecordRefused(stop)
	}
}
