//go:build servers

package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/message"
)

func (w *world) doctorSays(verdict api.Verdict, text string) bool {
	return slices.ContainsFunc(get[api.Report](w, "n1", "doctor").Checks, func(check api.Check) bool {
		return check.Subject == "r" && check.Verdict == verdict && strings.Contains(check.Detail, text)
	})
}

func TestALongWaitForMemoryNamesTheRouteThatHoldsMost(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.budget = message.NewBudget(64 << 10)
		hog, _ := w.budget.For("route hog").TryAcquire(56 << 10)
		for _, other := range "abcdefghijklmnopqrstuvwxyz" {
			w.budget.For("route other-" + string(other)).TryAcquire(1 << 10)
		}

		w.start("n1")
		w.apply()
		w.pass(20 * time.Second)
		w.produce(1)
		w.watchTrouble("n1", "in the first seconds", 4*time.Second, isHealthy)

		w.pass(4 * time.Second)
		const sentence = "The route waits for memory, and route hog holds most of it."
		w.watchTrouble("n1", "while it waits", 10*time.Second, func(trouble *api.Trouble) bool {
			return trouble != nil && trouble.Kind == "no_memory" && trouble.Cause == sentence && trouble.Stopped && strings.Contains(trouble.Next, "--memory")
		})
		if !w.doctorSays(api.VerdictWarn, sentence) {
			w.t.Error("the doctor doesn't warn")
		}

		hog.Release()
		w.pass(5 * time.Second)
		if r := w.route("n1"); r.Trouble != nil || r.Written != 1 {
			w.t.Errorf("with memory: %+v", r)
		}
	})
}

func TestALongWaitForTheRoutesOwnMemoryIsNoTrouble(t *testing.T) {
	inWorld(t, 100, func(w *world) {
		w.budget = message.NewBudget(4 << 10)
		w.writeTime.Store(int64(3 * time.Second))
		w.start("n1")
		w.apply()
		w.pass(20 * time.Second)
		w.produce(1)
		w.pass(15 * time.Second)

		if r := w.route("n1"); r.Trouble != nil || w.doctorSays(api.VerdictWarn, "memory") {
			w.t.Errorf("%+v, %+v", r.Trouble, r)
		}
	})
}
