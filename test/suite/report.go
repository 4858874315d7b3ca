package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
)

// event is a line of go test -json.
type event struct {
	Action, Test, Output, Key, Value string
	Elapsed                          float64
}

// report prints a line for each job, the output of tests that didn't pass, and the sums. Safe for
// concurrent use.
type report struct {
	out io.Writer

	mu                      sync.Mutex
	passed, failed, skipped int
	problems                []string
	outcomes                []string
	costs                   costs
}

func (r *report) add(ended result) {
	r.mu.Lock()
	defer r.mu.Unlock()

	var output []event
	hasPassed, earlier := map[string]bool{}, len(r.problems)
	for line := range bytes.Lines(ended.events) {
		var next event
		if json.Unmarshal(line, &next) != nil {
			next.Output = string(line)
		}

		r.costs.add(ended.dir, next)

		switch {
		case next.Output != "":
			output = append(output, next)
		case next.Test == "":
		case next.Action == "pass":
			r.passed++
			hasPassed[next.Test] = true
		case next.Action == "fail":
			r.failed++
			r.problems = append(r.problems, ended.dir+": "+next.Test+" failed")
		case next.Action == "skip":
			r.skipped++
			r.problems = append(r.problems, ended.dir+": "+next.Test+" was skipped, which no test may be")
		case next.Key == "outcome":
			r.outcomes = append(r.outcomes, outcomeRow(next.Value))
		}
	}

	if ended.err == nil && len(r.problems) == earlier {
		for _, pattern := range ended.missingTests(slices.Collect(maps.Keys(hasPassed))) {
			r.failed++
			r.problems = append(r.problems, ended.dir+": no test matches "+pattern+" (check its //tier directive)")
		}
	}

	// A time-out or a leaked goroutine fails no single test.
	isUnexplained := ended.err != nil && len(r.problems) == earlier
	if isUnexplained {
		r.failed++
		r.problems = append(r.problems, fmt.Sprintf("%s: %v", ended.dir, ended.err))
	}

	verdict := "ok"
	if len(r.problems) > earlier {
		verdict = "FAIL"
		for _, line := range output {
			// The panic of a goroutine may be attributed to a test that has passed.
			if (isUnexplained || !hasPassed[line.Test]) && !strings.HasPrefix(line.Output, "=== ") {
				fmt.Fprint(r.out, line.Output)
			}
		}
	}

	fmt.Fprintf(r.out, "%-4s  %-10s  %-38s %4.0f s, %3.0f s of CPU\n", verdict, ended.stage, ended.dir, ended.elapsed.Seconds(), ended.cpu.Seconds())
}

// outcomeRow formats a harness.Outcome. Importing the harness would link the clients of all servers.
func outcomeRow(value string) string {
	var outcome struct {
		Output, Faults         string
		Records, Lost, Doubled int
	}

	if json.Unmarshal([]byte(value), &outcome) != nil {
		return value
	}

	return fmt.Sprintf("%s\t%s\t%d\t%d\t%d", outcome.Output, outcome.Faults, outcome.Records, outcome.Lost, outcome.Doubled)
}

// finish prints the sums, and returns an error unless all tests have passed.
func (r *report) finish() error {
	r.costs.print(r.out)

	if len(r.outcomes) > 0 {
		slices.Sort(r.outcomes)
		table := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
		fmt.Fprintf(table, "\noutput\tfaults\trecords\tlost\tdoubled\n%s\n", strings.Join(r.outcomes, "\n"))
		_ = table.Flush()
	}

	fmt.Fprintf(r.out, "\n%d passed, %d failed, %d skipped\n", r.passed, r.failed, r.skipped)
	if len(r.problems) > 0 {
		return fmt.Errorf("not all tests have passed:\n%s", strings.Join(r.problems, "\n"))
	}

	return nil
}
