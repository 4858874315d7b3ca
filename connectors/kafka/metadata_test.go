package kafka

import (
	"reflect"
	"testing"
)

func TestDescriptionsShareTheLeadersUntilTheyChange(t *testing.T) {
	var e endpoint
	describe := func(epoch int32) map[int32]partitionLeader {
		results := topicResults{"orders": {topicInfo: topicInfo{leaders: map[int32]partitionLeader{0: {id: 1, epoch: epoch, address: "a:1"}}}}}
		e.shareLeaders(results)

		return results["orders"].leaders
	}

	first, second, third := describe(1), describe(1), describe(2)
	if reflect.ValueOf(first).Pointer() != reflect.ValueOf(second).Pointer() {
		t.Error("equal answers have their own maps")
	}

	if first[0].epoch != 1 || third[0].epoch != 2 {
		t.Errorf("the epochs are %d and %d, want 1 and 2", first[0].epoch, third[0].epoch)
	}
}
