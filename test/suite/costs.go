package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// costs has the seconds of each test, summed for each level of subtests. Go's time for a test omits its parallel
// subtests, so the largest sum counts.
type costs map[string][4]float64

func (c *costs) add(dir string, ended event) {
	if ended.Test == "" || ended.Elapsed == 0 {
		return
	}

	if *c == nil {
		*c = costs{}
	}

	levels := strings.Split(ended.Test, "/")
	name := dir + ": " + levels[0]
	if sums := (*c)[name]; len(levels) <= len(sums) {
		sums[len(levels)-1] += ended.Elapsed
		(*c)[name] = sums
	}
}

func (c *costs) seconds(name string) float64 {
	sums := (*c)[name]
	return slices.Max(sums[:])
}

func (c *costs) print(out io.Writer) {
	names := slices.SortedFunc(maps.Keys(*c), func(a, b string) int { return cmp.Compare(c.seconds(b), c.seconds(a)) })
	if len(names) > 0 {
		fmt.Fprintln(out, "\nThe most expensive tests, with the times of their cases added up:")
	}

	for _, name := range names[:min(10, len(names))] {
		fmt.Fprintf(out, "%5.0f s  %s\n", c.seconds(name), name)
	}
}
