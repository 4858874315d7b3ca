package console

import (
	"fmt"
	"slices"
	"strings"
)

// graphSlots is how many rates fill the width of a graph. Its box is 100 wide and 30 high.
const graphSlots = 30

// graph has the points of an SVG line, and of the area below it.
type graph struct {
	Line, Area string
	Peak       float64
}

// newGraph draws rates from zero up, with the newest one at the right edge. It returns nil for fewer than two.
func newGraph(rates []float64) *graph {
	if len(rates) < 2 {
		return nil
	}

	peak, step := slices.Max(rates), 100/float64(max(len(rates), graphSlots)-1)
	left := 100 - step*float64(len(rates)-1)

	var line strings.Builder
	for i, rate := range rates {
		fmt.Fprintf(&line, "%.1f,%.1f ", left+step*float64(i), 29-26*rate/max(peak, 1))
	}

	return &graph{Line: line.String(), Area: fmt.Sprintf("%s100,30 %.1f,30", line.String(), left), Peak: peak}
}
