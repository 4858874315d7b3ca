package raft

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/testkit"
)

// The pods of a StatefulSet have the same options. The first one creates the group, but not a
// second time after it has lost its disk, even if it can't reach the others.
func TestBootstrapCreatesOneGroupOnly(t *testing.T) {
	t.Parallel()
	var addresses []string
	for range 3 {
		addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", testkit.FreePort(t)))
	}

	start := func(i int) *node {
		listener, err := net.Listen("tcp", addresses[i])
		if err != nil {
			t.Fatal(err)
		}

		member := &node{t: t, open: map[net.Conn]struct{}{}, options: Options{
			Cluster: "test", Node: fmt.Sprint("n", i), DataDir: t.TempDir(), Advertise: addresses[i], Join: addresses, Bootstrap: i == 0,
		}}
		member.openMember(listener)
		t.Cleanup(member.stop)

		return member
	}
	awaitRefusal := func(member *node, reason string) {
		t.Helper()
		waitUntil(t, "the refusal: "+reason, func() bool {
			err := member.bootstrap()
			if err == nil || len(member.servers()) > 0 {
				t.Fatal("the member has created a group")
			}

			return strings.Contains(err.Error(), reason)
		})
	}

	first, second := start(0), start(1)
	awaitRefusal(first, addresses[2]+" does not answer")

	third := start(2)
	for _, member := range []*node{first, second, third} {
		waitForVoters(t, member, 3)
	}

	put(t, first, "key", "value")

	first.stop()
	second.setCut(true)
	third.setCut(true)
	first = start(0)
	awaitRefusal(first, addresses[1]+" does not answer")

	// One voter of three can't admit it.
	second.setCut(false)
	awaitRefusal(first, "n1 is in a cluster already")

	third.setCut(false)
	waitUntil(t, "ready", first.IsReady)
	if got := get(t, first, "key"); got != "value" {
		t.Errorf("the member is in a group where the key is %q", got)
	}
}
