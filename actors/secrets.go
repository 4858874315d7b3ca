package actors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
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

	wakeup, self, log := a.wakeup, a.self, a.log
	go self.guard("watch", func() {
		for range wait.Poll(ctx, secretsInterval) {
			if current := spec.SecretsVersion(); current != used && current != (route.SecretsVersion{}) {
				log.Info("a secret has changed, retrying")
				self.send(retryDue{wakeup})
				return
			}
		}
	})
}
