//go:build servers

package mqtt_test

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// A copy with a limit ends while the broker still sends.
func TestAReaderFinishesWithUnreadMessages(t *testing.T) {
	t.Parallel()
	server, p := harness.StartMosquitto(t), runs.NewPartition(t)
	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(newSource(t, "url: %q, topic: a, max_inflight: 5", server.Addr))
	defer reader.Close()
	server.Client(t, "", "a").Send(t, texts(slices.Repeat([]string{"a"}, 500)...)...)
	if _, err := p.Read(reader, 3, 3); err != nil {
		t.Fatal(err)
	}

	if err := connectors.Finish(p.Timeout(), reader); err != nil {
		t.Error(err)
	}
}
