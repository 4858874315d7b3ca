package copycheck

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// maxTries bounds how often a comparison starts again because retention has overtaken it.
const maxTries = 10

// partition compares one partition. One goroutine uses it.
type partition struct {
	reporter
	options Options
	tables  *keyTables

	source, target *logState
	// retention has the settings by which the source deletes, or nil if it promises all records.
	retention kafkatopic.Settings
	// mayCompact means that the target may remove records by compaction.
	mayCompact bool
	// backup is the side that is a backup, or nil. isAlone means that it is checked without the other side.
	backup  *logState
	isAlone bool

	// deadline ends the wait for the route. isOverdue means that the target was read once more after it.
	deadline  time.Time
	isOverdue bool

	records  int64
	findings []Finding
}

func (p *partition) add(finding Finding) { p.findings = append(p.findings, finding) }

func (p *partition) err() error { return cmp.Or(p.source.err, p.target.err) }

// isCompacted reports whether compaction may explain a difference.
func (p *partition) isCompacted() bool { return p.source.hasHole || p.hasCompactedCopy() }

func (p *partition) hasCompactedCopy() bool { return p.target.hasHole && p.mayCompact }

// noteProgress extends the patience if the route has written this copy during the check.
func (p *partition) noteProgress(copied Record) {
	if copied.Offset >= p.target.end {
		p.deadline, p.isOverdue = time.Now().Add(p.options.Patience), false
	}
}

// awaitCopies waits at the end of the target. Records of other producers don't extend the wait.
func (p *partition) awaitCopies(ctx context.Context, copies *stream) bool {
	if p.isOverdue {
		return false
	}

	p.isOverdue = time.Now().After(p.deadline)
	return copies.await(ctx, p.deadline)
}

// check fills records and findings.
func (p *partition) check(ctx context.Context) {
	for try := 1; ; try++ {
		p.records, p.findings, p.isOverdue = 0, nil, false
		p.compare(ctx)
		if !errors.Is(p.err(), ErrOvertaken) || try == maxTries {
			break
		}

		p.source.restart(ctx)
		p.target.restart(ctx)
	}

	if err := p.err(); err != nil {
		p.records, p.findings = 0, []Finding{p.unreadable(err)}
	}

	if p.backup != nil {
		p.checkParts(ctx)
	}
}

func (p *partition) compare(ctx context.Context) {
	switch {
	case p.isAlone && !p.options.IsQuick:
		p.backup.each(ctx, p.backup.start, func(Record) { p.records++ })
	case p.isAlone:
	case p.options.IsQuick:
		p.compareEnds(ctx)
	case !p.compareInOrder(ctx) && p.err() == nil:
		p.isOverdue = false
		p.compareByKey(ctx)
	}
}

// checkParts reads the parts that the comparison has left, and puts their faults first, since they explain a difference.
func (p *partition) checkParts(ctx context.Context) {
	if !p.options.IsQuick && !p.backup.isRead && p.backup.err == nil {
		p.backup.each(ctx, max(p.backup.lastRead, p.backup.start), func(Record) {})
		if p.backup.err != nil {
			p.add(p.unreadable(p.backup.err))
		}
	}

	var damages []Finding
	for _, text := range slices.Sorted(maps.Keys(p.backup.damages)) {
		damages = append(damages, p.backup.damages[text])
	}

	p.findings = append(damages, p.findings...)
}

// restart takes the start of a log that has been trimmed.
func (l *logState) restart(ctx context.Context) {
	if trimmed, ok := l.Log.(TrimmedLog); ok && (l.err == nil || errors.Is(l.err, ErrOvertaken)) {
		l.start, l.err = trimmed.Start(ctx)
	}
}
