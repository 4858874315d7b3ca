package synccmd

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// shownTables is how many tables one line of progress names.
const shownTables = 3

// syncProgress turns the statuses of a sync into lines.
type syncProgress struct {
	screen *cli.Screen
	// copies has the first sight of each table that is being copied, and whole that of all of them.
	copies map[db.Name]*copyPace
	whole  *copyPace
	// follows means that the last status had no copy.
	follows bool
	// partial counts its tables whose changes can't all be followed.
	partial int
	next    time.Time
}

// copyPace estimates the time that a copy has left.
type copyPace struct {
	since time.Time
	first int64
}

func (p *copyPace) timeLeft(copied, all int64, now time.Time) string {
	if copied <= p.first || copied >= all {
		return ""
	}

	left := time.Duration(float64(now.Sub(p.since)) * float64(all-copied) / float64(copied-p.first))
	return fmt.Sprintf(", about %s left", max(time.Second, left.Round(max(time.Second, left/20).Truncate(time.Second))))
}

// runWithProgress shows nothing until the run has looked at the source, since the stored status may be outdated.
func runWithProgress(ctx context.Context, c *cli.App, sync *replica.Sync, job replica.Job, rows *atomic.Int64) error {
	var stop func()
	job.OnPlan = func() {
		if stop == nil {
			stop = showSyncProgress(ctx, c, sync, rows)
		}
	}

	err := sync.Run(ctx, job)
	if stop != nil {
		stop()
	}

	return err
}

// showSyncProgress shows the status until the returned function is called.
func showSyncProgress(ctx context.Context, c *cli.App, sync *replica.Sync, rows *atomic.Int64) (stop func()) {
	p := &syncProgress{screen: c.Err.(*cli.Screen), copies: map[db.Name]*copyPace{}}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer p.screen.ShowLine("")
		for pause := time.Second; wait.Sleep(ctx, pause) == nil; {
			began := time.Now()
			if status, err := sync.Status(ctx); err == nil { // the sync reports its own errors
				p.update(status, rows.Load(), time.Now())
			}

			if pause = max(time.Second, 20*time.Since(began)); p.follows {
				pause = max(pause, 5*time.Second)
			}
		}
	}()

	return func() {
		cancel()
		<-done
	}
}

func copiedText(table replica.TableStatus) string {
	switch {
	case table.Phase == replica.PhaseCopying && table.Estimate > 0:
		return fmt.Sprintf("%d%% of about %s", min(99, 100*table.Copied/table.Estimate), wording.Count(table.Estimate, "row"))
	case table.Phase == replica.PhaseIndexing || table.Phase == replica.PhaseCatchingUp:
		return wording.Count(table.Copied, "row")
	}

	return ""
}

func (p *syncProgress) update(status replica.Status, rows int64, now time.Time) {
	var busy []string
	var following, open int
	var copied, all int64
	for _, table := range status.Tables {
		copied, all = copied+table.Copied, all+table.Estimate
		switch table.Phase {
		case replica.PhaseGone, replica.PhaseRefused:
		case replica.PhasePartial:
			delete(p.copies, table.Name)
		case replica.PhaseFollowing:
			following++
			delete(p.copies, table.Name)
		default:
			open++
			if text := p.describe(table, now); text != "" && len(busy) < shownTables {
				busy = append(busy, text)
			}
		}
	}

	line := fmt.Sprintf("%s in sync, %s copied or changed", wording.Count(following, "table"), wording.Count(rows, "row"))
	if open > 0 {
		if p.whole == nil {
			p.whole = &copyPace{since: now, first: copied}
		}

		line = strings.Join(append([]string{fmt.Sprintf("copying %s%s", wording.Count(open, "table"), p.whole.timeLeft(copied, all, now))}, busy...), "; ")
	} else {
		p.whole = nil
	}

	// A log gets a line now and then while tables are copied, and one when they are in sync.
	partial := len(unloggedChanges(status))
	follows := open == 0 && following+partial > 0
	if p.screen.Terminal || follows != p.follows || partial != p.partial || open > 0 && !now.Before(p.next) {
		p.screen.ShowLine(cli.SafeText(line + partialNote(partial)))
		p.next = now.Add(cli.ProgressLines)
	}

	p.follows, p.partial = follows, partial
}

// describe returns "" for a table on which nobody works.
func (p *syncProgress) describe(table replica.TableStatus, now time.Time) string {
	if p.copies[table.Name] == nil || table.Copied == 0 {
		p.copies[table.Name] = &copyPace{since: now, first: table.Copied}
	}

	switch {
	case table.Phase == replica.PhaseIndexing:
		return table.Name.String() + ": indexing"
	case table.Phase == replica.PhaseCopying && table.Copied > 0:
		return table.Name.String() + ": " + copiedText(table) + p.copies[table.Name].timeLeft(table.Copied, table.Estimate, now)
	}

	return ""
}
