package pgrestore

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// rowSteps copies the rows of unlogged tables and of the configuration tables of extensions.
func (p *plan) rowSteps() (steps []db.Step) {
	contents := filter(p.Source.Objects, func(o *object) bool {
		if isExtensionContent(o) {
			return p.present(o) != nil && p.isPlanned(o)
		}

		return isContent(o) && p.obstacles[o] == nil && p.willExist(o.Parent) && (p.missing[o.Parent] || p.present(o) != nil)
	})

	// An extension creates a table before those that refer to it.
	slices.SortFunc(contents, func(a, b *object) int { return cmp.Compare(a.OID, b.OID) })
	for _, o := range slices.Backward(contents) {
		steps = append(steps, final(p.step(o, "DELETE FROM ONLY "+o.Identity+" "+cmp.Or(p.present(o), o).Facts["condition"])))
	}

	for _, o := range contents {
		steps = append(steps, final(db.Step{Statement: advice("Copy the " + string(o.Key())), Run: func(ctx context.Context) error { return p.copyRows(ctx, o) }}))
	}

	return steps
}

// checkRowsToReplace returns a problem for each table from which rowSteps would delete rows.
func (p *plan) checkRowsToReplace(ctx context.Context) (found db.Problems, err error) {
	for _, o := range filter(p.Target.Objects, func(o *object) bool { return isContent(o) && o.Is("readable") && p.wanted(o) != nil }) {
		var hasRows bool
		rows := "FROM ONLY " + o.Identity + " " + o.Facts["condition"]
		if err := p.Session.Conn().QueryRow(ctx, "SELECT EXISTS (SELECT "+rows+"\n)").Scan(&hasRows); err != nil {
			return nil, p.Session.WrapError("read the "+string(o.Key()), err)
		}

		found.Add(hasRows, "the target's "+string(o.Key())+" would be replaced at the end of the move", advice("Keep it with --exclude-tables, or run: DELETE "+rows))
	}

	return found, nil
}

const copiedColumnsSQL = `SELECT array_agg(attname::text ORDER BY attnum) FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped AND attgenerated = ''`

// copyRows may begin again, since a COPY that fails leaves no rows.
func (p *plan) copyRows(ctx context.Context, content *object) error {
	operation := "copy the " + string(content.Key())
	return p.from.Query(ctx, operation, func(reading context.Context, conn *pgx.Conn) error {
		var names []string
		if err := conn.QueryRow(reading, copiedColumnsSQL, content.OID).Scan(&names); err != nil || len(names) == 0 {
			return err
		}

		columns := postgres.QuoteList(names)
		reader, writer := io.Pipe()
		read := make(chan error, 1)
		go func() {
			defer panics.Recover(func(bug error) { read <- bug; _ = writer.CloseWithError(bug) })

			buffered := bufio.NewWriter(writer)
			_, err := conn.PgConn().CopyTo(reading, buffered, "COPY (SELECT "+columns+" FROM ONLY "+content.Identity+" "+content.Facts["condition"]+"\n) TO STDOUT")
			if err == nil {
				err = buffered.Flush()
			}

			read <- err
			_ = writer.CloseWithError(err)
		}()

		_, err := p.Session.Conn().PgConn().CopyFrom(ctx, reader, "COPY "+content.Identity+" ("+columns+") FROM STDIN")
		_ = reader.Close()
		if cause := <-read; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
			return cause
		}

		return p.Session.WrapError(operation, err)
	})
}

// refreshSteps fills materialized views once for each handover. That is early, unless a final step changes what they read.
func (p *plan) refreshSteps() (steps []db.Step) {
	isLate := map[*object]bool{}
	needs := func(o *object) []*object { return lists.Map(o.Needs, holderOf) }
	for _, o := range postorder(ofKind(p.Source.Objects, pgschema.KindMaterializedView), needs) {
		isLate[o] = has(o, "unlogged") || has(o, forcedSecurity) || slices.ContainsFunc(needs(o), func(needed *object) bool { return isLate[needed] })
		if o.Kind != pgschema.KindMaterializedView || has(o, "unpopulated") || p.obstacles[o] != nil {
			continue
		}

		if _, isFresh := p.from.Cache.refreshed.Load(o.Key()); !p.missing[o] && (isFresh && !isLate[o] || !mayAlter(p.present(o))) {
			continue
		}

		refresh := p.step(o, "SET LOCAL row_security = on", "REFRESH "+sqlName(o))
		steps = append(steps, db.Step{Statement: "REFRESH " + sqlName(o), IsFinal: isLate[o], Run: func(ctx context.Context) error {
			err := refresh.Run(ctx)
			if err == nil {
				p.from.Cache.refreshed.Store(o.Key(), true)
			}

			return err
		}})
	}

	return steps
}

// extensionSequencesSQL lists the sequences that an extension marks as configuration, and that have been used. Each has the name of its extension.
const extensionSequencesSQL = `SELECT format('%I.%I', nspname, relname) AS identity, extname AS name FROM pg_extension JOIN pg_class c ON c.oid = ANY (extconfig)
	JOIN pg_namespace n ON n.oid = relnamespace
	WHERE CASE WHEN relkind = 'S' AND has_table_privilege(c.oid, 'SELECT') THEN pg_sequence_last_value(c.oid) IS NOT NULL END`

func (p *plan) sequenceSteps(ctx context.Context) ([]db.Step, error) {
	var sequences []*object
	err := p.from.Query(ctx, "list the sequences of extensions", func(ctx context.Context, conn *pgx.Conn) error {
		return postgres.QueryJSON(ctx, conn, &sequences, extensionSequencesSQL)
	})
	if err != nil {
		return nil, err
	}

	// The rows that stay in the target may have numbers from any sequence of their extension.
	sequences = filter(sequences, func(sequence *object) bool { return !p.PartialExtensions[sequence.Name] })
	for _, sequence := range sequences {
		sequence.Facts = map[string]string{"origin": sequence.Identity}
	}

	return p.SetSequences(ctx, append(sequences, filter(ofKind(p.Source.Objects, pgschema.KindSequence), p.willExist)...))
}
