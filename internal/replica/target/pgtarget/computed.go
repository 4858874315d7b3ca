package pgtarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// ListComputed implements db.ComputedLister.
func (s *session) ListComputed(ctx context.Context, table db.Name) (names []string, err error) {
	found, err := s.findRelation(ctx, table)
	if found == nil {
		return nil, err
	}

	for _, column := range found.Attributes {
		if column.Generated {
			names = append(names, column.Name)
		}
	}

	return names, nil
}
