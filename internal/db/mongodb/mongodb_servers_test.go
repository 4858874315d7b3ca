//go:build servers

package mongodb_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/test/harness"
)

func TestServerAloneIsNotReplicated(t *testing.T) {
	server := harness.StartStandaloneMongo(t)
	c, err := mongodb.Parse(server.URL("db"), nil)
	if err != nil {
		t.Fatal(err)
	}

	client, err := c.Connect()
	if err != nil {
		t.Fatal(err)
	}

	defer func() { _ = client.Disconnect(t.Context()) }()
	if replicated, err := mongodb.IsReplicated(t.Context(), client); err != nil || replicated {
		t.Fatalf("%v, %v", replicated, err)
	}
}
