package run

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// progress decides when to show a line, and tracks how much of the input is read.
type progress struct {
	screen  *cli.Screen
	started time.Time
	next    time.Time
	// inputs has the remaining input of each partition, at the start and now.
	inputs map[partitionKey]*inputProgress
	// hidden is text to remove from lines; "" removes nothing.
	hidden string
	// Follows means that the run waits for new records.
	Follows bool
	// RollAges has the roll.age of each route that writes parts.
	RollAges map[string]time.Duration

	settled int64     // records read and no longer in flight
	moved   time.Time // when settled last changed
}

// stallAfter is how long records may wait for a commit before the line reports it. A
// commit normally takes much less.
const stallAfter = 10 * time.Second

type inputProgress struct {
	first, now int64
	since      time.Time
}

// NewProgress returns the progress of a run.
func NewProgress(s *cli.Screen, started time.Time) *progress {
	return &progress{screen: s, started: started, next: started.Add(cli.ProgressAfter), inputs: map[partitionKey]*inputProgress{}}
}

// Update takes the current state of the runs, and shows a line if it is time for one.
func (p *progress) Update(s Summary, runs []actors.Run, now time.Time) {
	if p.Follows && len(p.inputs) > 2*len(runs) {
		clear(p.inputs) // those of partitions that sleep would pile up
	}

	for _, r := range runs {
		if r.Status.Lag < 0 || r.Status.Counters.Read == 0 {
			continue
		}

		key := partitionKey{r.Status.Route, r.Status.Partition}
		in := p.inputs[key]
		if in == nil || r.Status.Lag > in.first {
			in = &inputProgress{first: r.Status.Lag, since: now}
			p.inputs[key] = in
		}

		in.now = r.Status.Lag
	}

	waiting := s.Counters.InFlight()
	if n := s.Read - waiting; n != p.settled || waiting == 0 || p.moved.IsZero() {
		p.settled, p.moved = n, now
	}

	if now.Before(p.next) {
		return
	}

	if p.screen.Terminal {
		p.next = now.Add(cli.ProgressTerminal)
	} else {
		p.next = now.Add(cli.ProgressLines)
	}

	line := s.progressLine(p.Follows)
	trouble := s.firstError()
	if done := p.percentDone(now, trouble == "" && now.Sub(p.moved) < stallAfter); done != "" {
		line += ", " + done
	}

	if trouble != "" {
		trouble = cli.SafeText(wording.Brief(trouble)) // a terminal cuts the line
		if p.hidden != "" {
			trouble = strings.ReplaceAll(trouble, p.hidden, "")
		}

		line += "; " + trouble
	} else if by := heldBackBy(runs); by != "" {
		line += "; held back by " + by
	} else if still, age := now.Sub(p.moved), p.expectedWait(runs); age > 0 && still >= stallAfter && still < age+stallAfter {
		line += fmt.Sprintf("; collecting %s for the next part (roll.age is %s)", wording.Count(waiting, "record"), age)
	} else if still >= stallAfter {
		line += fmt.Sprintf("; nothing committed for %s, %s in flight", still.Truncate(time.Second), wording.Count(waiting, "record"))
	}

	p.screen.ShowLine(line)
}

// expectedWait returns how long all records in flight may wait for the end of their parts. It is 0 if some of
// them belong to a route without parts.
func (p *progress) expectedWait(runs []actors.Run) time.Duration {
	var ages []time.Duration
	for _, r := range runs {
		if r.Status.Counters.InFlight() > 0 {
			ages = append(ages, p.RollAges[r.Status.Route])
		}
	}

	if len(ages) == 0 {
		return 0
	}

	return slices.Min(ages)
}

// RollAgesOf returns the roll.age of each route that writes parts.
func RollAgesOf(registry *connectors.Registry, list []catalog.Explanation) map[string]time.Duration {
	ages := map[string]time.Duration{}
	for _, e := range list {
		for _, leg := range e.Spec.Outputs() {
			if registry.DeclaredOutput(leg).Sink.Repeat == route.RepeatByName {
				ages[e.Spec.Name] = e.Spec.Roll.Age
			}
		}
	}

	return ages
}

// percentDone returns how much of the input is read and, if paced, how long the rest will take;
// "" while the size of the input is unknown.
func (p *progress) percentDone(now time.Time, paced bool) string {
	var first, left int64
	since := now
	for _, in := range p.inputs {
		first, left = first+in.first, left+in.now
		if in.since.Before(since) {
			since = in.since
		}
	}

	if first <= 0 {
		return ""
	}

	out := fmt.Sprintf("%d%%", 100*(first-left)/first)
	if took := now.Sub(since); paced && left > 0 && left < first && took >= time.Second {
		eta := time.Duration(float64(took) * float64(left) / float64(first-left))
		out += fmt.Sprintf(", about %s left", eta.Round(max(time.Second, eta/20).Truncate(time.Second)))
	}

	return out
}
