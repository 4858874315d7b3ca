package changes

import (
	"strings"
	"unicode/utf8"
)

const (
	// samplesPerRange makes the sizes of ranges differ by a few percent.
	samplesPerRange = 1000
	// maxBoundaryBytes keeps the ranges of a table within one value of the coordinator.
	maxBoundaryBytes = 2048
)

// Sampler calls add with the keys of about this fraction of a table's rows, in their order.
type Sampler func(fraction float64, add func(key []string)) error

// ChooseBoundaries returns the last keys of all ranges but the last one, or nil if the table is empty. rows
// is an estimate, which may be far off. Any sorted keys give correct ranges: a bad sample only makes them
// uneven, and a key that repeats gives an empty range.
func ChooseBoundaries(rows float64, ranges int, sampler Sampler) ([][]string, error) {
	wanted := ranges * samplesPerRange
	for fraction := float64(wanted) / max(rows, 1); ; fraction *= 10 {
		sample := evenSample{limit: 2 * wanted, step: 1}
		if err := sampler(min(fraction, 1), sample.add); err != nil {
			return nil, err
		}

		// A small sample means that the estimate was too high.
		if fraction >= 1 || sample.seen >= wanted/4 {
			return sample.quantiles(ranges), nil
		}
	}
}

// evenSample keeps each step-th of the keys that it sees. It doubles the step when it is full, so an
// estimate that was too low costs no memory.
type evenSample struct {
	keys              [][]string
	limit, step, seen int
}

func (s *evenSample) add(key []string) {
	if s.seen++; s.seen%s.step != 0 {
		return
	}

	if text := strings.Join(key, " "); len(text) > maxBoundaryBytes || !utf8.ValidString(text) { // JSON would change it
		return
	}

	if s.keys = append(s.keys, key); len(s.keys) == s.limit {
		for i := range s.limit / 2 {
			s.keys[i] = s.keys[2*i+1]
		}

		s.keys, s.step = s.keys[:s.limit/2], 2*s.step
	}
}

func (s *evenSample) quantiles(ranges int) (boundaries [][]string) {
	for i := 1; i < ranges && len(s.keys) > 0; i++ {
		boundaries = append(boundaries, s.keys[max(i*len(s.keys)/ranges-1, 0)])
	}

	return boundaries
}
