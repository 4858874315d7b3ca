package pgtarget

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

const (
	// minOptimisticRows is how many avoided upserts make up for a savepoint and its round trip.
	minOptimisticRows = 500
	// maxOptimisticAttempts bounds the savepoints of a transaction. With more than 64, the server's readers get slower.
	maxOptimisticAttempts = 32
	// optimismPause follows a failed attempt, which leaves dead rows and may add an error to the server's log.
	optimismPause = time.Minute
)

// optimism limits the attempts of applyOptimistically.
type optimism struct {
	attempts int // in this transaction
	failedAt time.Time
}

// applyOptimistically assumes that the target has each updated row and no inserted one. That saves the upserts, which
// search the key's index twice and log each row twice. If the assumption is wrong, it changes nothing.
func (s *session) applyOptimistically(ctx context.Context, sets []*db.Set, plans []*plan) (isApplied bool, err error) {
	if !s.isInTransaction() {
		s.optimism.attempts = 0
	}

	if s.optimism.attempts >= maxOptimisticAttempts || time.Since(s.optimism.failedAt) < optimismPause || avoidableUpserts(sets, plans) < minOptimisticRows {
		return false, nil
	}

	batch, steps, err := s.makeBatch(sets, plans, true, s.optimisticSteps)
	if errors.Is(err, db.ErrOrder) {
		return false, nil
	} else if err != nil {
		return false, err
	}

	s.optimism.attempts++
	s.missedUpdates = 0
	switch err := countMissing(s.conn.PgConn().ExecBatch(ctx, batch), steps); {
	case err == nil && s.missedUpdates == 0:
		return true, s.exec(ctx, "RELEASE attempt")
	case err != nil && !strings.HasPrefix(postgres.Code(err), "23"): // the class of violated constraints
		return false, err
	}

	for _, set := range sets {
		set.Missing = 0
	}

	s.optimism.failedAt = time.Now()
	return false, s.undoAttempt(ctx)
}

func avoidableUpserts(sets []*db.Set, plans []*plan) (rows int) {
	for i, set := range sets {
		if plans[i].allowsOptimism(set) {
			rows += len(set.Updates) - len(plans[i].plainUpdates(set)) + len(set.Inserts)
		}
	}

	return rows
}

// allowsOptimism leaves out the tables whose triggers, rules or foreign keys could tell an upsert from other statements.
func (p *plan) allowsOptimism(set *db.Set) bool {
	isPlain := !p.hasTriggers && !p.lacksUpsert && !p.hasForeignKeys
	return isPlain && len(p.from.Key) > 0 && (len(set.Updates) == 0 || len(p.updatable()) > 0)
}

func (s *session) optimisticSteps(set *db.Set, p *plan) []writeStep {
	if !p.allowsOptimism(set) {
		return s.upsertSteps(set, p)
	}

	return []writeStep{
		{len(set.Updates) + len(set.Inserts), nil, s.builder.makeKeyCheck, ""},
		{len(set.Updates), &s.missedUpdates, s.builder.makeUpdate, p.denseRange(set.Updates)},
		{len(set.Inserts), nil, s.builder.makeInsert, ""},
	}
}

// makeKeyCheck upserts no rows. That fails if the key has lost its unique index, without which an insert could double a row.
func (b *statementBuilder) makeKeyCheck(_ *db.Set, p *plan) (string, error) {
	rows, err := b.addRows(p, nil)
	return p.insertSQL(rows), err
}

func (b *statementBuilder) makeInsert(set *db.Set, p *plan) (string, error) {
	rows, err := b.addRows(p, set.Inserts)
	return p.insertInto() + rows, err
}
