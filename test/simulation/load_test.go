package simulation

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/internal/flow/resources"
)

// measureCPU invents a usage that changes every few seconds while there are faults, so that the load moves partitions
// in the middle of them.
func (p *process) measureCPU() resources.Usage {
	usage := resources.Usage{Capacity: 1, Routes: map[string]float64{}}
	p.mu.Lock()
	node := p.actors
	p.mu.Unlock()

	period := uint64(time.Since(p.w.began) / (3 * time.Second))
	if random := rand.New(rand.NewPCG(p.w.seed+period, uint64(p.name[len(p.name)-1]))); p.w.faulty.Load() && random.IntN(2) == 0 {
		activities := node.Activities()
		for _, activity := range activities {
			usage.Used, usage.Routes[activity.Route] = 1, usage.Routes[activity.Route]+1/float64(len(activities))
		}
	}

	return usage
}

func (w *world) countLoadMoves() (count int64) {
	for _, process := range w.all {
		for _, event := range process.node.Events().After(nil) {
			if event.Kind == events.Moved && strings.Contains(event.Text, "load") {
				count++
			}
		}
	}

	return count
}
