package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/route"
)

func TestAnInputTakesNamesListsAndPatterns(t *testing.T) {
	types := connectors.NewRegistry([]connectors.Type{Type()}, nil)
	all := []string{"__consumer_offsets", "a", "aaa", "b", "dlq" + marksSuffix, "shop.orders", "shopping", "x.shop.orders"}
	for topic, want := range map[string]string{
		`a`:                     "[a]",
		`"a, b"`:                "[a b]",
		`[a, b, a]`:             "[a b]",
		`'^shop\..*'`:           "[shop.orders]",
		`['^a{2,3}$', '^shop']`: "[aaa shop.orders shopping]",
		`'^.*'`:                 "[a aaa b shop.orders shopping x.shop.orders]",
		`'shop.*'`:              `such as '^shop.*'`,
		`'^shop('`:              "not a valid regular expression",
		`"a,,b"`:                `"" is not a valid topic name`,
		`[a, {b: c}]`:           "must be",
		`[]`:                    "topic",
	} {
		spec, err := route.DecodeRoute("r", "input: {kafka: {url: 'b:9092', topic: "+topic+"}}\noutput: {kafka: {url: 'b:9092', topic: out}}", types)
		got := fmt.Sprint(err)
		if err == nil {
			selection, _ := parseSelection(spec.Input.Config.(*Config).Topic)
			got = fmt.Sprint(slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !selection.has(name) }))
		}

		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", topic, got, want)
		}
	}
}

func FuzzParseSelection(f *testing.F) {
	f.Add(`a, ^b{1,2}[,\]],c`)
	f.Fuzz(func(t *testing.T, text string) {
		if joined := strings.Join(splitEntries(text), ","); joined != text {
			t.Fatalf("%q became %q", text, joined)
		}

		if selection, err := parseSelection(text); err == nil && slices.ContainsFunc(selection.names, func(name string) bool { return !isLegalTopic([]byte(name)) }) {
			t.Fatalf("%q has the names %q", text, selection.names)
		}
	})
}

func configWith(pairs ...string) kafkatopic.Settings {
	config := maps.Clone(kafkatopic.Usual)
	for pair := range slices.Chunk(pairs, 2) {
		config[pair[0]] = pair[1]
	}

	return config
}

func TestACopyKeepsAllThatItsSourceKeeps(t *testing.T) {
	var configs []kafkatopic.Settings
	for _, policy := range []string{"delete", "compact", "compact,delete"} {
		for _, retention := range []string{"1000", "604800000", kafkatopic.Forever} {
			for _, size := range []string{"1000", "99999999", kafkatopic.Forever} {
				configs = append(configs, configWith(kafkatopic.CleanupPolicy, policy, kafkatopic.RetentionTime, retention, kafkatopic.RetentionBytes, size, kafkatopic.MaxMessageBytes, strings.Trim(size, "-")+"0"))
			}
		}
	}

	for _, source := range configs {
		if restored := kafkatopic.Decode([]byte(source.Encode())); !maps.Equal(restored, source) {
			t.Errorf("a backup turns %v into %v", source, restored)
		}

		for _, defaults := range configs {
			for _, isExact := range []bool{true, false} {
				created := maps.Clone(defaults)
				maps.Copy(created, source.ForCopy(defaults, isExact))
				exact := maps.Clone(source)
				exact[kafkatopic.MaxTimeAhead] = kafkatopic.Unlimited

				switch {
				case isExact && !maps.Equal(created, exact):
					t.Fatalf("the exact copy of %v has %v", source, created)
				case !defaults.Compacts() && source.LossesIn(created) != nil, source.RefusalsIn(created) != nil:
					t.Fatalf("the copy of %v has %v: %v", source, created, source.LossesIn(created))
				case !isExact && (defaults.LossesIn(created) != nil || defaults.RefusalsIn(created) != nil):
					t.Fatalf("the copy of %v keeps less than by default: %v", source, defaults.LossesIn(created))
				}
			}
		}
	}
}

func TestSettingsThatLoseRecordsAreNamed(t *testing.T) {
	compacted := configWith(kafkatopic.CleanupPolicy, "compact")
	for want, pair := range map[string][2]kafkatopic.Settings{
		"": {compacted, configWith(kafkatopic.RetentionTime, kafkatopic.Forever)},
		"retention.ms is 604800000, but -1 in the source":         {configWith(kafkatopic.RetentionTime, kafkatopic.Forever), kafkatopic.Usual},
		"retention.bytes is 5, but -1 in the source":              {kafkatopic.Usual, configWith(kafkatopic.RetentionBytes, "5")},
		"cleanup.policy is delete, but compact in the source":     {compacted, kafkatopic.Usual},
		"cleanup.policy is compact, but delete in the source":     {kafkatopic.Usual, compacted},
		"delete.retention.ms is 1, but 86400000 in the source":    {compacted, configWith(kafkatopic.CleanupPolicy, "compact", kafkatopic.TombstoneTime, "1")},
		"max.message.bytes is 1048588, but 5000000 in the source": {configWith(kafkatopic.MaxMessageBytes, "5000000"), kafkatopic.Usual},
	} {
		if got := strings.Join(append(pair[0].LossesIn(pair[1]), pair[0].RefusalsIn(pair[1])...), "; "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnlyATopicWithOneSourceIsMadeLikeIt(t *testing.T) {
	types := connectors.NewRegistry([]connectors.Type{Type()}, nil)
	const paired, exact, careful, refused = `"${metadata:mqb.src.topic}"`, "exact true, limited false", "exact false, limited true", "like_source"
	for _, c := range []struct{ isFaithful, input, output, want string }{
		{"true", "'a,b'", paired, exact},
		{"true", "'a,b'", paired + ", max_destinations: 5", "exact true, limited true"},
		{"true", "'a,b'", paired + ", like_source: false", careful},
		{"true", "a", paired, careful},
		{"true", "a", paired + ", like_source: true", exact},
		{"true", "'a,b'", `"${metadata:region}"`, careful},
		{"true", "'a,b'", `"${metadata:region}", like_source: true`, refused},
		{"true", "'a,b'", "all, like_source: true", refused},
		{"false", "'a,b'", paired, careful},
		{"true", "a", paired + ", follow_settings: true", exact},
		{"true", "'a,b'", "all, follow_settings: true", "follow_settings: needs"},
		{"false", "a", "b, follow_settings: true", "follow_settings: needs"},
		{"false", "'a,b'", paired + ", like_source: true", refused},
	} {
		text := fmt.Sprintf("faithful_copy: %s\ninput: {kafka: {url: 'old:9092', topic: %s}}\noutput: {kafka: {url: 'new:9092', topic: %s}}", c.isFaithful, c.input, c.output)
		spec, err := route.DecodeRoute("r", text, types)
		got := fmt.Sprint(err)
		if err == nil {
			s, err := newSink(spec.Output.Config.(*Config), spec)
			got = fmt.Sprintf("exact %t, limited %t, %v", s.mirror.isExact, s.limit != nil, err)
			_ = s.Close()
		}

		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// Images and tutorials give many clusters the same id.
func TestTopicsOfClustersWithOneIDAreToldApart(t *testing.T) {
	a, b := topicInfo{cluster: "same", id: [16]byte{1}}, topicInfo{cluster: "same", id: [16]byte{2}}
	if a.identityAs("orders") == b.identityAs("orders") {
		t.Error("a mirror between them would be refused as a loop")
	}
}
