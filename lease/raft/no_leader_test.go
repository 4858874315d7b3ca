package raft

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
)

// A node that cannot reach its cluster must say more than "no leader".
func TestANodeWithoutItsClusterNamesTheMissingMembers(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	waitForVoters(t, nodes[0], 3)
	nodes[1].setCut(true)
	nodes[2].setCut(true)

	testkit.Eventually(t, time.Minute, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, _, err := nodes[0].Get(ctx, "/a")
		for _, want := range []string{"no leader: 2 of 3 voters do not answer", nodes[1].options.Node + " at ", nodes[2].options.Node + " at ", "mqbd restore"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				return fmt.Errorf("got %v, want %q", err, want)
			}
		}

		return nil
	})
}
