package source

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/lagtrail"
)

var (
	_ connectors.Backlogger = (*source)(nil)
	_ connectors.Backlogger = (*drainSource)(nil)
	_ connectors.Backlogger = (*queueSource)(nil)
)

// A measurement is followed by a pause of restFactor times its duration, up to maxRest. So a table
// without an index, or a slow select_query, costs the database little.
const (
	restFactor = 20
	maxRest    = time.Minute
)

var errResting = errors.New("the last measurement was slow, so this one is skipped")

// backlogMeter estimates how long the rows of a table have waited. It counts none, since that would read them.
type backlogMeter struct {
	trails    lagtrail.Set[string]
	restUntil time.Time
}

// findLast returns the highest value among the waiting rows, or among those up to *until.
type findLast func(until *string) (value string, found bool, err error)

// paced runs a measurement, unless it is too soon after the last one.
func (m *backlogMeter) paced(measure func() ([]connectors.Backlog, error)) ([]connectors.Backlog, error) {
	began := time.Now()
	if began.Before(m.restUntil) {
		return nil, errResting
	}

	backlogs, err := measure()
	m.restUntil = time.Now().Add(min(restFactor*time.Since(began), maxRest))
	return backlogs, err
}

func (m *backlogMeter) estimate(partition string, find findLast) (connectors.Backlog, error) {
	end, found, err := find(nil)
	if err != nil {
		return connectors.Backlog{}, err
	}

	if !found {
		m.trails.Forget(partition)
		return connectors.Backlog{}, nil
	}

	since, err := m.trails.Of(partition).Since(end, func(end string) (bool, error) {
		_, found, err := find(&end)
		return found, err
	})
	return connectors.Backlog{Count: -1, Since: since}, err
}

// Backlogs implements connectors.Backlogger.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	return s.meter.paced(func() ([]connectors.Backlog, error) {
		table, err := s.openTable(ctx)
		if err != nil {
			return nil, err
		}
		defer table.close()

		backlogs := make([]connectors.Backlog, len(from))
		for i, committed := range from {
			if backlogs[i], err = s.measureRange(ctx, table, committed); err != nil {
				return nil, s.wrapError("measure the lag of "+s.cfg.Table, err)
			}
		}

		return backlogs, nil
	})
}

func (s *source) measureRange(ctx context.Context, table cursorTable, from connectors.Committed) (connectors.Backlog, error) {
	keys, err := s.rangeOf(from.Partition)
	if err != nil {
		return connectors.Backlog{}, err
	}

	last, _, err := decodeRowPosition(from.Position)
	if err != nil {
		return connectors.Backlog{}, err
	}

	return s.meter.estimate(from.Partition.ID, func(until *string) (string, bool, error) {
		if until != nil { // it is a value of the range, so it replaces the range's own end
			keys.Until = rowPlace{*until}
		}

		if err := table.restrict(keys); err != nil {
			return "", false, err
		}

		return table.lastValue(ctx, last)
	})
}

// Backlogs implements connectors.Backlogger. All rows wait, whatever the position is.
func (s *drainSource) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	whole := make([]connectors.Committed, len(from))
	for i, committed := range from {
		whole[i].Partition = committed.Partition
	}

	return s.rows.Backlogs(ctx, whole)
}

// Backlogs implements connectors.Backlogger. All partitions share the rows.
func (s *queueSource) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	return s.meter.paced(func() ([]connectors.Backlog, error) {
		queue, err := s.openQueue(ctx)
		if err != nil {
			return nil, err
		}
		defer queue.Close()

		backlog, err := s.meter.estimate("", func(until *string) (string, bool, error) { return queue.findLastID(ctx, until) })
		if err != nil {
			return nil, s.wrapError("measure the lag of "+s.cfg.Table, err)
		}

		return slices.Repeat([]connectors.Backlog{backlog}, len(from)), nil
	})
}

// findLastID is a findLast. Claimed rows wait too, unlike those that are hidden for good.
func (q *tableQueue) findLastID(ctx context.Context, until *string) (id string, found bool, err error) {
	where, args := "(locked_until IS NULL OR locked_until <= "+q.sqlTime(2*claimTime)+")", []any{}
	if until != nil {
		where, args = where+" AND id <= ?", append(args, *until)
	}

	err = q.db.QueryRowContext(ctx, q.bind("SELECT id FROM "+q.table+" WHERE "+where+" ORDER BY id DESC LIMIT 1"), args...).Scan(&id)
	if errors.Is(err, sql.ErrNoRows) {
		return "", false, nil
	}

	return id, err == nil, err
}
