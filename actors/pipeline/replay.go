package pipeline

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A part that may repeat an earlier one ignores roll, up to these limits. Other records in the same
// range must not wait forever, or fill the disk.
const (
	replayBytes   = 256 << 20
	replayPause   = 5 * time.Second
	replayLongest = 5 * time.Minute
)

// partReplay ends new parts where earlier ones ended, so that the writer can compare their content. A
// part that repeats an earlier one isn't written.
type partReplay struct {
	matcher connectors.PartMatcher
	// ahead are the ranges that begin after the first message of the open part, by their first numbers.
	ahead []connectors.Range
	// candidates are the ranges that contain that message, by their last numbers.
	candidates []connectors.Range
	began      time.Time // of the open part
}

func newPartReplay(writer connectors.PartWriter) partReplay {
	matcher, ok := writer.(connectors.PartMatcher)
	if !ok {
		return partReplay{}
	}

	return partReplay{matcher: matcher, ahead: matcher.Earlier()}
}

// isComparing reports whether the open part may repeat an earlier one.
func (r *partReplay) isComparing() bool { return len(r.candidates) > 0 }

// beginPart finds the candidates for a part whose first message has this number.
func (r *partReplay) beginPart(number int64) {
	for ; len(r.ahead) > 0 && r.ahead[0].First <= number; r.ahead = r.ahead[1:] {
		r.candidates = append(r.candidates, r.ahead[0])
	}

	r.candidates = slices.DeleteFunc(r.candidates, func(earlier connectors.Range) bool { return earlier.Last < number })
	slices.SortFunc(r.candidates, func(a, b connectors.Range) int { return cmp.Compare(a.Last, b.Last) })
	r.began = time.Now()
}

// passCandidate is called at the end of the shortest candidate. It reports whether the part should
// continue, because only a longer one can still be the same.
func (r *partReplay) passCandidate(ctx context.Context) (bool, error) {
	if len(r.candidates) < 2 {
		return false, nil
	}

	if isSame, err := r.matcher.Repeats(ctx, r.candidates[0]); err != nil || isSame {
		return false, err
	}

	r.candidates = r.candidates[1:]
	return true, nil
}

// finishPart reports whether the open part repeats a candidate.
func (r *partReplay) finishPart(ctx context.Context) (bool, error) {
	candidates := r.candidates
	r.candidates = nil
	for _, earlier := range candidates {
		if isSame, err := r.matcher.Repeats(ctx, earlier); err != nil || isSame {
			return isSame, err
		}
	}

	return false, nil
}

// patience returns how long the open part waits for more messages of a candidate. ok is false if its
// timer must stay as it is.
func (r *partReplay) patience(roll route.Roll) (limit time.Duration, ok bool) {
	return max(roll.Age, replayPause), r.isComparing() && time.Since(r.began) < replayLongest
}

// findReplayEnd returns the end j of the messages [i, j) that don't cross the border of an earlier part.
func (c *partCommitter) findReplayEnd(batch *message.Batch, i int) (j int) {
	r := &c.replay
	if len(r.ahead) == 0 && !r.isComparing() {
		return batch.Len()
	}

	_, hasNumbers := positionAfter(batch, i).Number()
	counted := c.firstNumber() + c.openPart.rows - int64(i)
	numberOf := func(k int) int64 {
		if hasNumbers {
			return batch.Msg(k).Ordinal
		}

		return counted + int64(k)
	}

	if c.openPart.rows == 0 {
		r.beginPart(numberOf(i))
	}

	var last int64
	switch _, bytes := c.writer.OpenPart(); {
	case r.isComparing() && bytes >= max(replayBytes, 2*c.out.Claim.Spec.Roll.Bytes):
		return i
	case r.isComparing():
		last = r.candidates[0].Last
	case len(r.ahead) > 0:
		last = r.ahead[0].First - 1
	default:
		return batch.Len()
	}

	for j = i; j < batch.Len() && numberOf(j) <= last; j++ {
	}

	return j
}
