package verify

import (
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// A row is reported after stillRounds in a row without a change. It is busy if it changes after spareRounds.
	stillRounds, spareRounds = 2, 2
	// manyRounds replaces stillRounds before an alert, and in a table without a key that is in use. Each look at such
	// a table reads all of its rows, so a round has only one.
	manyRounds = 8
	// looksPerRound is how often a round reads the rows. A row that flips between two values can seem to be
	// unchanged and to differ at one look, but hardly at all of them.
	looksPerRound = 5
	lookPause     = 15 * time.Millisecond
	// manySuspects is the number from which one look is enough. So many flipping rows don't survive a look.
	manySuspects = 20_000
	// busyLooks and maxVersions limit how long busy rows are watched.
	busyLooks, maxVersions = 200, 100_000
	// suspectBytes is about the memory of a suspect without its key, with its entries in maps and slices.
	suspectBytes = 200
)

// suspect is a key whose rows differed when they were last read. Without a key, it stands for all equal rows.
type suspect struct {
	id             keyID
	source, target sighting
	// translatedKey is the target's key in the form of the source, or nil.
	translatedKey []byte
	// still counts the rounds since either side has changed.
	still int
}

// sighting is what one side had for a key.
type sighting struct {
	checksum
	// key is the result of packKey. It stays when the row is deleted, and is nil if the side never had one.
	key []byte
	// bytes is the size of the row.
	bytes int64
}

func (s *suspect) on(from *side) *sighting {
	if from.isSource {
		return &s.source
	}

	return &s.target
}

func (s *suspect) see(from *side, row db.Row) {
	seen := s.on(from)
	seen.add(from.hash(s.id, row))
	if seen.bytes = rowBytes(row); seen.key == nil {
		seen.key = from.packKey(row)
	}
}

func (s *suspect) isEqual() bool { return s.source.checksum == s.target.checksum }

// kind also returns the number of rows that differ.
func (s *suspect) kind() (Kind, int64) {
	switch surplus := s.target.rows - s.source.rows; {
	case surplus < 0:
		return KindMissing, -surplus
	case surplus > 0:
		return KindExtra, surplus
	}

	return KindChanged, 1
}

func sizeOf(suspects []*suspect) (bytes int64) {
	for _, s := range suspects {
		bytes += suspectBytes + int64(len(s.source.key)+len(s.target.key))
	}

	return bytes
}

// confirm returns the suspects that really differ, and counts the busy ones. The source's side of each suspect
// was read before the call.
func (c *comparison) confirm(ctx context.Context, suspects []*suspect, rounds int) ([]*suspect, error) {
	// Those that need a scan go apart, so that the others don't have to stay unchanged for that long.
	quick := slices.DeleteFunc(slices.Clone(suspects), func(s *suspect) bool { return !c.canLookUp(s) })
	slow := slices.DeleteFunc(slices.Clone(suspects), c.canLookUp)

	confirmed, err := c.runRounds(ctx, quick, rounds)
	if err != nil {
		return nil, err
	}

	others, err := c.runRounds(ctx, slow, rounds)
	return append(confirmed, others...), err
}

func (c *comparison) runRounds(ctx context.Context, open []*suspect, needed int) (confirmed []*suspect, err error) {
	var busy []*suspect
	for round := 1; len(open) > 0; round++ {
		before := len(open)
		if open, err = c.runRound(ctx, open); err != nil {
			return nil, err
		}

		if len(open) < before && !c.hasKey() {
			needed = manyRounds
		}

		open = slices.DeleteFunc(open, func(s *suspect) bool {
			switch {
			case s.still >= needed:
				confirmed = append(confirmed, s)
			case round-s.still > spareRounds:
				busy = append(busy, s)
			default:
				return false
			}

			return true
		})
	}

	if c.tracker.state == SyncCurrent && c.canLookUpAll(busy) && !c.scansTarget {
		busy, err = c.watchBusy(ctx, busy)
	}

	c.report.Busy += int64(len(busy))
	return confirmed, err
}

// watchBusy drops the rows for which the target shows a version that the source had a moment earlier. The two sides
// may never agree on a row such as a counter at the same time.
func (c *comparison) watchBusy(ctx context.Context, busy []*suspect) ([]*suspect, error) {
	type version struct {
		*suspect
		checksum
	}

	wasInSource := map[version]bool{}
	for look := 0; look < busyLooks && len(busy) > 0 && look*len(busy) < maxVersions; look++ {
		if err := wait.Sleep(ctx, lookPause); err != nil {
			return nil, err
		}

		if err := c.refreshBoth(ctx, busy); err != nil {
			return nil, err
		}

		busy = slices.DeleteFunc(busy, func(s *suspect) bool {
			wasInSource[version{s, s.source.checksum}] = true
			return wasInSource[version{s, s.target.checksum}]
		})
	}

	return busy, nil
}

// runRound waits until the target must have what the source had at the last read. It then reads the target, and
// the source again. It drops each suspect as soon as the last reads of both sides agree.
func (c *comparison) runRound(ctx context.Context, open []*suspect) ([]*suspect, error) {
	state, err := c.tracker.catchUp(ctx)
	if err != nil {
		return nil, err
	}

	if state == SyncStopped || state == SyncBehind {
		c.lapse = state
	}

	for _, s := range open {
		s.still++
	}

	isQuick := c.canLookUpAll(open)
	for look := 1; len(open) > 0; look++ {
		if err := wait.Sleep(ctx, lookPause); err != nil {
			return nil, err
		}

		if err := c.refresh(ctx, c.target, open); err != nil {
			return nil, err
		}

		open = slices.DeleteFunc(open, (*suspect).isEqual)
		isLast := look == looksPerRound || state != SyncCurrent || !c.hasKey() || len(open) > manySuspects
		if isQuick || isLast {
			if err := c.refresh(ctx, c.source, open); err != nil {
				return nil, err
			}
		}

		if open = slices.DeleteFunc(open, (*suspect).isEqual); isLast {
			break
		}
	}

	return open, nil
}

func (c *comparison) refreshBoth(ctx context.Context, suspects []*suspect) error {
	if err := c.refresh(ctx, c.target, suspects); err != nil {
		return err
	}

	return c.refresh(ctx, c.source, suspects)
}

// refresh reads one side of some suspects again.
func (c *comparison) refresh(ctx context.Context, from *side, suspects []*suspect) error {
	before := make([]checksum, len(suspects))
	for i, s := range suspects {
		before[i] = s.on(from).checksum
	}

	read := c.readTarget
	if from.isSource {
		read = c.readSource
	}

	err := retryScan(func() error {
		for _, s := range suspects {
			s.on(from).checksum = checksum{}
		}

		return read(ctx, suspects, func(s *suspect, row db.Row) { s.see(from, row) })
	})

	for i, s := range suspects {
		if s.on(from).checksum != before[i] {
			s.still = 0
		}
	}

	return err
}
