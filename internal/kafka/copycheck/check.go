package copycheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// DefaultPatience is a usual value of Options.Patience.
	DefaultPatience = 10 * time.Second
	// MinMemory has room for one partition and its keys.
	MinMemory = 2 * workerBytes
	// workerBytes is what the comparison of one partition holds: a fetch of each side, and the hashes of its records.
	workerBytes = 12 << 20
	maxWorkers  = 8
)

// Options are the settings of a check.
type Options struct {
	// Route is the name that advice uses.
	Route string
	// IsQuick reads only settings, and the records at the ends of each partition. With SkipsLag, the target may lack the newest ones.
	IsQuick, SkipsLag bool
	// HasMoved lets the target have records of other producers.
	HasMoved bool
	// Patience is how long the target may stay behind without progress.
	Patience time.Duration
	// Memory is in bytes. One half is for the records of several partitions, and one for keys.
	Memory int64
	// OnProgress is called after each partition, by several goroutines. It may be nil.
	OnProgress func(done, all int)
}

// snapshot has the topics and bounds of both sides.
type snapshot struct {
	source, target Listing
	takenAt        time.Time
}

// Compare checks that the target has the records that the source has now.
func Compare(ctx context.Context, source, target Side, options Options) (Report, error) {
	for began := time.Now(); ; {
		found, err := takeSnapshot(ctx, source, target)
		if err != nil {
			return Report{}, err
		}

		if !found.lacksPartitions() || time.Since(began) >= options.Patience {
			return found.plan(options).run(ctx)
		}

		if err := wait.Sleep(ctx, min(time.Second+time.Since(began)/4, options.Patience)); err != nil {
			return Report{}, err
		}
	}
}

// CheckBackup checks the parts of a backup, without its source.
func CheckBackup(ctx context.Context, backup Side, options Options) (Report, error) {
	listing, err := backup.Topics(ctx, nil)
	if err != nil {
		return Report{}, err
	}

	if len(listing.Topics) == 0 && len(listing.Findings) == 0 {
		return Report{}, errors.New("the backup has no parts (check its url)")
	}

	work := newPlan(snapshot{target: listing}, options)
	for _, name := range slices.Sorted(maps.Keys(listing.Topics)) {
		work.addAlone(name, listing.Topics[name])
	}

	return work.run(ctx)
}

// takeSnapshot takes the ends of the target first. So each copy within its bounds has an original within the source's bounds.
func takeSnapshot(ctx context.Context, source, target Side) (found snapshot, err error) {
	named, err := source.Topics(ctx, nil)
	if err != nil {
		return found, fmt.Errorf("input: %w", err)
	}

	names := slices.DeleteFunc(slices.Sorted(maps.Keys(named.Topics)), func(name string) bool { return named.Topics[name].IsReplaced })
	if found.target, err = target.Topics(ctx, names); err != nil {
		return found, fmt.Errorf("output: %w", err)
	}

	if found.source, err = source.Topics(ctx, nil); err != nil {
		return found, fmt.Errorf("input: %w", err)
	}

	if len(found.source.Topics) == 0 && len(found.source.Findings) == 0 {
		return found, errors.New("the input has no topics, so there is nothing to compare (check its url and its topic)")
	}

	found.takenAt = time.Now()
	return found, nil
}

// lacksPartitions reports whether the route has yet to create something.
func (s snapshot) lacksPartitions() bool {
	for name, topic := range s.source.Topics {
		for number, log := range topic.Logs {
			if start, end := log.Bounds(); !topic.IsReplaced && s.target.Topics[name].Logs[number] == nil && (start < end || !s.target.IsBackup) {
				return true
			}
		}
	}

	return false
}

// run also returns what it has found if ctx ends.
func (p *plan) run(ctx context.Context) (Report, error) {
	var workers panics.Group
	var done atomic.Int64
	workers.SetLimit(int(min(max(p.options.Memory/2/workerBytes, 1), maxWorkers)))
	for _, next := range p.partitions {
		workers.Go(func() error {
			if ctx.Err() == nil {
				next.check(ctx)
			}

			if err := ctx.Err(); err != nil {
				next.findings = nil
				return err
			}

			if p.options.OnProgress != nil {
				p.options.OnProgress(int(done.Add(1)), len(p.partitions))
			}

			return nil
		})
	}

	err := workers.Wait()
	report := p.report()
	report.IsClean = report.IsClean && err == nil
	return report, err
}

func (p *plan) report() Report {
	report := Report{IsQuick: p.options.IsQuick, Differences: []Finding{}, Skipped: []Finding{}}
	findings := p.findings
	for _, next := range p.partitions {
		if !next.isAlone || p.source.Topics == nil { // beside a comparison, they would count as equal
			report.Partitions, report.Records = report.Partitions+1, report.Records+next.records
		}

		findings = append(findings, next.findings...)
	}

	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Compare(a.Topic, b.Topic) })
	for _, finding := range findings {
		switch {
		case finding.Kind == KindBehind && p.options.SkipsLag:
		case finding.Kind == KindSkipped:
			report.Skipped = append(report.Skipped, finding)
		default:
			report.Differences = append(report.Differences, finding)
		}
	}

	report.IsClean = len(report.Differences) == 0
	return report
}
