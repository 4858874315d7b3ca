package pgsource

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgdump"
	"github.com/mqbridge/mqb/internal/replica/schema/pgrestore"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// FinishingSteps implements db.Finisher.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	if handover.IsFull {
		return s.restorer(&s.listings).FinishingSteps(ctx, target, handover)
	}

	comparison, err := s.schemaSource(&s.listings).Compare(ctx, target, handover)
	if err != nil {
		return nil, err
	}

	return comparison.Steps(ctx)
}

// CompareSchemas implements db.Finisher.
func (s *source) CompareSchemas(ctx context.Context, target db.Session, handover db.Handover) ([]db.Mismatch, error) {
	if handover.IsFull {
		return s.restorer(&s.listings).CompareSchemas(ctx, target, handover)
	}

	comparison, err := s.schemaSource(&s.listings).Compare(ctx, target, handover)
	if err != nil {
		return nil, err
	}

	return comparison.Mismatches(ctx)
}

// CheckSchema implements db.Preparer.
func (s *source) CheckSchema(ctx context.Context, target db.Session, handover db.Handover) ([]db.Problem, error) {
	return s.restorer(nil).CheckSchema(ctx, target, handover)
}

// PreparingSteps implements db.Preparer.
func (s *source) PreparingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	return s.restorer(nil).PreparingSteps(ctx, target, handover)
}

// CheckWayBack implements db.Switcher. Only forced policies apply to a member of the owner.
func (s *source) CheckWayBack(ctx context.Context, target db.Session) ([]db.Problem, error) {
	var version int
	forced, err := queryValue(ctx, s, "look for policies", func(conn *pgx.Conn) (table *string, err error) {
		version = postgres.MajorVersion(conn)
		oids, err := s.selectedOIDs(ctx, conn)
		if err == nil {
			err = conn.QueryRow(ctx, "SELECT min(oid::regclass::text) FROM pg_class WHERE oid = ANY ($1::int8[]::oid[]) AND relrowsecurity AND relforcerowsecurity", oids).Scan(&table)
		}

		return table, err
	})
	if err != nil {
		return nil, err
	}

	session := target.(pgschema.Session)
	_, err = pgdump.Find(ctx, postgres.MajorVersion(session.Conn()), version)
	found := db.MissingPrograms(err)
	if forced == nil {
		return found, nil
	}

	var role string
	var bypasses bool
	err = session.Conn().QueryRow(ctx, "SELECT quote_ident(rolname), rolsuper OR rolbypassrls FROM pg_roles WHERE rolname = current_user").Scan(&role, &bypasses)
	found.Add(!bypasses, "row-level security would hide rows of "+*forced+" from the role "+role, "ALTER ROLE "+role+" BYPASSRLS;")

	return found, session.WrapError("look at the role", err)
}

// restorer needs listings only for a handover. A sync that runs for months would keep them in vain.
func (s *source) restorer(listings *pgschema.Listings) pgrestore.Restorer {
	return pgrestore.Restorer{Source: s.schemaSource(listings), Side: &s.Side, Cache: &s.restored}
}

func (s *source) schemaSource(listings *pgschema.Listings) pgschema.Source {
	return pgschema.Source{Query: s.queryYielding, Selection: s.Selection, Parsed: &s.parsed, Listings: listings}
}
