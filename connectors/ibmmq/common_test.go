package ibmmq_test

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}
