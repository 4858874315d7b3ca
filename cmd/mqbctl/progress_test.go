package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
)

// laggingRun returns a partition that has read records and still has lag.
func laggingRun(partition string, read, lag int64) actors.Run {
	return actors.Run{Status: lease.PartitionStatus{
		Route: "r", Partition: partition, State: lease.StateRunning, Lag: lag, Counters: lease.Counters{Read: read, Written: read},
	}, Bytes: read * 100}
}

func TestProgressIsALineOnATerminalAfterTwoSecondsAndLinesElsewhereEachTen(t *testing.T) {
	t.Parallel()
	for _, terminal := range []bool{true, false} {
		var b bytes.Buffer
		scr := &cli.Screen{Out: &b, Terminal: terminal}
		start := time.Unix(1000, 0)
		p := run.NewProgress(scr, start)
		shown := 0
		for at := time.Duration(0); at <= 30*time.Second; at += 100 * time.Millisecond {
			left := int64(30_000 - at/time.Millisecond)
			runs := []actors.Run{laggingRun("a", 1+int64(at/time.Millisecond), left), laggingRun("b", 1, -1)}
			before := b.Len()
			p.Update(run.SummarizeRuns(runs, at), runs, start.Add(at))
			if b.Len() > before {
				shown++
				if at < 2*time.Second {
					t.Fatalf("shown after %v", at)
				}
			}

			if at == 15*time.Second && terminal && !strings.Contains(b.String(), "50%, about 15s left") {
				t.Errorf("%q", b.String())
			}
		}

		scr.ShowLine("")
		switch {
		case terminal && (shown < 100 || !strings.HasSuffix(b.String(), cli.ClearLine+fmt.Sprintf(cli.CutLine, ""))):
			t.Errorf("terminal: %d, %q", shown, b.String()[max(0, b.Len()-80):])
		case !terminal && (shown != 3 || strings.Contains(b.String(), "\x1b") || strings.Count(b.String(), "\n") != 3):
			t.Errorf("elsewhere: %d, %q", shown, b.String())
		}
	}
}

// Regression: if an output hung, the progress line showed only a lower rate.
func TestProgressSaysThatNothingIsCommittedAnyMore(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	start := time.Unix(1000, 0)
	p := run.NewProgress(&cli.Screen{Out: &b}, start)
	at := func(after time.Duration, read, written int64) string {
		b.Reset()
		r := laggingRun("a", read, 1000)
		r.Status.Counters.Written = written
		p.Update(run.SummarizeRuns([]actors.Run{r}, after), []actors.Run{r}, start.Add(after))
		return b.String()
	}
	at(9*time.Second, 50, 50) // an idle partition is not stalled
	at(19*time.Second, 80, 50)
	if got := at(30*time.Second, 90, 50); !strings.HasSuffix(got, "; nothing committed for 21s, 40 records in flight\n") {
		t.Errorf("%q", got)
	}

	if got := at(41*time.Second, 90, 60); strings.Contains(got, "wait") {
		t.Errorf("%q", got)
	}
}

func TestProgressExpectsRecordsToWaitForTheirPart(t *testing.T) {
	t.Parallel()
	registry := builtin.Registry()
	list, _, err := catalog.Explain(registry, []byte(`routes:
  parts: {input: {file: {path: in}}, output: {file: {path: a, name_by: source_position}}, roll: {age: 1m}}
  plain: {input: {file: {path: in}}, output: {file: {path: b}}, roll: {age: 1m}}`), "r.yaml", nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		route string
		after time.Duration
		want  string
	}{
		{"parts", 50 * time.Second, "collecting 7 records for the next part (roll.age is 1m0s)"},
		{"parts", 70 * time.Second, "nothing committed for 1m10s, 7 records in flight"},
		{"plain", 50 * time.Second, "nothing committed for 50s, 7 records in flight"},
	} {
		var b bytes.Buffer
		start := time.Unix(1000, 0)
		p := run.NewProgress(&cli.Screen{Out: &b}, start)
		p.Follows, p.RollAges = true, run.RollAgesOf(registry, list)
		runs := []actors.Run{laggingRun("a", 7, 0), laggingRun("b", 0, 0)}
		runs[0].Status.Route, runs[0].Status.Counters.Written = c.route, 0
		p.Update(run.SummarizeRuns(runs, 0), runs, start)
		p.Update(run.SummarizeRuns(runs, c.after), runs, start.Add(c.after))
		if !strings.HasSuffix(b.String(), ", following 2 partitions; "+c.want+"\n") {
			t.Errorf("%s after %s: %q", c.route, c.after, b.String())
		}
	}
}

// On a terminal, log messages go above the progress line.
func TestALogDoesNotGarbleTheLineOfProgress(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	scr := &cli.Screen{Out: &b, Terminal: true}
	scr.ShowLine("5 records")
	fmt.Fprintln(scr, "a log")
	scr.ShowLine("6 records")
	scr.ShowLine("")
	fmt.Fprintln(scr, "the end")
	if got, want := screenOf(b.String()), "a log\nthe end\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// screenOf returns the final content of a terminal.
func screenOf(s string) string {
	s = strings.NewReplacer("\x1b[?7l", "", "\x1b[?7h", "").Replace(s)
	var out []string
	for _, line := range strings.SplitAfter(s, "\n") {
		if i := strings.LastIndex(line, cli.ClearLine); i >= 0 {
			line = line[i+len(cli.ClearLine):]
		}

		out = append(out, line)
	}

	return strings.Join(out, "")
}

// The progress line shows the error of a partition that retries, without control characters.
func TestProgressShowsTheTroubleOfAPartition(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	p := run.NewProgress(&cli.Screen{Out: &b}, time.Unix(0, 0))
	troubled := laggingRun("a", 0, -1)
	troubled.Status.State, troubled.Status.Error = lease.StateAcquiring, "no \x1b[2Jway"
	p.Update(run.SummarizeRuns([]actors.Run{troubled}, time.Second), []actors.Run{troubled}, time.Unix(5, 0))
	if got := b.String(); !strings.Contains(got, "route r partition a: no ?[2Jway") {
		t.Errorf("%q", got)
	}
}
