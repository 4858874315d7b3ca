package aws_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}

// with adds keys to an endpoint.
func with(endpoint, keys string) string { return strings.TrimSuffix(endpoint, "}") + ", " + keys + "}" }
