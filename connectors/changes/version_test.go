package changes_test

import (
	"math"
	"testing"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestAddingAVersionAllocatesNothing(t *testing.T) {
	batch := message.NewBatch()
	allocations := testing.AllocsPerRun(100, func() {
		batch.Clear()
		batch.Append([]byte("{}"), 0, 1)
		changes.AddVersion(batch, math.MaxInt64)
	})
	if version, _ := batch.Meta(0, route.VersionKey); allocations > 0 || string(version) != "9223372036854775807" {
		t.Errorf("version %s, with %v allocations", version, allocations)
	}
}
