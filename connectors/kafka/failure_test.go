package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/route"
)

func TestUnreachableBrokerIsAConnectionErrorSoon(t *testing.T) {
	t.Parallel()
	testUnreachableBroker(t)
}

func testUnreachableBroker(t testing.TB) {
	addr := fmt.Sprintf("127.0.0.1:%d", testkit.FreePort(t))
	s, err := newSource(&Config{URL: addr, Topic: "t", ConnectTimeout: time.Second}, &route.Spec{Name: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	began := time.Now()
	_, err = s.Partitions(t.Context())
	if connectors.Classify(err) != connectors.ClassConnection || !strings.Contains(err.Error(), addr) {
		t.Fatalf("%v", err)
	}

	testkit.BoundInBenchmark(t, "failure", time.Since(began), 5*time.Second)
}
