package mysqlsource

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/mysqlschema"
)

var _ db.Preparer = (*source)(nil)

// FinishingSteps implements db.Finisher.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	plan, err := s.planMove(ctx, target, handover)
	return plan.Steps, err
}

// CompareSchemas implements db.Finisher.
func (s *source) CompareSchemas(ctx context.Context, target db.Session, handover db.Handover) ([]db.Mismatch, error) {
	plan, err := s.planMove(ctx, target, handover)
	return plan.Mismatches, err
}

// CheckSchema implements db.Preparer.
func (s *source) CheckSchema(ctx context.Context, target db.Session, handover db.Handover) ([]db.Problem, error) {
	plan, err := s.planMove(ctx, target, handover)
	return plan.Problems, err
}

// PreparingSteps implements db.Preparer. The copy of a table needs no other object.
func (*source) PreparingSteps(context.Context, db.Session, db.Handover) ([]db.Step, error) {
	return nil, nil
}

func (s *source) planMove(ctx context.Context, session db.Session, handover db.Handover) (plan mysqlschema.Plan, err error) {
	target, ok := session.(mysqlschema.Target)
	if !ok {
		return plan, fault.Permanent(report.Describe("finish", errors.New("the target is not MySQL or MariaDB")), "")
	}

	server, err := s.connect(ctx)
	if err != nil {
		return plan, err
	}

	move := mysqlschema.Move{
		Handover: handover,
		HasTable: func(table db.Name) bool { return server.hasTable(server.Fold(binlog.Name(table))) },
		HasColumn: func(table db.Name, column string) bool {
			return server.hasColumn(server.Fold(binlog.Name(table)), column)
		},
	}
	if move.Source, err = server.DB.Conn(ctx); err != nil {
		return plan, report.WrapError("connect", err)
	}

	defer capture.Discard(move.Source)

	if move.Target, err = target.OpenConn(ctx); err != nil {
		return plan, err
	}

	defer capture.Discard(move.Target)

	if plan, err = move.Compare(ctx); err != nil {
		return plan, fmt.Errorf("compare the schemas: %w", err)
	}

	return plan, nil
}
