package capture

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres/schema"
)

// FinishingSteps implements db.Finisher.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	comparison, err := s.schemaSource().Compare(ctx, target, handover)
	if err != nil {
		return nil, err
	}

	return comparison.Steps(ctx)
}

// CompareSchemas implements db.Finisher.
func (s *source) CompareSchemas(ctx context.Context, target db.Session, handover db.Handover) ([]db.Mismatch, error) {
	comparison, err := s.schemaSource().Compare(ctx, target, handover)
	if err != nil {
		return nil, err
	}

	return comparison.Mismatches(ctx)
}

func (s *source) schemaSource() schema.Source {
	return schema.Source{Query: s.queryYielding, Selection: s.Selection, Parsed: &s.parsed}
}
