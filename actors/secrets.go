package actors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/route"
)

// secretsInterval is how often a partition that has failed looks for new secrets.
const secretsInterval = time.Second

// watchSecrets ends the pause after a failure when a secret of the route has changed. So a partition
// whose login failed doesn't stay in quarantine although the new password is there. used is the version
// that the failed attempt had.
func (a *partitionActor) watchSecrets(ctx context.Context, used route.SecretsVersion) {
	spec := a.route.Spec
	if !spec.HasSecretReferences() {
		return
	}

	wakeup, e, self, log := a.wakeup, a.node.engine, a.self, a.log
	go func() {
		for range wait.Poll(ctx, secretsInterval) {
			if current := spec.SecretsVersion(); current != used && current != (route.SecretsVersion{}) {
				log.Info("a secret has changed, retrying")
				e.send(self, retryDue{wakeup})
				return
			}
		}
	}()
}
