package redisstreams_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	// After Close, the library's cluster client may still sleep for a few seconds before it notices.
	harness.Main(m,
		goleak.IgnoreAnyFunction("github.com/redis/rueidis.(*call).DelayDo.func1"),
		goleak.IgnoreAnyFunction("github.com/redis/rueidis.(*clusterClient)._refresh.func2"),
		goleak.IgnoreAnyFunction("github.com/redis/rueidis.(*clusterClient).redirectOrNew.func1"))
}
