//go:build servers

package daemon

import (
	"os"
	"regexp"
	"testing"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/kafka"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// releasedSamples is the route of the compose stack of 0.1.0.
const releasedSamples = `samples:
  input:
    static: '{"id": 1000${gen:counter}, "amount": ${gen:random(1,500)}}'
    steps: [{limiter: {messages_per_second: 10}}]
  output:
    kafka: {url: "kafka:9092", topic: payments, transactions: true}
  batch_size: 10
  required_delivery: exactly-once
`

func TestAnUpgradedComposeStackInventsNoPayments(t *testing.T) {
	t.Parallel()
	current, err := os.ReadFile("../deploy/routes.yaml")
	if err != nil {
		t.Fatal(err)
	}

	for _, files := range [][]string{{string(current)}, {releasedSamples, string(current)}} {
		coordinator := memory.New()
		t.Cleanup(func() { _ = coordinator.Close() })
		routes := catalog.New(catalog.Config{Coordinator: coordinator, Keys: lease.NewKeys("mqb"), Registry: builtin.Registry()})
		for _, file := range files {
			results, _, err := routes.ApplyOnce(t.Context(), []byte(file), catalog.ApplyOptions{}, nil)
			if err != nil {
				t.Fatal(err)
			}

			for _, result := range results {
				if result.Err != nil {
					t.Error(result.Err)
				}
			}
		}

		entries, err := routes.List(t.Context())
		if err != nil || len(entries) == 0 {
			t.Fatal(entries, err)
		}

		for _, entry := range entries {
			spec, _, err := routes.Describe(entry.Name, entry.Route.Spec)
			if err != nil {
				t.Fatal(err)
			}

			if input, ok := spec.Input.Config.(*kafka.Config); ok && input.Topic == "payments" {
				continue // these are the user's
			}

			if spec.Enabled && regexp.MustCompile(`\bpayments\b`).MatchString(entry.Route.Spec) {
				t.Errorf("route %s writes payments:\n%s", entry.Name, entry.Route.Spec)
			}
		}
	}
}
