//go:build servers

package nats_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// The rules hold for every server of the list, and for the address behind a name.
func TestTheAccessRulesOfTheNodeHoldForEveryServer(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{Egress: []string{"10.0.0.0/8"}})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	source := func(url string) (connectors.Source, error) {
		spec, err := route.DecodeRoute("orders", "input: {nats: {url: \""+url+"\", stream: s}}\n", registry)
		if err != nil {
			return nil, err
		}

		return registry.Source(spec, connectors.Env{})
	}

	if _, err := source("nats://10.0.0.1:4222, nats://10.0.0.2:4222"); err != nil {
		t.Error(err)
	}

	if _, err := source("nats://10.0.0.1:4222, nats://192.0.2.1:4222"); err == nil || !strings.Contains(err.Error(), "192.0.2.1") {
		t.Errorf("%v", err)
	}

	local, err := source(strings.Replace(harness.NATS(t).URL(), "127.0.0.1", "localhost", 1))
	if err != nil {
		t.Fatal(err)
	}

	defer local.Close()
	if err := local.Check(t.Context()); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "--egress") {
		t.Errorf("%v", err)
	}
}
