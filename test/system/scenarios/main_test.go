// Package scenarios tests leases and fences with real processes, disks, clocks and networks that fail.
package scenarios

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	harness.RunAtOnce(4)
	harness.Main(m)
}
