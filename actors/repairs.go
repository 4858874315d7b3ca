package actors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// repairInterval is how often a partition in quarantine looks whether its table or its right is back.
const repairInterval = 5 * time.Second

// watchRepair ends a quarantine as soon as the route can connect again. Looking writes nothing to the
// coordinator or the log. It doesn't try a refused login, because servers count those.
//
// If a retry has connected and failed later, connecting proves nothing, and each look would cost a new run.
func (a *partitionActor) watchRepair(ctx context.Context, out outcome) {
	if out.class != connectors.ClassPermanent || out.retryConnected || !isRepairedOnServer(out.cause.Kind) {
		return
	}

	look, wakeup, self := a.newLook(), a.wakeup, a.self
	go self.guard("watch", func() {
		for wait.Sleep(ctx, repairInterval) == nil {
			if look.hasChanged(ctx, out.cause.Kind) && ctx.Err() == nil {
				self.send(retryDue{wakeup})
				return
			}
		}
	})
}

// newLook returns an attempt that only connects. It has a view of its own, because nobody waits for its end:
// it may still be connecting when the next generation runs.
func (a *partitionActor) newLook() *attempt {
	return &attempt{node: a.node, view: &partitionView{node: a.node, key: a.view.key}, route: a.route, want: a.want, log: a.log}
}

func isRepairedOnServer(kind cause.Kind) bool {
	return kind == cause.Missing || kind == cause.Permission
}

// hasChanged reports whether connecting has another result than an error of this kind. After a panic,
// a real attempt has to report it.
func (a *attempt) hasChanged(ctx context.Context, kind cause.Kind) (hasChanged bool) {
	defer func() { hasChanged = recover() != nil || hasChanged }()

	c := &claimedRun{}
	defer c.close()
	err := a.connect(ctx, c, a.route.Generation, a.route.Spec)
	return err == nil || a.node.cfg.Registry.Diagnose(err).Kind != kind
}
