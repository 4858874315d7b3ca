package scenarios

import (
	"flag"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// Most tests wait for leases to end, so more of them than there are cores can run
	// at the same time.
	if !given("test.parallel") {
		_ = flag.Set("test.parallel", "4")
	}

	harness.Main(m)
}

func given(name string) (set bool) {
	flag.Visit(func(used *flag.Flag) { set = set || used.Name == name })
	return set
}
