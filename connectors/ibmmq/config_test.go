//go:build servers

package ibmmq_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/ibmmq"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func TestGuarantees(t *testing.T) {
	t.Parallel()
	const (
		queue = `ibmmq: {url: h, queue: A}`
		topic = `ibmmq: {url: h, topic: a}`
		other = `ibmmq: {url: h, queue: B}`
	)
	for _, c := range []struct {
		input, output string
		want          route.Guarantee
	}{
		{queue, other, route.AtLeastOnce},
		{`kafka: {url: h, topic: t, group_id: g}`, topic, route.AtLeastOnce},
		{topic, other, route.AtMostOnce},
	} {
		if got := route.Infer(runs.Decode(t, c.input, c.output), builtin.Registry()).Guarantee; got != c.want {
			t.Errorf("%s to %s: %s, want %s", c.input, c.output, got, c.want)
		}
	}
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`url: "http://h", queue: A`:                        "url: not an address",
		`url: "amqp://app:hunter2@h", queue: A`:            "url: not an address",
		`url: "h(x)", queue: A`:                            "url: not an address",
		`url: "h:5672/A", queue: A`:                        "url: not an address",
		`url: h, queue: "${payload:a}"`:                    "is a template",
		`url: h, queue: A, headers: {a: b}`:                "headers: only an output",
		`url: h, queue: A, max_destinations: 5`:            "max_destinations: has no effect",
		`url: h`:                                           "queue: missing",
		`url: h, queue: A, topic: a`:                       "topic: can't be combined",
		`url: h, queue: A, password: hunter2`:              "username: missing",
		`url: h, queue: A, tls: {key_repository: k}`:       "tls.key_repository: unknown key",
		`url: "amqps://h:5672,mq2(5673), [::1]", topic: a`: "",
	} {
		_, err := route.DecodeRoute("orders", "input: {ibmmq: {"+keys+"}}\noutput: {\"null\": {}}\n", builtin.Registry())
		switch {
		case want == "" && err != nil, want != "" && err == nil:
			t.Errorf("%s: %v", keys, err)
		case err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}

func TestACopyNamesServerAndQueueInItsURI(t *testing.T) {
	t.Parallel()
	spec, err := route.Copy{Source: "ibmmq://mq1:5672/DEV.QUEUE.1?username=app", Destination: "null:"}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if c := spec.Input.Config.(*ibmmq.Config); c.URL != "mq1:5672" || c.Queue != "DEV.QUEUE.1" || c.Username != "app" {
		t.Errorf("%+v", c)
	}
}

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
