package postgrescdc

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

// publicationMark is the comment of a publication that mqb has created.
const publicationMark = "created by mqb"

var _ connectors.LeftoverLister = (*source)(nil)

// Leftovers implements connectors.LeftoverLister. The slot comes first, since it can't be read without the publication.
func (s *source) Leftovers() (leftovers []connectors.Leftover) {
	place := route.MaskURL(s.config.serverURL())
	if s.config.Consume != "snapshot" {
		leftovers = append(leftovers, connectors.Leftover{
			Kind: "replication slot", Name: s.config.SlotName, Place: place, Locate: s.locate, Remove: s.dropSlot,
			Advice: remedy.SlotLeft(s.config.SlotName),
		})
	}

	return append(leftovers, connectors.Leftover{
		Kind: "publication", Name: s.config.Publication, Place: place, Locate: s.locate, Remove: s.dropPublication,
		Advice: "if nothing else reads it, run DROP PUBLICATION " + dial.Quote(s.config.Publication),
	})
}

func (s *source) withConnection(ctx context.Context, operation string, use func(*pgx.Conn) error) error {
	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	return s.wrapError(operation, use(conn))
}

func (s *source) locate(ctx context.Context) (identity string, err error) {
	err = s.withConnection(ctx, "identify the server", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, "SELECT system_identifier || '/' || current_database() FROM pg_control_system()").Scan(&identity)
	})

	return identity, err
}

// dropSlot drops a slot that the route has read. The server doesn't record who created a slot.
func (s *source) dropSlot(ctx context.Context, ended connectors.EndedRoute) error {
	return s.withConnection(ctx, "drop slot "+s.config.SlotName, func(conn *pgx.Conn) error {
		slot, err := s.findSlot(ctx, conn, true)
		switch {
		case connectors.Classify(err) == connectors.ClassPermanent:
			return connectors.KeptError("it belongs to another program")
		case slot == nil || err != nil:
			return err
		case !s.config.CreateSlot:
			return connectors.KeptError("mqb did not create it")
		case !ended.HasPosition:
			return connectors.KeptError("the route has no position in it, so it may belong to another program")
		}

		err = s.slot().Drop(ctx, conn)
		if foreign, ok := errors.AsType[capture.ForeignReaderError](err); ok {
			return connectors.KeptError(foreign.Error())
		}

		return err
	})
}

// dropPublication drops a publication with publicationMark, unless a slot may still need it.
func (s *source) dropPublication(ctx context.Context, _ connectors.EndedRoute) error {
	name := s.config.Publication
	return s.withConnection(ctx, "drop publication "+name, func(conn *pgx.Conn) error {
		var isMarked, hasSlot, isRead, hasHiddenReader bool
		err := conn.QueryRow(ctx, `SELECT obj_description(oid, 'pg_publication') IS NOT DISTINCT FROM $2,
				EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $3 AND database = current_database()),
				EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'walsender' AND datname = current_database() AND strpos(query, $4) > 0),
				EXISTS (SELECT FROM pg_replication_slots JOIN pg_stat_activity ON pid = active_pid WHERE database = current_database() AND backend_type IS NULL)
			FROM pg_publication WHERE pubname = $1`, name, publicationMark, s.config.SlotName, strings.Trim(dial.QuoteText(dial.Quote(name)), "'"),
		).Scan(&isMarked, &hasSlot, &isRead, &hasHiddenReader)

		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return nil
		case err != nil:
			return err
		case !isMarked:
			return connectors.KeptError("it lacks the comment " + `"` + publicationMark + `"`)
		case hasSlot && s.config.Consume != "snapshot":
			return connectors.KeptError("slot " + s.config.SlotName + " still needs it")
		case isRead:
			return connectors.KeptError("another program is reading it")
		case hasHiddenReader:
			return connectors.KeptError("the role may not see whether another program is reading it, which needs GRANT pg_read_all_stats TO " + dial.Quote(s.dial.User()))
		}

		_, err = conn.Exec(ctx, "DROP PUBLICATION "+dial.Quote(name))
		return err
	})
}
