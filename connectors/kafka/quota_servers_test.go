//go:build servers

package kafka

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/test/harness"
)

// The first write uses up the quota of about twenty seconds, and brokers allow ten in advance. So the second one waits
// for longer than the limits of the outputs.
func TestAQuotaIsShownAndRestartsNothing(t *testing.T) {
	t.Parallel()
	b, dir := harness.Kafka(t), t.TempDir()
	from := b.Topic(t, 1)
	large := func() *kgo.Record { return &kgo.Record{Topic: from, Value: make([]byte, 900_000)} }
	b.Produce(t, large(), large())

	const token = "a-token-that-is-long-enough-for-the-node"
	port, err := testkit.ReservePort()
	if err != nil {
		t.Fatal(err)
	}

	logFile, err := os.Create(filepath.Join(dir, "log"))
	if err != nil || os.WriteFile(filepath.Join(dir, "token"), []byte(token), 0o600) != nil {
		t.Fatal("cannot write files: ", err)
	}

	defer logFile.Close()

	node, err := mqb.Start(t.Context(), mqb.Config{
		DataDir: filepath.Join(dir, "state"), Listen: fmt.Sprint("127.0.0.1:", port), TokenFile: filepath.Join(dir, "token"), LeaseTTL: time.Minute,
		Plugins: []mqb.Plugin{mqb.Types(connectors.NewRegistry([]connectors.Type{Type()}, middleware.Types()))}, Log: slog.New(slog.NewTextHandler(logFile, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}

	defer func() { _ = node.Stop(context.Background()) }()

	const limits = "producer_options: [[delivery.timeout.ms, '6000'], [request.timeout.ms, '2000']]"
	routes := []struct{ name, quota, input, output, who, to string }{
		{name: "plain", quota: "producer_byte_rate", output: "client_id: ID, " + limits, who: "output"},
		{name: "tx", quota: "producer_byte_rate", output: "client_id: ID, transactions: true, " + limits, who: "output"},
		{name: "read", quota: "consumer_byte_rate", input: "client_id: ID", who: "input"},
	}
	for i, r := range routes {
		rate := map[string]float64{"output": 45_000, "input": 120_000}[r.who] // a fetch must fit into ten seconds
		routes[i].to = b.Topic(t, 1)
		setQuota(t, b, routes[i].to, r.quota, rate)
		if _, err := node.Apply(t.Context(), strings.ReplaceAll(fmt.Sprintf(`%s:
  input: {kafka: {url: %q, topic: %s, consumer_options: [[auto.offset.reset, earliest]], %s}}
  output: {kafka: {url: %[2]q, topic: %[5]s, %s}}`, r.name, b.Addr, from, r.input, routes[i].to, r.output), "client_id: ID", "client_id: "+routes[i].to)); err != nil {
			t.Fatal(err)
		}
	}

	awaitStatus := func(route, want string) {
		t.Helper()
		harness.Eventually(t, 2*time.Minute, func() error {
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+node.Address()+"/v1/routes/"+route, http.NoBody)
			request.Header.Set("Authorization", "Bearer "+token)
			request.Close = true
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()

			if body, _ := io.ReadAll(response.Body); !strings.Contains(strings.Join(strings.Fields(string(body)), ""), strings.ReplaceAll(want, " ", "")) {
				return fmt.Errorf("route %s lacks %s: %s", route, want, body)
			}

			return nil
		})
	}
	for _, r := range routes {
		awaitStatus(r.name, "The "+r.who+" throttles the route")
	}

	for _, r := range routes {
		awaitStatus(r.name, `"written": 2`)
	}

	log, err := os.ReadFile(logFile.Name())
	if err != nil || !strings.Contains(string(log), "route=") {
		t.Fatalf("the log names no route (%v): %s", err, log)
	}

	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, "route=") && !strings.Contains(line, "level=INFO") && !strings.Contains(line, "the brokers throttle") {
			t.Error(line)
		}
	}

	if count := strings.Count(string(log), "the brokers throttle"); count < len(routes) {
		t.Errorf("%d routes have logged the quota", count)
	}
}

func setQuota(t *testing.T, b *harness.KafkaBroker, clientID, key string, rate float64) {
	t.Helper()
	admin := b.Admin(t)
	entry := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &clientID}}, Ops: []kadm.AlterClientQuotaOp{{Key: key, Value: rate}}}
	if _, err := admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{entry}); err != nil {
		t.Fatal(err)
	}

	harness.Eventually(t, time.Minute, func() error {
		if found, err := admin.DescribeClientQuotas(t.Context(), true, []kadm.DescribeClientQuotaComponent{{Type: "client-id", MatchName: &clientID}}); len(found) == 0 {
			return fmt.Errorf("the broker lacks the quota: %w", err)
		}

		return nil
	})
}
