//go:build servers

// Package console tests what people see of a cluster, with real nodes and servers.
package console

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	harness.RunAtOnce(24) // the tests wait most of the time
	harness.Main(m)
}

const patience = 2 * time.Minute
