package demo

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
	"github.com/mqbridge/mqb/lease"
)

// playedBoard returns a board that has seen a kill, a freeze and a refusal.
func playedBoard() *board {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	b := newBoard(func() time.Time { return now })
	var runs []api.Run
	acquire := func(partition int, node string) {
		run := api.Run{Partition: partitionName(partition), Epoch: 1, Node: node, From: now}
		if i := slices.IndexFunc(runs, func(old api.Run) bool { return old.Partition == run.Partition }); i >= 0 {
			run.Epoch, runs[i].Until, runs[i].End = runs[i].Epoch+1, now, lease.EndLost
		}

		runs = slices.Insert(runs, 0, run)
		b.setRuns(slices.Clone(runs))
	}

	b.startRoute()
	for i, name := range nodeNames {
		b.nodeStarted(name, 4_000_001+i)
		acquire(i, name)
		acquire(i+len(nodeNames), name)
	}

	now = now.Add(4 * time.Second)
	b.nodeEnded("n2", true)
	now = now.Add(time.Second)
	acquire(1, "n1")
	acquire(4, "n3")
	now = now.Add(2 * time.Second)
	b.nodeStarted("n2", 4_000_004)

	now = now.Add(6 * time.Second)
	b.nodeFroze("n3", &trappedCommit{Key: "demo/uid/1/orders-3.csv/out", Epoch: 1})
	now = now.Add(4 * time.Second)
	for _, partition := range []int{2, 4, 5} {
		acquire(partition, "n2")
	}

	now = now.Add(3 * time.Second)
	b.nodeWoke("n3")
	stale := slices.IndexFunc(runs, func(run api.Run) bool { return run.Partition == "orders-3.csv" && run.Epoch == 1 })
	runs[stale].Refusal = &api.Refusal{Time: now, Epoch: 2}
	b.setRuns(slices.Clone(runs))
	b.setRuns(slices.Clone(runs)) // tells nothing twice

	now = now.Add(2 * time.Second)
	b.setProgress([partitions]int64{180_000, 180_000, 172_500, 180_000, 180_000, 9_050})
	return b
}

func TestPictureShowsOwnersAndTheRefusal(t *testing.T) {
	want, err := os.ReadFile("testdata/picture.txt")
	if err != nil {
		t.Fatal(err)
	}

	v := playedBoard().snapshot()
	got := strings.Join(painter{}.picture(&v, minRows-1), "\n") + "\n"
	if got != string(want) {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}

	colored := strings.Join(painter{hasColor: true}.picture(&v, minRows-1), "\n") + "\n"
	if colored == got || regexp.MustCompile("\x1b\\[[0-9;]*m").ReplaceAllString(colored, "") != got {
		t.Errorf("colour must add only colour:\n%s", colored)
	}
}

func TestPictureFitsItsTerminalUntilTheEnd(t *testing.T) {
	b := playedBoard()
	check := func(v view, wanted string) {
		t.Helper()
		lines := painter{}.picture(&v, minRows-1)
		text := strings.Join(lines, "\n")
		if len(lines) >= minRows || slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) >= minColumns }) {
			t.Errorf("too large:\n%s", text)
		}

		if !strings.Contains(text, wanted) {
			t.Errorf("%q is missing:\n%s", wanted, text)
		}
	}

	check(newBoard(time.Now).snapshot(), "n3 starting")
	b.finishCount(b.view.written, count.Result{Records: 1_199_999, Lost: 2, Doubled: 1})
	check(b.snapshot(), "✗ 1,199,999 records, 2 lost, 1 doubled")

	b.invite(invitation{consoleURL: "http://127.0.0.1:12345/", settingsFile: "/tmp/mqb-demo-1234567890/env"})
	later := b.snapshot()
	later.now = later.now.Add(30 * time.Hour)
	check(later, "kill -9 4000004")
}
