package demo

import (
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
)

const (
	laneWidth = 41
	// cellTime makes the script fit into a lane. After that, the lane scrolls.
	cellTime = 700 * time.Millisecond

	workingSign, awaySign, refusalSign = "━", "┄", "✗"
)

// cell is one character of a lane.
type cell struct {
	sign  string
	style style
}

// lane draws the owners of a partition over time. Each run begins with the name of its node. Its line is
// dotted while that node is away, and a cross marks a refused write.
func (p painter) lane(v *view, partition string) string {
	cells := slices.Repeat([]cell{{" ", plain}}, laneWidth)
	cellAt := func(t time.Time) int { return int(t.Sub(v.routeStarted) / cellTime) }
	last := cellAt(v.now)
	first := max(0, last-laneWidth+1)
	put := func(at int, c cell) {
		if at >= first && at <= last {
			cells[at-first] = c
		}
	}

	runs := slices.DeleteFunc(slices.Clone(v.runs), func(run api.Run) bool { return run.Partition != partition })
	for _, run := range slices.Backward(runs) {
		node, look := v.node(run.Node), nodeStyles[nodeIndex(run.Node)]
		from, until := max(cellAt(run.From), first), last
		if !run.Until.IsZero() {
			until = cellAt(run.Until)
		}

		for at := from; at <= until; at++ {
			put(at, cell{workingSign, look})
		}

		for _, away := range node.outages {
			if away.from.After(run.From) && (run.Until.IsZero() || away.from.Before(run.Until)) {
				// A quick take-over would leave no trace, so the outage begins a cell early.
				for at := max(from, min(cellAt(away.from), until-1)); at <= until && (away.until.IsZero() || at <= cellAt(away.until)); at++ {
					put(at, cell{awaySign, warning})
				}
			}
		}

		if run.Until.IsZero() || until-from >= len(run.Node) {
			for i, letter := range run.Node {
				put(from+i, cell{string(letter), look})
			}
		}
	}

	for _, run := range runs {
		if run.Refusal != nil {
			put(cellAt(run.Refusal.Time), cell{refusalSign, alarm})
		}
	}

	return p.paintCells(cells)
}

func (p painter) paintCells(cells []cell) string {
	var line, stretch strings.Builder
	for i, c := range cells {
		if stretch.WriteString(c.sign); i == len(cells)-1 || cells[i+1].style != c.style {
			line.WriteString(p.paint(c.style, stretch.String()))
			stretch.Reset()
		}
	}

	return line.String()
}
