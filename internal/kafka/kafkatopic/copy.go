package kafkatopic

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
)

func isRetention(name string) bool { return name == RetentionTime || name == RetentionBytes }

func isNumber(name string) bool {
	return strings.HasSuffix(name, ".ms") || strings.HasSuffix(name, ".bytes")
}

// ForCopy returns the settings of a new topic that differ from the defaults of its cluster. Managed services
// refuse many settings, but seldom need them. Unless isExact, the copy never keeps less than it would by default.
func (c Settings) ForCopy(defaults Settings, isExact bool) Settings {
	// The copy must keep the times of the records. The limits of the source say nothing about those that it already has.
	wanted := Settings{TimestampType: "CreateTime", MaxTimeBehind: Unlimited, MaxTimeAhead: Unlimited}
	for name := range Usual {
		value, ok := c[name]
		switch {
		case isRetention(name) && !isExact && c.Retains(name) == math.MaxInt64:
			value = Forever
		case !isRetention(name) && value == Forever: // only Redpanda writes it so
			value = strconv.Itoa(longestTime)
		}

		isWanted := isExact || (Settings{name: value}).Amount(name) > defaults.Amount(name)
		if name == Compression { // mqb writes uncompressed by default, so the copy needs the codec of its cluster if it gets none
			isWanted = c.Compresses(false)
		}

		if ok && name != MaxTimeAhead && isWanted {
			wanted[name] = value
		}
	}

	if len(defaults) == 0 { // old brokers don't tell them
		defaults = Usual
	}

	maps.DeleteFunc(wanted, func(name, value string) bool {
		before, isKnown := defaults[name]
		return !isKnown || before == value || isNumber(name) && defaults.Amount(name) == wanted.Amount(name)
	})
	return wanted
}

// ChangesIn returns the settings with which an existing copy follows this topic. The copy never accepts less than
// before, since it may not have got all records that the topic accepted earlier.
func (c Settings) ChangesIn(target Settings, isExact bool) Settings {
	changes := c.ForCopy(target, isExact)
	if c.Amount(MaxMessageBytes) < target.Amount(MaxMessageBytes) {
		delete(changes, MaxMessageBytes)
	}

	return changes
}

// Pointers returns the form that requests take.
func (c Settings) Pointers() map[string]*string {
	pointers := make(map[string]*string, len(c))
	for name, value := range c {
		pointers[name] = &value
	}

	return pointers
}

// Limits finds out which values a cluster accepts. The zero value is ready. Safe for concurrent use.
type Limits struct {
	// nearest has the results of earlier searches, by name and wanted value. A search takes up to 63 requests.
	nearest sync.Map
}

// Validator asks a cluster whether it accepts settings, and changes nothing.
type Validator func(Settings) (isAccepted bool, err error)

// Fit returns as much of wanted as the cluster accepts. A refused number becomes the nearest accepted one between it
// and its value in current. Other refused settings are left out. If the cluster refuses everything, the settings
// aren't the reason, and the result is wanted.
func (l *Limits) Fit(wanted, current Settings, accepts Validator) (Settings, error) {
	accepted, rest := Settings{}, maps.Clone(wanted)
	if ok, err := accepts(accepted); !ok {
		return rest, err
	}

	// A topic that can't compact must not delete by age what its source keeps for good.
	if policy, ok := rest[CleanupPolicy]; ok && !strings.Contains(policy, "delete") {
		if ok, err := accepts(Settings{CleanupPolicy: policy}); err != nil {
			return nil, err
		} else if !ok {
			rest[RetentionTime], rest[RetentionBytes] = Forever, Forever
		}
	}

	for _, name := range slices.Sorted(maps.Keys(rest)) {
		try := func(value string) (bool, error) {
			next := maps.Clone(accepted)
			next[name] = value
			ok, err := accepts(next)
			if ok {
				accepted = next
			}

			return ok, err
		}

		ok, err := try(rest[name])
		if !ok && err == nil && isNumber(name) {
			err = l.approach(name, rest.Amount(name), current.Amount(name), try)
		}

		if err != nil {
			return nil, err
		}
	}

	maps.DeleteFunc(accepted, func(name, value string) bool { return value == current[name] })
	return accepted, nil
}

// approach halves the range between a refused number and an accepted one. The last that try accepts is the nearest.
func (l *Limits) approach(name string, refused, accepted int64, try func(string) (bool, error)) error {
	if strings.HasSuffix(name, ".ms") {
		refused, accepted = min(refused, longestTime), min(accepted, longestTime)
	}

	key := [3]any{name, refused, accepted}
	if known, isKnown := l.nearest.Load(key); isKnown {
		if ok, err := try(known.(string)); ok || err != nil {
			return err
		}
	}

	// A service refuses a setting that nobody may change, whatever its value.
	nearest := strconv.FormatInt(accepted, 10)
	if ok, err := try(nearest); !ok {
		return err
	}

	for step := (refused - accepted) / 2; step != 0; step = (refused - accepted) / 2 {
		value := strconv.FormatInt(accepted+step, 10)
		switch ok, err := try(value); {
		case err != nil:
			return err
		case ok:
			accepted, nearest = accepted+step, value
		default:
			refused = accepted + step
		}
	}

	l.nearest.Store(key, nearest)
	return nil
}
