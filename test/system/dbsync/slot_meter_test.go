//go:build servers

package dbsync

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
)

type absentTarget struct{ db.Target }

func (absentTarget) Connect(context.Context, uint64) (db.Session, error) {
	return nil, errors.New("connection refused")
}

// Hazard: the slot grows because the target is away, and only the target knows its name.
func TestPostgresSlotIsMeasuredWithoutTheTarget(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (id int PRIMARY KEY)`)
	measure := func(hasTarget bool) (bytes int64) {
		t.Helper()
		err := p.with(func(s *replica.Sync) (err error) {
			if !hasTarget {
				s.Target = absentTarget{s.Target}
			}

			bytes, err = (&replica.SlotMeter{Sync: s}).RetainedLog(t.Context())
			return err
		})
		if err != nil {
			t.Fatal(err)
		}

		return bytes
	}
	if bytes := measure(true); bytes != -1 {
		t.Errorf("%d bytes before there is a slot", bytes)
	}

	p.drain()
	p.inSource(`INSERT INTO t SELECT generate_series(1, 20000)`)
	if with, without := measure(true), measure(false); with < 1<<20 || without < with {
		t.Errorf("%d bytes with the target and %d without, want over 1 MiB", with, without)
	}
}
