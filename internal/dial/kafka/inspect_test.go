package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// surveyOf has a broker in each of the racks, and the topic "state" on the first one.
func surveyOf(state, data durability, racks ...string) *survey {
	s := &survey{durability: map[string]durability{"state": state, "data": data}}
	s.Topics = kadm.TopicDetails{"state": {Partitions: kadm.PartitionDetails{0: {Replicas: []int32{1}}}}}
	for i, rack := range racks {
		s.Brokers = append(s.Brokers, kadm.BrokerDetail{NodeID: int32(i + 1), Host: "b", Port: 9092, Rack: &rack})
	}

	return s
}

func TestOnlyAWeakerTopicGetsAFix(t *testing.T) {
	t.Parallel()
	inSync := func(replicas int, value string) durability {
		return durability{replicas, map[string]string{minInSync: value}}
	}

	for name, c := range map[string]struct {
		state, data durability
		fix         string
	}{
		"equal":                      {inSync(3, "2"), inSync(3, "2"), ""},
		"safer":                      {inSync(3, "2"), inSync(1, "1"), ""},
		"a minimum without effect":   {inSync(1, "1"), inSync(1, "2"), ""},
		"settings that are unknown":  {durability{replicas: 3}, inSync(3, "2"), ""},
		"fewer in sync":              {inSync(3, "1"), inSync(3, "2"), "--add-config min.insync.replicas=2"},
		"fewer replicas":             {inSync(1, "1"), inSync(2, "1"), `"replicas":[1,3]`}, // broker 2 is in the same rack
		"more replicas than brokers": {inSync(1, "1"), inSync(4, "2"), "mqbctl doctor"},
	} {
		weakness, isWeak := surveyOf(c.state, c.data, "a", "a", "b").compare("state", []string{"data"})
		if isWeak != (c.fix != "") || !strings.Contains(weakness.Fix, c.fix) {
			t.Errorf("%s: %+v, want the fix %q", name, weakness, c.fix)
		}
	}
}
