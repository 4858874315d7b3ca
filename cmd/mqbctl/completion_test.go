package main

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
)

func runCompletion(t *testing.T, server string, args ...string) []string {
	t.Helper()
	r := mqbctl(t, "", append([]string{"__complete", "--server", server}, args...)...)
	if r.code != 0 {
		t.Fatalf("%v: %+v", args, r)
	}

	out := strings.Split(strings.TrimSpace(r.out), "\n")
	return out[:len(out)-1] // the last line is for the shell
}

func TestCompletionKnowsRoutesPartitionsAndNodes(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	if r := n.runCtl(t, "", "apply", "-f", writeFile(t, "r.yaml", plain)); r.code != 0 {
		t.Fatalf("%+v", r)
	}

	n.putKey(t, n.keys.Partition("orders", "p-1"), lease.Encode(lease.Partition{ID: "p-1"}))
	n.putKey(t, n.keys.Node("n1"), lease.Encode(lease.Node{Name: "n1", Instance: "i"}))
	for _, c := range []struct {
		args, want string
	}{
		{"pause|", "orders"}, {"pause|orders|", ""}, {"leases|", "orders"}, {"leases|--route|", "orders"}, {"leases|--node|", "n1"},
		{"leases|--route|orders|--partition|", "p-1"}, {"drain|", "n1"}, {"checkpoint|set|", "orders"}, {"checkpoint|set|orders|", "p-1"}, {"checkpoint|set|orders|p-1|", ""},
		{"move|", "orders/p-1"}, {"move|orders/p-1|--to|", "n1"}, {"nodes|remove|", "n1"}, {"doctor|", ""}, {"doctor|-o|", "table,json,yaml"},
	} {
		// On a busy machine, a completion may time out and offer nothing.
		var got []string
		eventually(t, c.args+" offers nothing", func() bool {
			got = runCompletion(t, n.addr, strings.Split(c.args, "|")...)
			return len(got) > 0 || c.want == ""
		})
		if strings.Join(got, ",") != c.want {
			t.Errorf("%s: %q", c.args, got)
		}
	}
}

// Completion must not hang without a cluster. BenchmarkBoundGivingUp bounds its time.
func TestCompletionOfADeadServerIsEmptyAndQuick(t *testing.T) {
	t.Parallel()
	if got := runCompletion(t, closedPort(t), "pause", ""); len(got) != 0 {
		t.Errorf("%q", got)
	}

	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if r := mqbctl(t, "", "completion", shell); r.code != 0 || len(r.out) < 1000 {
			t.Errorf("%s: %d bytes, %s", shell, len(r.out), r.err)
		}
	}
}
