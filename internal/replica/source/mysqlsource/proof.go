package mysqlsource

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

var _ db.Prover = (*source)(nil)

// Prove implements db.Prover. Evidence is a binlog.Mark.
func (s *source) Prove(ctx context.Context, _ string, delivered db.Delivered) (db.Position, db.Evidence, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return "", "", err
	}

	history, _, err := server.checkedPosition(ctx, delivered.Position)
	if err != nil {
		return "", "", err
	}

	last, err := server.checkedMark(ctx, delivered.Evidence)
	if err == nil && last.IsZero() {
		last, err = server.MarkOf(ctx, history)
	}

	if err != nil {
		return "", "", err
	}

	copied, err := server.checkedMark(ctx, delivered.Copied)
	if err != nil {
		return "", "", err
	}

	s.tail.Close()
	s.remember(capture.Advance(copied, last, history))
	return delivered.Position, db.Evidence(last.String()), nil
}

func (s *server) checkedMark(ctx context.Context, evidence db.Evidence) (binlog.Mark, error) {
	mark, err := binlog.ParseMark(string(evidence))
	if err != nil {
		return mark, report.Gap(fmt.Errorf("%w: %w: %w", db.ErrUnreadable, err, fault.ErrForeign))
	}

	return mark, s.CheckMark(ctx, mark)
}

// Witness implements db.Prover.
func (s *source) Witness(ctx context.Context) (db.Evidence, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return "", err
	}

	latest, err := s.tail.Latest(ctx, server.Server, s.lastRead())
	if err != nil {
		return "", leaveToProve(err)
	}

	s.remember(latest)
	return db.Evidence(latest.String()), nil
}

func (s *source) remember(mark binlog.Mark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.read = mark
}

func (s *source) lastRead() binlog.Mark {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.read
}

// leaveToProve turns a gap at lastRead into a reason for a new run. The target may never have got that transaction.
func leaveToProve(err error) error {
	if fault.Classify(err) == fault.ClassGap {
		return fault.Connection(report.Describe("read the binary log", errors.New("the server was replaced")))
	}

	return err
}
