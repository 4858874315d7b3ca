//go:build servers

package zeromq_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/test/storm"
)

// ZeroMQ has no server, so the peers on both sides restart.
func TestNothingIsRepeatedInAStorm(t *testing.T) {
	t.Parallel()
	from, to := freeURL(t), freeURL(t)
	in, out := newPeer(t, "PUSH", "bind", from), newPeer(t, "PULL", "bind", to)
	receivers := []*peer{out}
	storm.Run(t, storm.Storm{
		Input:    fmt.Sprintf("zeromq: {url: %q, format: raw}", from),
		Output:   fmt.Sprintf("zeromq: {url: %q, format: raw}", to),
		Messages: 4000,
		Publish: func(payloads []string) {
			for _, payload := range payloads {
				in.send(payload)
			}
		},
		Collect: func() (payloads []string) {
			for _, receiver := range receivers {
				for len(receiver.arrived) > 0 {
					payloads = append(payloads, receiver.next()...)
				}
			}

			return payloads
		},
		Restart: func() {
			out.kill()
			in.kill()
			in, out = newPeer(t, "PUSH", "bind", from), newPeer(t, "PULL", "bind", to)
			receivers = append(receivers, out)
		},
	})
}
