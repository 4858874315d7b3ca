package postgrescdc

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// missedRows says that a published table shows rows that the route doesn't get. The zero value is none.
type missedRows struct{ problem, hint string }

func (m missedRows) String() string { return m.problem + " (" + m.hint + ")" }

// findMissedRows describes the first table with such rows. addsChildren is for tables that are about to be published.
func (s *source) findMissedRows(ctx context.Context, conn *pgx.Conn, members []member, addsChildren bool) (missedRows, error) {
	isMember := map[uint32]bool{}
	for _, m := range members {
		isMember[m.oid] = true
	}

	holders, err := dial.FindHolders(ctx, conn, lists.Map(members, func(m member) uint32 { return m.oid }))
	for _, m := range members {
		for _, holder := range holders[m.oid] {
			problem := fmt.Sprintf("table %s keeps rows in %s", m.name, holder)

			switch {
			case isMember[holder.OID]:
			case holder.Kind != dial.Child:
				return missedRows{problem + ", whose changes mqb can't follow", "publish only other tables, and read this one with the sqlx input"}, nil
			case !addsChildren:
				return missedRows{problem + ", which is not in the publication",
					"give the child a primary key, and run ALTER PUBLICATION " + dial.Quote(s.config.Publication) + " ADD TABLE " + dial.QuoteName(holder.Name)}, nil
			}
		}
	}

	return missedRows{}, s.wrapError("look for child tables", err)
}

// refuseMissedRows returns nil if there are none, or if the route only warns of them.
func (s *source) refuseMissedRows(missed missedRows) error {
	if missed.problem == "" || s.config.OnRewrite == "warn" {
		return nil
	}

	if s.config.Consume != "snapshot" {
		missed.hint += ". Or, " + remedy.RowsUnpublished()
	}

	return connectors.Permanent(s.describe("check publication "+s.config.Publication, errors.New(missed.problem)), missed.hint)
}

// requireAllRows checks the present tables of the publication.
func (s *source) requireAllRows(ctx context.Context, conn *pgx.Conn) (missedRows, error) {
	members, err := listMembers(ctx, conn, s.config.Publication)
	if err != nil {
		return missedRows{}, s.wrapError("read publication "+s.config.Publication, err)
	}

	missed, err := s.findMissedRows(ctx, conn, members, false)
	if err != nil {
		return missed, err
	}

	return missed, s.refuseMissedRows(missed)
}

// watchHolders looks twice before it stops the route, since a child may have joined after the members were listed.
func (w *watcher) watchHolders(ctx context.Context, conn *pgx.Conn, members []member) error {
	missed, err := w.source.findMissedRows(ctx, conn, members, false)
	if err != nil || missed == w.warnedOf {
		return err
	}

	if missed, err = w.source.requireAllRows(ctx, conn); err != nil {
		return err
	}

	if w.warnedOf = missed; missed.problem != "" {
		w.log.Warn(missed.String())
	}

	return nil
}
