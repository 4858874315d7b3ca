package kafkatopic

import (
	"errors"
	"maps"
	"strconv"
	"testing"
)

func with(changes Settings) Settings {
	all := maps.Clone(Usual)
	maps.Copy(all, changes)
	return all
}

// service imitates a cluster that lets users change only some settings, each within a range.
func service(editable map[string][2]int64, requests *int) Validator {
	return func(settings Settings) (bool, error) {
		*requests++
		for name, value := range settings {
			limits, ok := editable[name]
			if n, err := strconv.ParseInt(value, 10, 64); !ok || err == nil && (n < limits[0] || n > limits[1]) {
				return false, nil
			}
		}

		return true, nil
	}
}

func TestARefusedSettingGetsTheNearestAcceptedValue(t *testing.T) {
	limits := map[string][2]int64{
		MaxMessageBytes: {0, 8 << 20}, TombstoneTime: {0, 60566400000}, MaxCompactionLag: {21600000, longestTime},
		RetentionTime: {-1, longestTime}, RetentionBytes: {-1, longestTime},
	}
	for _, c := range []struct{ source, want Settings }{
		{Settings{MaxMessageBytes: "10485760", RetentionTime: "5"}, Settings{MaxMessageBytes: "8388608", RetentionTime: "5"}},
		{Settings{TombstoneTime: Forever, MaxCompactionLag: "0"}, Settings{TombstoneTime: "60566400000", MaxCompactionLag: "21600000"}},
		{Settings{Compression: "zstd", MinCompactionLag: "7"}, Settings{}},
		{Settings{CleanupPolicy: "compact"}, Settings{RetentionTime: Forever}},
	} {
		var known Limits
		for round, most := range []int{120, 10} {
			requests := 0
			got, err := known.Fit(with(c.source).ForCopy(Usual, true), Usual, service(limits, &requests))
			if err != nil || !maps.Equal(got, c.want) || requests > most {
				t.Errorf("%v, round %d: got %v after %d requests, %v", c.source, round, got, requests, err)
			}
		}
	}
}

func TestAFailedRequestIsNoRefusal(t *testing.T) {
	outage := errors.New("no broker answers")
	for failing := range 20 {
		requests := 0
		accepts := service(map[string][2]int64{MaxMessageBytes: {0, 8 << 20}}, &requests)
		got, err := new(Limits).Fit(Settings{CleanupPolicy: "compact", MaxMessageBytes: "10485760"}, Usual, func(settings Settings) (bool, error) {
			if requests == failing {
				return false, outage
			}

			return accepts(settings)
		})
		if !errors.Is(err, outage) {
			t.Errorf("request %d has failed, and the result is %v", failing, got)
		}
	}
}

func TestRedpandasWordsForForeverAreUnderstood(t *testing.T) {
	redpanda := with(Settings{CleanupPolicy: "compact", TombstoneTime: Forever, MaxCompactionLag: "9223372036854"})
	got := redpanda.ForCopy(Usual, true)
	if want := (Settings{CleanupPolicy: "compact", TombstoneTime: "9223372036854", MaxTimeAhead: Unlimited}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	if losses := redpanda.LossesIn(with(got)); losses != nil {
		t.Error(losses)
	}
}

func TestAFollowingCopyNeverAcceptsLess(t *testing.T) {
	source := with(Settings{MaxMessageBytes: "1000", MaxTimeAhead: "0", RetentionTime: "5"})
	if got := source.ChangesIn(with(Settings{MaxTimeAhead: Unlimited}), true); !maps.Equal(got, Settings{RetentionTime: "5"}) {
		t.Error(got)
	}
}

func TestAFailBackGetsNoWarningForTheLimitThatTheMirrorHasLifted(t *testing.T) {
	if got := with(Settings{MaxTimeAhead: Unlimited}).RefusalsIn(Usual); got != nil {
		t.Errorf("got %q", got)
	}
}

func TestACopyGetsOnlyACompressionThatCompresses(t *testing.T) {
	for source, want := range map[string]string{"producer": "", "uncompressed": "", "none": "", "gzip": "gzip"} {
		for _, isExact := range []bool{false, true} {
			if got := with(Settings{Compression: source}).ForCopy(with(Settings{Compression: "zstd"}), isExact)[Compression]; got != want {
				t.Errorf("a copy of %s gets %q", source, got)
			}
		}
	}
}
