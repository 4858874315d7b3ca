//go:build servers

package ibmmq_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// The route is from mq-bridge's documentation, with another address. IBM's client would need its port
// and the channel.
func TestAConfigurationOfMQBridgeRuns(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	f, err := route.Decode("ibm.yaml", fmt.Appendf(nil, `
ibm_mq_route:
  input:
    ibmmq:
      queue_manager: "QM1"
      url: "localhost(1414),127.0.0.1(%d)"
      channel: "DEV.APP.SVRCONN"
      queue: %q
      username: "app"
      password: "admin"
  output:
    memory:
      topic: "received_from_mq"
`, queue.server.Port, queue.name), builtin.Registry(), route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	said := strings.Join(f.Warnings, "\n")
	if !strings.Contains(said, "ibmmq: no effect: queue_manager, channel (") || !strings.Contains(said, "port 1414 is usually for IBM's client") {
		t.Errorf("warnings: %s", said)
	}

	source, err := builtin.Registry().Source(f.Routes[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	defer source.Close()
	queue.send(texts("a")...)
	p := runs.NewPartition(t)
	reader := p.Open(source)
	defer reader.Close()
	if got, err := p.Read(reader, 1, 1); err != nil || got[0] != "a" {
		t.Errorf("%q, %v", got, err)
	}
}
