//go:build servers

package etcd

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease/internal/timeline"
	"github.com/mqbridge/mqb/test/harness"
)

// Without this, each node would watch all pulses.
var _ timeline.Keeper = (*Coordinator)(nil)

func TestEachAnswerDatesTheWritesOfOthers(t *testing.T) {
	t.Parallel()
	options := Options{Endpoints: harness.Etcd(t, 1).Endpoints()}
	c, writer := open(t, options), open(t, options)
	id, err := c.Grant(within(t), time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	for name, call := range map[string]func(){
		"keepalive": func() { _, _ = c.KeepAlive(within(t), id) },
		"probe":     func() { _, _ = probe(within(t), c.members[0]) },
		"read":      func() { get(t, c, "/other") },
		"write":     func() { put(t, c, "/other", "") },
	} {
		began := time.Now()
		revision := put(t, writer, "/pulse", "")
		unseen := c.RevisionAge(revision)
		call()
		if age := c.RevisionAge(revision); unseen != 0 || age <= 0 || age > time.Since(began) {
			t.Errorf("a %s changes the age from %v to %v", name, unseen, age)
		}
	}
}

func TestRevisionsThatARestoreRepeatsAreNew(t *testing.T) {
	t.Parallel()
	cluster := harness.Etcd(t, 1)
	c := open(t, Options{Endpoints: cluster.Endpoints()})
	put(t, c, "/pulse", "")
	snapshot := cluster.Snapshot(t)
	lost := put(t, c, "/pulse", "")

	cluster.Kill()
	cluster.Restore(t, snapshot)
	get(t, c, "/pulse")
	if age := c.RevisionAge(lost); age != 0 {
		t.Errorf("the next revision is already %v old", age)
	}
}
