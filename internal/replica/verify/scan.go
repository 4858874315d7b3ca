package verify

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
)

// scanAttempts is how often a table is read before it counts as not compared.
const scanAttempts = 5

// retryScan repeats a read that was interrupted. Each call must discard what the previous one has read.
func retryScan(read func() error) error {
	for attempt := 1; ; attempt++ {
		if err := read(); !errors.Is(err, db.ErrInterrupted) || attempt == scanAttempts {
			return err
		}
	}
}

// scanBoth reads all rows of both sides, neither of which waits for the other. begin is called whenever a side
// starts at its first row, and returns the function for its rows.
func (c *comparison) scanBoth(ctx context.Context, begin func(*side) func(db.Row)) error {
	return c.withSnapshot(ctx, func(snapshot db.Snapshot, table *db.Table) error {
		group, ctx := panics.WithContext(ctx)
		scanSource := func(snapshot db.Snapshot, table *db.Table) error {
			return snapshot.Rows(table, "").Each(ctx, c.newEditor().Passing(neverFail(begin(c.source))))
		}

		group.Go(func() error {
			if err := scanSource(snapshot, table); !errors.Is(err, db.ErrInterrupted) {
				return err
			}

			return retryScan(func() error { return c.withSnapshot(ctx, scanSource) })
		})
		group.Go(func() error { return retryScan(func() error { return c.scanTarget(ctx, begin(c.target)) }) })

		return group.Wait()
	})
}

// scanSourceExactly reads each row once, even if it changes meanwhile. Other systems read in the order of the key.
// PostgreSQL reads pages, between which rows move, so it needs the single transaction of a table without a key.
func (c *comparison) scanSourceExactly(ctx context.Context, each func(db.Row) error) error {
	return c.withSnapshot(ctx, func(snapshot db.Snapshot, table *db.Table) error {
		if table.System == message.SystemPostgres {
			table = new(*table)
			table.Key = nil
		}

		return snapshot.Rows(table, "").Each(ctx, c.newEditor().Passing(each))
	})
}

// scanTarget reads all rows in a second session, which is lost if the scan is canceled. It has no limit on
// its rate: a slow scan would keep the target from removing old row versions, which slows the sync down.
func (c *comparison) scanTarget(ctx context.Context, each func(db.Row)) error {
	scan := func(ctx context.Context) (err error) {
		if c.scanner == nil {
			if c.scanner, err = c.connect(ctx); err != nil {
				c.scanner = nil
				return err
			}
		}

		// An audit may rest for hours before its next scan.
		if err = c.scanner.Scan(ctx, c.described, c.From, nil, c.inSourceOrder(each)); err != nil || ctx.Err() != nil || c.audit != nil {
			c.closeScanner()
		}

		return err
	}

	if c.audit != nil {
		return c.audit.Scan(ctx, scan)
	}

	return scan(ctx)
}

func (v *verifier) closeScanner() {
	if v.scanner != nil {
		_ = v.scanner.Close()
		v.scanner = nil
	}
}

func (v *verifier) connect(ctx context.Context) (db.Session, error) {
	if v.audit != nil {
		return v.audit.Connect(ctx)
	}

	return v.sync.Target.Connect(ctx, 0)
}

// inSourceOrder passes on rows of the target with the columns of the source.
func (c *comparison) inSourceOrder(each func(db.Row)) func(db.Row) error {
	projected := make(db.Row, len(c.positions))
	return func(row db.Row) error {
		for i, at := range c.positions {
			projected[i] = row[at]
		}

		each(projected)
		return nil
	}
}
